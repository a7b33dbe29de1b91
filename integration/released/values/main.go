// Command values is a job for values that an encoding may change: times with locations, and nil and
// empty maps and slices. With --write, it puts samples of them into each kind of state and window, and
// sends them to its consumers, which --stall makes so slow that they are in flight in a checkpoint.
// Without --write, it makes no sample, and prints those that it has restored.
//
// The program is built both with a release and with the current code. Its types, its states and the
// lines that it prints must not change, because snapshots of it are stored as test data (see package
// released). The samples may change, because each release has its own file of expected lines.
package main

import (
	"flag"
	"iter"
	"slices"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/window"
)

func main() { weir.Main(build) }

// noon is the event time of all samples, so no window or timer is due before the input ends.
var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// options are the flags of the program.
type options struct{ write, stall bool }

func build(env *weir.Env) error {
	var o options
	flags := flag.NewFlagSet("values", flag.ContinueOnError)
	flags.BoolVar(&o.write, "write", false, "make samples, instead of printing the restored ones")
	flags.BoolVar(&o.stall, "stall", false, "slow down the consumers of the records in flight")
	out := flags.String("out", "", "`folder` that results are written to")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	rate := generator.Rate(1e6)
	if o.write {
		rate = generator.Rate(20)
	}
	numbers := env.From("numbers", generator.Range(10_000, weir.Self[uint64], rate, generator.Interleaved())).
		EventTime(func(uint64) time.Time { return noon }, time.Second)
	once := numbers.Filter("first", func(i uint64) bool { return i == 0 }).FlatMapSeq("once", o.samples)
	repeated := numbers.FlatMapSeq("repeated", o.samples)
	inState(once).Union(inWindows(once), inFlight(repeated, o)).
		Filter("lines", func(line string) bool { return line != "" }).
		To("out", file.LineSink(*out))
	return nil
}

func (o options) samples(uint64) iter.Seq[sample] {
	if !o.write {
		return slices.Values([]sample{})
	}
	return slices.Values(samples())
}

// arrival returns the observation of a record that has arrived, or "" in the job that made it.
func (o options) arrival(place, name string, found ...any) string {
	if o.stall {
		time.Sleep(100 * time.Millisecond)
	}
	if o.write {
		return ""
	}
	return observation(place, name, found...)
}

func timeOf(s sample) time.Time { return s.At }

// inFlight has a consumer behind each kind of edge. The consumers keep no sample, so those that they
// get in a restored job were in flight.
func inFlight(in *weir.Stream[sample], o options) *weir.Stream[string] {
	keyed := in.KeyBy(timeOf).Process("flight-keyed", func(*weir.Setup) *consumer { return &consumer{o} })
	rebalanced := in.Rebalance().Map("flight-rebalanced", func(s sample) string { return o.arrival("flight-rebalanced", s.Name, s) })
	// The senders pre-aggregate, so accumulators are in flight to this window.
	partials := in.KeyBy(keyOf).Window(window.Tumbling(time.Hour)).
		Aggregate("flight-accumulator", func() partial { return partial{} },
			func(_ partial, s sample) partial { return partial{Sample: s} },
			func(_, p partial) partial {
				return partial{Line: o.arrival("flight-accumulator", p.Sample.Name, p.Sample)}
			},
			func(_ key, _ window.Span, p partial) string { return p.Line })
	return keyed.Union(rebalanced, partials)
}

// partial is an accumulator. A sender sets Sample, and the merge at the receiver observes it in Line.
type partial struct {
	Sample sample
	Line   string
}

type consumer struct{ options }

// Process implements weir.Processor.
func (o *consumer) Process(c *weir.Ctx[time.Time], s sample, out *weir.Collector[string]) error {
	out.Emit(o.arrival("flight-keyed", s.Name, c.Key(), s))
	return nil
}
