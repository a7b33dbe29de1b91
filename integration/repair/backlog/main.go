// Command backlog is a job whose records wait before a slow operator, so that its checkpoints have
// them in flight. It copies the numbers of its input, and panics at one of them.
package main

import (
	"flag"
	"os"
	"strconv"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
)

// order is the record of the first version of the program.
type order struct{ ID uint64 }

// notedOrder is the record of the second version.
type notedOrder struct {
	Note string
	ID   uint64
}

func main() { weir.Main(build) }

func build(env *weir.Env) error {
	fs := flag.NewFlagSet("backlog", flag.ContinueOnError)
	out := fs.String("out", "", "`folder` of the results")
	n := fs.Int64("n", 0, "number of records")
	bad := fs.Uint64("bad", 0, "the record at which the first version panics")
	fast := fs.String("fast", "", "`file` without which the first version hardly moves")
	second := fs.Bool("second", false, "be the second version, which has another record type and does not panic")
	if err := env.ParseFlags(fs); err != nil {
		return err
	}
	env.SetName("backlog")
	if *second {
		copies(env, *n, *out, func(i uint64) notedOrder { return notedOrder{ID: i} }, func(o notedOrder) uint64 { return o.ID }, func(uint64) {})
		return nil
	}
	copies(env, *n, *out, func(i uint64) order { return order{i} }, func(o order) uint64 { return o.ID }, func(id uint64) {
		if _, err := os.Stat(*fast); err != nil {
			time.Sleep(200 * time.Millisecond)
		}
		if id == *bad {
			panic("a bad order")
		}
	})
	return nil
}

func copies[T any](env *weir.Env, n int64, out string, record func(uint64) T, id func(T) uint64, work func(uint64)) {
	env.From("orders", generator.Range(n, record), weir.Parallelism(1)).KeyBy(id).
		Reduce("slow", func(first, _ T) T { return first }).
		Map("work", func(o T) string { work(id(o)); return strconv.FormatUint(id(o), 10) }).
		To("out", file.LineSink(out))
}
