// Command numbering writes the numbers below 30,000, which it computes from its state. So each number
// is published exactly once only if no record and no update of the state was lost or repeated.
//
// The program is built both with a release and with the current code. Its behavior must not change,
// because snapshots of it are stored as test data (see package released).
package main

import (
	"flag"
	"fmt"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
)

const numbers, keys = 30_000, 10

func main() { weir.Main(build) }

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("numbering", flag.ContinueOnError)
	rate := flags.Float64("rate", 400_000, "numbers a `second`")
	out := flags.String("out", "", "`folder` that the numbers are written to")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	env.SetName("numbering")
	env.From("numbers", generator.Range(numbers, func(i uint64) uint64 { return i }, generator.Rate(*rate))).
		KeyBy(func(i uint64) uint64 { return i % keys }).
		Fold("count", uint64(0), func(n, _ uint64) uint64 { return n + 1 },
			func(key, n uint64) string { return fmt.Sprint((n-1)*keys + key) }).
		To("out", file.LineSink(*out))
	return nil
}
