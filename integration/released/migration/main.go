// Command migration has two jobs whose snapshots, if release 0.1 writes them, need a migration. Both
// write their results only at the end of their input.
//
// The job "moved" has slow operators that today's planner moves into the subtasks of their producers.
// The job "retyped" has two states whose types depend on a version.
//
// Like everystate, it is built with a release and with the current code, and its behavior must not change.
package main

import (
	"flag"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/window"
)

func main() { weir.Main(build) }

type options struct {
	pause, bound time.Duration
	rate         float64
	version      int
	read         bool
	failOnce     string
	poison       uint64
}

func build(env *weir.Env) error {
	var o options
	flags := flag.NewFlagSet("migration", flag.ContinueOnError)
	name := flags.String("job", "", "`name` of the job: moved or retyped")
	out := flags.String("out", "", "`folder` that the results are written to")
	flags.StringVar(&o.failOnce, "fail-once", "", "`file` that is created when the job fails; it does not fail if that exists")
	flags.DurationVar(&o.pause, "pause", 0, "moved: `time` for a record")
	flags.DurationVar(&o.bound, "bound", 0, "moved: `time` by which the records of the union may be out of order")
	flags.Uint64Var(&o.poison, "poison", 0, "moved: the `number` of the stream single at which the job panics")
	flags.Float64Var(&o.rate, "rate", 1e9, "retyped: records a `second`")
	flags.IntVar(&o.version, "version", 3, "retyped: `number` of the version, from 0 to 3, and of the key that it writes")
	flags.BoolVar(&o.read, "read", false, "retyped: write no key")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	env.SetName(*name)
	if *name == "moved" {
		moved(env, o).To("out", file.LineSink(*out))
	} else {
		retyped(env, o).To("out", file.LineSink(*out))
	}
	return nil
}

// records counts the calls of work in this process.
var records atomic.Int64

// work is called for each record.
func (o options) work() {
	time.Sleep(o.pause)
	if records.Add(1) != 500 || o.failOnce == "" {
		return
	}
	if f, err := os.OpenFile(o.failOnce, os.O_CREATE|os.O_EXCL, 0o600); err == nil && f.Close() == nil {
		panic("the one failure")
	}
}

type total struct{ Count, Sum uint64 }

func (t total) add(i uint64) total { return total{t.Count + 1, t.Sum + i} }
func (t total) plus(o total) total { return total{t.Count + o.Count, t.Sum + o.Sum} }

// moved counts and adds the numbers of three streams in windows, so that a late number is missing.
func moved(env *weir.Env, o options) *weir.Stream[string] {
	numbers := func(uid string, n int64, p weir.Option) *weir.Stream[uint64] {
		return env.From(uid, generator.Range(n, func(i uint64) uint64 { return i + 1 }), p)
	}
	slow := func(i uint64) uint64 { o.work(); return i }
	at := func(i uint64) time.Time { return time.UnixMilli(int64(slow(i))) }
	checked := func(i uint64) uint64 {
		if i == o.poison {
			panic("the poison")
		}
		return slow(i)
	}
	sum := func(uid string, s *weir.Stream[uint64]) *weir.Stream[string] {
		return s.KeyBy(func(i uint64) uint64 { return i % 3 }).Window(window.Tumbling(100*time.Millisecond)).
			Aggregate(uid+"-windows", func() total { return total{} }, total.add, total.plus,
				func(_ uint64, _ window.Span, t total) total { return t }).
			KeyBy(func(total) bool { return true }).
			Fold(uid+"-total", total{}, total.plus, func(_ bool, t total) string { return fmt.Sprint(uid, " ", t.Count, t.Sum) }, weir.AtEnd)
	}
	one := weir.Parallelism(1)
	return sum("single", numbers("single", 200_000, one).Map("slow", checked).EventTime(at, 0)).Union(
		sum("union", numbers("long", 200_000, weir.Parallelism(2)).Union(numbers("short", 3_000, one)).EventTime(at, o.bound)),
		sum("shuffled", numbers("shuffled", 200_000, one).Rebalance().Map("narrow", weir.Self[uint64], one).EventTime(at, 0)))
}

// The types of the state "limits" are limit, unlimited, limit and limit, and those of "prices" are limit,
// renamed, untagged and reused.
type (
	limit     struct{ Version, Limit int }
	unlimited struct{ Version int }
	renamed   struct {
		Version int
		Cents   int `weir:"was=Limit"`
	}
	untagged struct{ Version, Cents int }
	reused   struct{ Version, Cents, Limit int }
)

// retyped writes the key with the number of its version, and shows the values of all keys.
func retyped(env *weir.Env, o options) *weir.Stream[string] {
	keys := env.From("keys", generator.Range(20_000, func(i uint64) int { return int(i % 4) }, generator.Rate(o.rate))).KeyBy(weir.Self[int])
	var limits, prices *weir.Stream[string]
	if v := o.version; v == 1 {
		limits = keep(keys, "limits", o, unlimited{v})
	} else {
		limits = keep(keys, "limits", o, limit{v, 100 + v})
	}
	switch v := o.version; v {
	case 0:
		prices = keep(keys, "prices", o, limit{v, 100})
	case 1:
		prices = keep(keys, "prices", o, renamed{v, 101})
	case 2:
		prices = keep(keys, "prices", o, untagged{v, 102})
	default:
		prices = keep(keys, "prices", o, reused{v, 103, 7})
	}
	return limits.Union(prices).KeyBy(weir.Self[string]).Reduce("distinct", func(a, _ string) string { return a }, weir.AtEnd)
}

func keep[V any](keys *weir.Keyed[int, int], uid string, o options, own V) *weir.Stream[string] {
	return keys.Process(uid, func(s *weir.Setup) *keeper[V] { return &keeper[V]{uid, o, own, s.Value[V]("value")} })
}

type keeper[V any] struct {
	uid   string
	o     options
	own   V
	value *weir.Value[V]
}

// Process implements weir.Processor.
func (k *keeper[V]) Process(_ *weir.Ctx[int], key int, out *weir.Collector[string]) error {
	k.o.work()
	if v, _ := k.value.Get(); k.o.read {
		out.Emit(fmt.Sprintf("%s %+v", k.uid, v))
	} else if key == k.o.version {
		k.value.Set(k.own)
	}
	return nil
}
