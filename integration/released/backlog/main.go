// Command backlog is a job with slow consumers behind a keyed and a rebalanced edge. At the end it
// writes the count and the sum of the numbers that have passed them.
//
// Like everystate, it is built with every release, and its behavior must not change.
package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
)

func main() { weir.Main(build) }

type total struct{ Count, Sum uint64 }

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("backlog", flag.ContinueOnError)
	pause := flags.Duration("pause", 0, "`time` for a record")
	out := flags.String("out", "", "`folder` that the result is written to")
	checkpoints := flags.String("checkpoints", "", "`folder` for the unaligned checkpoints of a job in one process")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	if *checkpoints != "" {
		env.Set("parallelism.default", "2")
		env.Set("execution.checkpointing.dir", *checkpoints)
		env.Set("execution.checkpointing.interval", "1s")
		env.Set("execution.checkpointing.aligned-checkpoint-timeout", "0s")
	}
	slow := func(i uint64) uint64 { time.Sleep(*pause); return i }
	numbers := env.From("numbers", generator.Range(200_000, func(i uint64) uint64 { return i + 1 }))
	keyed := numbers.KeyBy(func(i uint64) uint64 { return i % 100 }).
		Reduce("last", func(_, i uint64) uint64 { return i }).Map("keyed", slow)
	keyed.Union(numbers.Rebalance().Map("rebalanced", slow)).
		KeyBy(func(uint64) bool { return true }).
		Fold("total", total{}, func(t total, i uint64) total { return total{t.Count + 1, t.Sum + i} },
			func(_ bool, t total) string { return fmt.Sprint(t.Count, t.Sum) }, weir.AtEnd).
		To("out", file.LineSink(*out))
	return nil
}
