package local

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// TestResultsDoNotDependOnPlacement runs random jobs on one TaskManager, where records are handed over,
// and on three, where most are encoded. No step depends on the order in which records arrive.
func TestResultsDoNotDependOnPlacement(t *testing.T) {
	zones := []*time.Location{time.UTC, time.Local, time.FixedZone("CET", 3600), time.FixedZone("", -9*3600-1800)}
	for _, name := range []string{"Europe/Berlin", "America/New_York", "Asia/Kathmandu"} {
		zone, err := time.LoadLocation(name)
		if err != nil {
			t.Fatal(err)
		}
		zones = append(zones, zone)
	}
	for seed := range testsize.Seeds[uint64](30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run := func(taskManagers int) (results []string) {
				weirtest.Run(t, func(env *weir.Env) error { return buildRandomJob(env, seed, zones) },
					weirtest.TaskManagers(taskManagers), weirtest.Setting("parallelism.default", "3"), weirtest.Capture("out", &results)).Wait()
				slices.Sort(results)
				return results
			}
			one, three := run(1), run(3)
			if len(one) == 0 || len(one) != len(three) {
				t.Fatalf("%d results on one TaskManager, and %d on three", len(one), len(three))
			}
			for i := range one {
				if one[i] != three[i] {
					t.Fatalf("on one TaskManager:\n%s\non three:\n%s", one[i], three[i])
				}
			}
		})
	}
}

// parcel is a record with values that an encoding could change.
type parcel struct {
	ID     int
	At     time.Time
	Due    *time.Time
	Stops  []time.Time
	Raw    []byte
	Counts map[string]int
	Nested map[int][]string
	Trace  string // what the functions have seen, a line for each
}

func randomParcels(r *rand.Rand, n int, zones []*time.Location) []parcel {
	// These times are around midnight, shortly before the clocks change.
	at := func() time.Time {
		return time.Date(2026, 3, 6+r.IntN(3), 23, 30*r.IntN(4), 0, r.IntN(2), zones[r.IntN(len(zones))])
	}
	all := make([]parcel, n)
	for i := range all {
		all[i] = parcel{
			ID: i, At: at(),
			Due:    oneOf(r, nil, new(time.Time), new(at())),
			Stops:  oneOf(r, nil, []time.Time{}, []time.Time{at(), {}, at()}),
			Raw:    oneOf(r, nil, []byte{}, []byte{0}),
			Counts: oneOf(r, nil, map[string]int{}, map[string]int{"a": i}),
			Nested: oneOf(r, nil, map[int][]string{}, map[int][]string{1: nil, 2: {}, 3: {""}}),
		}
	}
	return all
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func showTime(t time.Time) string {
	return fmt.Sprintf("%v in %q, later %v", t, t.Location(), t.AddDate(0, 1, 0))
}

func (p parcel) show() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d at %s, %#v, %#v, %#v, stops nil %t", p.ID, showTime(p.At), p.Raw, p.Counts, p.Nested, p.Stops == nil)
	for _, stop := range p.Stops {
		b.WriteString(", " + showTime(stop))
	}
	if p.Due != nil {
		b.WriteString(", due " + showTime(*p.Due))
	}
	return b.String()
}

// seen notes in p how a function sees it, and what else that function has seen.
func (p parcel) seen(by string, others ...any) parcel {
	p.Trace += fmt.Sprintln(by, p.show(), others)
	return p
}

func compareParcels(a, b parcel) int {
	return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Trace, b.Trace))
}

func firstParcel(a, b parcel) parcel { return slices.MinFunc([]parcel{a, b}, compareParcels) }

// depot is the key of all keyed steps, so that the test compiles each operator once.
type depot struct {
	Day  time.Time
	Name string
}

func (d depot) String() string { return d.Name + " " + showTime(d.Day) }

var depotsOf = []func(parcel) depot{
	func(p parcel) depot { return depot{Name: p.At.Format(time.DateOnly)} },
	func(p parcel) depot { return depot{Name: p.At.AddDate(0, 1, 0).Format("15 MST")} },
	func(p parcel) depot { return depot{Name: fmt.Sprint(p.Stops == nil, p.Raw == nil)} },
	func(p parcel) depot { return depot{Day: p.At} },
	func(p parcel) depot { return depot{Day: p.At.Truncate(6 * time.Hour)} }, // one instant in several zones
	func(p parcel) depot {
		year, month, day := p.At.Date()
		return depot{Day: time.Date(year, month, day, 0, 0, 0, 0, p.At.Location())}
	},
}

