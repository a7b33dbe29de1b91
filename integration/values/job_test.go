package values

import (
	"context"
	"iter"
	"reflect"
	"time"

	"github.com/weirstream/weir"
	source "github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/window"
)

// samples is the number of values of each type.
const samples = 24

// record is a sample with its number.
type record[T any] struct {
	ID    int
	Value T
}

func idOf[T any](r record[T]) int { return r.ID }

// noon is the event time of all records, so windows and timers are due only when the input has ended.
var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// program is a job that puts samples into all places, and shows them to a witness.
type program[T any] struct {
	*witness
	writes bool // it makes samples; otherwise it has only restored ones
	stalls bool // it never ends, and keeps samples in flight
	pads   bool // each key has so much state that most are evicted
}

// see shows r to the witness, and returns a result that nobody needs.
func (p program[T]) see(place string, r record[T]) int {
	p.check(place, r.ID, reflect.ValueOf(r.Value))
	return 0
}

func (p program[T]) samples(uint64) iter.Seq[record[T]] {
	return func(yield func(record[T]) bool) {
		for id := 0; p.writes && id < samples && yield(record[T]{id, sample[T](id, p.uniform)}); id++ {
		}
	}
}

func (p program[T]) build(env *weir.Env) error {
	rate := source.Rate(1e6)
	if p.stalls {
		rate = source.Rate(10)
	}
	numbers := env.From("numbers", source.Range(1000, weir.Self[uint64], rate, source.Interleaved())).
		EventTime(func(uint64) time.Time { return noon }, time.Second)
	first := numbers.Filter("first", func(i uint64) bool { return i == 0 })
	keyed := first.FlatMapSeq("once", p.samples).KeyBy(idOf[T])
	last := func(_, r record[T]) record[T] { return r }
	all := keyed.ConnectBroadcast("states", first.FlatMapSeq("to-all", p.samples).Broadcast(), p.newStates).Union(
		keyed.Fold("fold", record[T]{}, last, func(_ int, r record[T]) int { return p.see("fold", r) }, weir.AtEnd),
		keyed.IntervalJoin(keyed).Between(time.Hour, 2*time.Hour).
			ApplyLeft("interval", func(r, _ record[T], _ bool) int { return p.see("interval join", r) }),
		keyed.TemporalJoin(keyed).Apply("temporal", func(r, version record[T]) int { return p.see("temporal join", r) + p.see("version", version) }),
		keyed.Join(keyed).Window(window.Tumbling(time.Hour)).Apply("paired", func(r, _ record[T]) int { return p.see("window join", r) }),
		p.inFlight(numbers))
	for place, windows := range windowPlaces {
		all = all.Union(keyed.Window(windows.Assigner).Lateness(windows.lateness).Fold(windowPlaceNames[place], record[T]{}, last,
			func(_ int, _ window.Span, r record[T]) int { return p.see(windowPlaceNames[place], r) }, weir.Merge(last)))
	}
	all.Discard("out")
	return nil
}

// windowPlaces has windows for each operator of package windowing.
var (
	windowPlaces = []struct {
		window.Assigner
		lateness time.Duration
	}{{window.Tumbling(time.Hour), 0}, {window.Session(time.Hour), 0}, {window.Session(time.Hour), time.Hour}}
	windowPlaceNames = []string{"slices", "sessions", "windows"}
)

// inFlight has samples wait in a channel, and for an asynchronous call.
func (p program[T]) inFlight(numbers *weir.Stream[uint64]) *weir.Stream[int] {
	sent := numbers.Filter("some", func(i uint64) bool { return p.stalls || i == 0 }).FlatMapSeq("repeated", p.samples)
	slow := sent.Rebalance().Map("slow", func(r record[T]) int {
		if p.stalls {
			<-time.After(100 * time.Millisecond) // in virtual time
		}
		return p.see("channel", r)
	})
	calls := numbers.Filter("first-call", func(i uint64) bool { return i == 0 }).FlatMapSeq("calls", p.samples).Rebalance()
	return slow.Union(calls.AsyncMap("call", func(ctx context.Context, r record[T]) (int, error) {
		if p.stalls {
			<-ctx.Done()
			return 0, ctx.Err()
		}
		return p.see("call", r), nil
	}, weir.Timeout(time.Hour)))
}

// states has each kind of state that a function can declare.
type states[T any] struct {
	program[T]
	value     *weir.Value[T]
	list      *weir.List[T]
	expiring  *weir.List[T]
	byID      *weir.Map[int, T]
	reducing  *weir.Reducing[T]
	broadcast *weir.BroadcastMap[int, T]
	split     *weir.OperatorList[record[T]]
	padding   *weir.Value[[]byte]
}

func (p program[T]) newStates(s *weir.Setup) *states[T] {
	o := &states[T]{
		program: p, value: s.Value[T]("value"), list: s.List[T]("list"), expiring: s.List[T]("expiring", weir.TTL(1e6*time.Hour)),
		byID: s.Map[int, T]("map"), reducing: s.Reducing("reducing", func(_, v T) T { return v }),
		broadcast: s.BroadcastMap[int, T]("broadcast"), split: s.SplitList[record[T]]("split"), padding: s.Value[[]byte]("padding"),
	}
	for _, r := range o.split.Get() {
		p.see("operator list", r)
	}
	return o
}

// OnBroadcast changes its record, and the result of Get. Neither may show in any subtask.
func (o *states[T]) OnBroadcast(r record[T], _ *weir.Collector[int]) error {
	o.see("broadcast record", r)
	o.broadcast.Set(r.ID, r.Value)
	got, _ := o.broadcast.Get(r.ID)
	scribble(reflect.ValueOf(got))
	scribble(reflect.ValueOf(r.Value))
	return nil
}

func (o *states[T]) Process(c *weir.Ctx[int], r record[T], _ *weir.Collector[int]) error {
	o.see("record", r)
	own := sample[T](r.ID, o.uniform) // it has the fields that are left out
	o.value.Set(own)
	o.list.Append(own)
	o.expiring.Append(own)
	o.byID.Set(1, own)
	o.reducing.Add(own)
	scribble(reflect.ValueOf(own))
	o.split.Append(r)
	if o.pads {
		o.padding.Set(make([]byte, 4*memory/samples))
	}
	c.TimerAt(noon.Add(time.Hour))
	o.read(r.ID)
	return nil
}

func (o *states[T]) OnTimer(c *weir.Ctx[int], _ *weir.Collector[int]) error {
	o.read(c.Key())
	v, _ := o.broadcast.Get(c.Key())
	o.see("broadcast", record[T]{c.Key(), v})
	return nil
}

func (o *states[T]) read(id int) {
	get := func(v T, _ bool) record[T] { return record[T]{id, v} }
	o.see("value", get(o.value.Get()))
	o.see("map", get(o.byID.Get(1)))
	o.see("reducing", get(o.reducing.Get()))
	for v := range o.list.All() {
		o.see("list", get(v, true))
	}
	for v := range o.expiring.All() {
		o.see("expiring list", get(v, true))
	}
}
