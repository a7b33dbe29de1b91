// Command slow is the job of bench/slow.py: a backlog of numbers, and a step that needs --each for
// every one, like the call of a service. It writes each number once to the folder --out.
//
// The shapes "consumer-jump" and "input-jump" never end. Their rate rises a thousandfold at --jump-at, and
// they write how many records have passed in each tenth of a second.
package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/window"
)

func main() { weir.Main(build, weir.Checkpoint(time.Second)) }

func build(env *weir.Env) error {
	flags := flag.NewFlagSet("slow", flag.ContinueOnError)
	shape := flags.String("shape", "plain", "plain, union, broadcast, async, windows, fired, consumer-jump or input-jump")
	n := flags.Int64("n", 1_000_000, "`number` of records")
	each := flags.Duration("each", 20*time.Millisecond, "`time` for a record")
	jumpAt := flags.Int64("jump-at", 0, "`time` of the jump, in ms since 1970")
	out := flags.String("out", "", "`folder` for the results")
	if err := env.ParseFlags(flags); err != nil {
		return err
	}
	j := job{env, *n, *each, time.UnixMilli(*jumpAt)}
	declare := map[string]func() *weir.Stream[string]{
		"plain": j.plain, "union": j.union, "broadcast": j.broadcast, "async": j.async, "windows": j.windows, "fired": j.fired,
		"consumer-jump": j.consumerJump, "input-jump": j.inputJump,
	}[*shape]
	if declare == nil {
		return fmt.Errorf("%w: there is no shape %q", weir.ErrUsage, *shape)
	}
	declare().To("out", file.LineSink(*out))
	return nil
}

// job has a method for each shape.
type job struct {
	env    *weir.Env
	n      int64
	each   time.Duration
	jumpAt time.Time
}

func key(i uint64) uint64 { return i % 1000 }

func text(i uint64) string { return strconv.FormatUint(i, 10) }

func (j job) backlog(uid string, opts ...generator.Option) *weir.Stream[uint64] {
	return j.env.From(uid, generator.Range(j.n, weir.Self[uint64], opts...))
}

// call is the slow step.
func (j job) call(i uint64) string {
	time.Sleep(j.each)
	return text(i)
}

// shuffle passes the numbers through a keyed operator.
func shuffle(s *weir.Stream[uint64]) *weir.Stream[uint64] {
	return s.KeyBy(key).Reduce("last", func(_, i uint64) uint64 { return i })
}

func (j job) plain() *weir.Stream[string] { return shuffle(j.backlog("numbers")).Map("call", j.call) }

func (j job) union() *weir.Stream[string] {
	s := j.backlog("numbers")
	even := s.Filter("even", func(i uint64) bool { return i%2 == 0 })
	odd := s.Filter("odd", func(i uint64) bool { return i%2 == 1 })
	return even.Union(shuffle(odd)).Map("call", j.call)
}

func (j job) async() *weir.Stream[string] {
	ask := func(_ context.Context, i uint64) (uint64, error) {
		time.Sleep(j.each)
		return i, nil
	}
	return shuffle(j.backlog("numbers")).AsyncMap("ask", ask).Map("call", j.call)
}

func (j job) windows() *weir.Stream[string] { return j.collect(j.each, 0) }

func (j job) fired() *weir.Stream[string] { return j.collect(0, j.each) }

// collect holds the numbers in windows of 1,000, with 100 keys. It needs some time to add a number, and for the
// result of a key.
func (j job) collect(each, perResult time.Duration) *weir.Stream[string] {
	add := func(all []uint64, i uint64) []uint64 {
		time.Sleep(each)
		return append(all, i)
	}
	return j.backlog("numbers", generator.Interleaved()).
		EventTime(func(i uint64) time.Time { return time.UnixMilli(int64(i)) }, 0, weir.Idleness(0)).
		KeyBy(func(i uint64) uint64 { return i % 100 }).
		Window(window.Tumbling(time.Second)).
		Fold("collect", nil, add, func(_ uint64, _ window.Span, all []uint64) []uint64 { return all }).
		Map("call", func(all []uint64) []uint64 {
			time.Sleep(perResult)
			return all
		}).
		FlatMapSeq("split", slices.Values[[]uint64]).
		Map("text", text)
}

func (j job) broadcast() *weir.Stream[string] {
	return j.backlog("numbers").KeyBy(key).ConnectBroadcast("call", j.backlog("rules").Broadcast(), func(s *weir.Setup) *ruled {
		return &ruled{j, s.BroadcastMap[string, int64]("counts")}
	})
}

// ruled is slow on both inputs, and counts the records of the broadcast.
type ruled struct {
	job    job
	counts *weir.BroadcastMap[string, int64]
}

// Process implements weir.BroadcastProcessor.
func (r *ruled) Process(_ *weir.Ctx[uint64], i uint64, out *weir.Collector[string]) error {
	out.Emit(r.job.call(i))
	return nil
}

// OnBroadcast implements weir.BroadcastProcessor.
func (r *ruled) OnBroadcast(uint64, *weir.Collector[string]) error {
	time.Sleep(r.job.each)
	n, _ := r.counts.Get("rules")
	r.counts.Set("rules", n+1)
	return nil
}

// EndOfInput fails the job if the subtask has missed or repeated records of the broadcast.
func (r *ruled) EndOfInput(*weir.Collector[string]) error {
	if n, _ := r.counts.Get("rules"); n != r.job.n {
		return fmt.Errorf("received %d of %d broadcast records", n, r.job.n)
	}
	return nil
}