type parcels = *weir.Stream[parcel]

// randomStep is what a step of a random job is declared with.
type randomStep struct {
	r     *rand.Rand
	env   *weir.Env
	zones []*time.Location
	uid   string
	key   func(parcel) depot
	timer time.Time // later than the event time of all records that reach the step
}

func buildRandomJob(env *weir.Env, seed uint64, zones []*time.Location) error {
	s := randomStep{r: rand.New(rand.NewPCG(seed, 0)), env: env, zones: zones, uid: "in"}
	all := s.source(48)
	steps := []func(randomStep, parcels) parcels{
		randomStep.shift, randomStep.rebalance, randomStep.keep, randomStep.windows, randomStep.windows,
		randomStep.coGroup, randomStep.intervalJoin, randomStep.joinTable, randomStep.broadcast,
	}
	for i := range 1 + s.r.IntN(4) {
		s.uid, s.key, s.timer = fmt.Sprint("step-", i), oneOf(s.r, depotsOf...), time.Unix(int64(i+1)*3600, 0)
		all = oneOf(s.r, steps...)(s, all)
	}
	// Fold and Reduce come last, because their results at the end of the input have no use for event time.
	for i := range s.r.IntN(3) {
		s.uid, s.key = fmt.Sprint("end-", i), oneOf(s.r, depotsOf...)
		all = oneOf(s.r, randomStep.fold, randomStep.reduce)(s, all)
	}
	all.Rebalance().Map("show", func(p parcel) string { return p.seen("show").Trace }).Discard("out")
	return nil
}

func (s randomStep) source(n int) parcels {
	return s.env.FromSlice(s.uid+"-source", randomParcels(s.r, n, s.zones)).
		EventTime(func(p parcel) time.Time { return time.Unix(int64(p.ID), 0) }, 0)
}

func (s randomStep) shift(in parcels) parcels {
	days := s.r.IntN(30)
	return in.Map(s.uid, func(p parcel) parcel {
		p.At = p.At.AddDate(0, 0, days)
		return p.seen("Map")
	})
}

func (s randomStep) rebalance(in parcels) parcels { return s.shift(in.Rebalance()) }

func addParcel(all []parcel, p parcel) []parcel { return append(all, p.seen("add")) }

// unpack emits the parcels of each result.
func (s randomStep) unpack(in *weir.Stream[[]parcel]) parcels {
	return in.FlatMap(s.uid+"-unpack", func(all []parcel, out *weir.Collector[parcel]) error {
		for _, p := range all {
			out.Emit(p)
		}
		return nil
	})
}

func seenTogether(by string, key depot, all []parcel) (seen []parcel) {
	for _, p := range all {
		seen = append(seen, p.seen(by, key, len(all)))
	}
	return seen
}

func (s randomStep) fold(in parcels) parcels {
	return s.unpack(in.KeyBy(s.key).Fold(s.uid, nil, addParcel,
		func(key depot, all []parcel) []parcel { return seenTogether("Fold", key, all) }, weir.AtEnd))
}

func (s randomStep) reduce(in parcels) parcels {
	return in.KeyBy(s.key).Reduce(s.uid, firstParcel, weir.AtEnd)
}

func (s randomStep) windows(in parcels) parcels {
	windows := oneOf(s.r, window.Tumbling(20*time.Second), window.Sliding(20*time.Second, 10*time.Second), window.Session(5*time.Second))
	var opts []weir.Option
	if windows.Kind() == window.Sessions || s.r.IntN(2) == 0 {
		opts = append(opts, weir.Merge(func(a, b []parcel) []parcel { return append(a, b...) }))
	}
	if s.r.IntN(4) == 0 {
		opts = append(opts, weir.NoPreAggregation)
	}
	return s.unpack(in.KeyBy(s.key).Window(windows).Fold(s.uid, nil, addParcel,
		func(key depot, w window.Span, all []parcel) []parcel {
			return seenTogether(fmt.Sprint(windows, w), key, all)
		}, opts...))
}

func (s randomStep) coGroup(in parcels) parcels {
	return in.KeyBy(s.key).Join(s.source(48).KeyBy(s.key)).Window(window.Tumbling(time.Minute)).
		CoGroup(s.uid, func(key depot, _ window.Span, left, right []parcel, out *weir.Collector[parcel]) error {
			partner := "none"
			if len(right) > 0 {
				partner = slices.MinFunc(right, compareParcels).show()
			}
			for _, p := range left {
				out.Emit(p.seen("CoGroup", key, partner))
			}
			return nil
		})
}

func (s randomStep) intervalJoin(in parcels) parcels {
	return in.KeyBy(s.key).IntervalJoin(s.source(48).KeyBy(s.key)).Between(-3*time.Second, 0).
		ApplyLeft(s.uid, func(left, right parcel, met bool) parcel { return left.seen("IntervalJoin", right.show(), met) })
}

func (s randomStep) joinTable(in parcels) parcels {
	var rows []weir.Change[depot, parcel]
	for _, p := range randomParcels(s.r, 24, s.zones) {
		rows = append(rows, weir.Change[depot, parcel]{Kind: weir.Update, Key: s.key(p), Row: p})
	}
	table := weir.AsTable(s.uid+"-table", s.env.FromSlice(s.uid+"-rows", rows)).
		Map(s.uid+"-view", func(key depot, p parcel) parcel { return p.seen("Table.Map", key) })
	return in.KeyBy(s.key).JoinTable(table.Changes()).
		ApplyLeft(s.uid, func(left, row parcel, _ bool) parcel { return left.seen("JoinTable", row.seen("row").Trace) })
}

// keeper keeps its records in each kind of state until their timer.
type keeper struct {
	timer    time.Time
	list     *weir.List[parcel]
	first    *weir.Value[parcel]
	byTime   *weir.Map[time.Time, parcel]
	reduced  *weir.Reducing[parcel]
	gathered *weir.Aggregating[parcel, []parcel, parcel]
}

func (s randomStep) newKeeper(setup *weir.Setup) *keeper {
	return &keeper{
		s.timer, setup.List[parcel]("list"), setup.Value[parcel]("first"), setup.Map[time.Time, parcel]("by-time"),
		setup.Reducing("reduced", firstParcel),
		setup.Aggregating("gathered", func() []parcel { return nil }, addParcel, func(all []parcel) parcel { return slices.MaxFunc(all, compareParcels) }),
	}
}

func (k *keeper) Process(c *weir.Ctx[depot], p parcel, _ *weir.Collector[parcel]) error {
	p = p.seen("Process", c.Key())
	keepFirst := func(old parcel, ok bool) parcel {
		if ok {
			return firstParcel(old, p)
		}
		return p
	}
	k.list.Append(p)
	k.first.Update(keepFirst)
	k.byTime.Update(p.At, keepFirst)
	k.reduced.Add(p)
	k.gathered.Add(p)
	c.TimerAt(k.timer)
	return nil
}

func (k *keeper) OnTimer(c *weir.Ctx[depot], out *weir.Collector[parcel]) error {
	first, _ := k.first.Get()
	reduced, _ := k.reduced.Get()
	gathered, _ := k.gathered.Get()
	var times []string
	for at := range k.byTime.All() {
		times = append(times, showTime(at))
	}
	for p := range k.list.All() {
		same, _ := k.byTime.Get(p.At)
		out.Emit(p.seen("OnTimer", c.Key(), first.show(), reduced.show(), gathered.show(), same.show(), len(times), slices.Min(times)))
	}
	return nil
}

func (s randomStep) keep(in parcels) parcels { return in.KeyBy(s.key).Process(s.uid, s.newKeeper) }

// ruled shows each record with a value of broadcast state, which it then changes.
type ruled struct {
	*keeper
	rules *operator.BroadcastMap[int, parcel]
}

const ruleCount = 5

func (r ruled) OnBroadcast(p parcel, _ *weir.Collector[parcel]) error {
	r.rules.Set(p.ID, p)
	return nil
}

func (r ruled) OnTimer(c *weir.Ctx[depot], out *weir.Collector[parcel]) error {
	for p := range r.list.All() {
		rule, ok := r.rules.Get(p.ID % ruleCount)
		out.Emit(p.seen("OnTimer", c.Key(), rule.show(), ok))
		if rule.Counts != nil {
			rule.Counts["a"]++
		}
	}
	return nil
}

func (s randomStep) broadcast(in parcels) parcels {
	return in.KeyBy(s.key).ConnectBroadcast(s.uid, s.source(ruleCount).Broadcast(), func(setup *weir.Setup) ruled {
		return ruled{s.newKeeper(setup), setup.BroadcastMap[int, parcel]("rules")}
	})
}
