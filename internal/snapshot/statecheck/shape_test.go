package statecheck_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/window"
)

// windows returns a job with an operator on windows.
func windows(f func(k *weir.Keyed[string, order]) *weir.Stream[order]) func(env *weir.Env) error {
	return func(env *weir.Env) error {
		k := orders(env).EventTime(func(order) time.Time { return time.Time{} }, 0).KeyBy(user)
		f(k).To("print", discard{})
		return nil
	}
}

// TestShapes checks the state of windows and joins that has the same types but a different meaning
// in the program.
func TestShapes(t *testing.T) {
	first := func(a, _ order) order { return a }
	reduce := func(w *weir.Windowed[string, order]) *weir.Stream[order] { return w.Reduce("w", first) }
	in := func(a window.Assigner) func(env *weir.Env) error {
		return windows(func(k *weir.Keyed[string, order]) *weir.Stream[order] { return reduce(k.Window(a)) })
	}
	late := func(d time.Duration) func(env *weir.Env) error {
		return windows(func(k *weir.Keyed[string, order]) *weir.Stream[order] {
			return reduce(k.Window(window.Tumbling(time.Minute)).Lateness(d))
		})
	}
	by := func(tr window.Trigger) func(env *weir.Env) error {
		return windows(func(k *weir.Keyed[string, order]) *weir.Stream[order] {
			return reduce(k.Window(window.Tumbling(time.Minute)).Trigger(tr))
		})
	}
	between := func(low, high time.Duration) func(env *weir.Env) error {
		return windows(func(k *weir.Keyed[string, order]) *weir.Stream[order] {
			return k.IntervalJoin(k).Between(low, high).Apply("w", first)
		})
	}
	outer := windows(func(k *weir.Keyed[string, order]) *weir.Stream[order] {
		return k.IntervalJoin(k).Between(0, time.Minute).ApplyLeft("w", func(a, _ order, _ bool) order { return a })
	})
	const minute = time.Minute
	for name, c := range map[string]struct {
		was, is func(env *weir.Env) error
		want    string // expected reason; "": compatible
	}{
		"the same": {in(window.Tumbling(minute)), in(window.Sliding(minute, minute)), ""},
		"size": {
			in(window.Tumbling(minute)), in(window.Tumbling(5 * minute)),
			"of windows of 1m0s, in slices, and the program's is of windows of 5m0s, in slices: ",
		},
		"slide": {
			in(window.Sliding(minute, 20*time.Second)), in(window.Sliding(minute, 10*time.Second)),
			"of windows of 1m0s every 20s, in slices, and the program's is of windows of 1m0s every 10s, in slices: ",
		},
		"offset": {
			in(window.Tumbling(minute)), in(window.Tumbling(minute).Offset(-time.Second)),
			"windows of 1m0s, moved by 59s, in slices: ",
		},
		"clock": {
			in(window.Session(minute)), in(window.Session(minute).ProcessingTime()),
			"of sessions, each by itself, with the trigger window.OnEventTime, " +
				"and the program's is of sessions of processing time, each by itself, " +
				"with the trigger window.OnProcessingTime: ",
		},
		"lateness": {late(0), late(time.Second), "windows of 1m0s, in slices, kept for a lateness of 1s: "},
		"gap": {in(window.Session(minute)), in(window.SessionBy(func(order) time.Duration {
			return minute
		})), ""},
		"count": {in(window.Count(3)), in(window.Count(5)), ""},
		"trigger": {
			by(window.Every(3)), by(window.Continuous(time.Second)),
			"each by itself, with the trigger window.Every, and the program's is of windows of 1m0s, each by itself, " +
				"with the trigger window.Continuous: ",
		},
		"a trigger's value": {by(window.Continuous(time.Second)), by(window.Continuous(minute)), ""},
		"interval": {
			between(0, minute), between(0, minute+time.Second),
			"of an interval join, from 0s to 1m0s, and the program's is of an interval join, from 0s to 1m1s: ",
		},
		"outer join": {
			between(0, minute), outer, "of an interval join with left records that met none, from 0s to 1m0s: ",
		},
		"something else": {in(window.Tumbling(minute)), windows(func(k *weir.Keyed[string, order]) *weir.Stream[order] {
			return k.Reduce("w", first)
		}), "and the program's is of another kind: "},
	} {
		t.Run(name, func(t *testing.T) {
			m := snapshotOf(t, program(t, c.was))
			for _, allow := range []bool{false, true} {
				err := statecheck.Check(m, program(t, c.is), statecheck.Options{AllowNonRestored: allow}).Err()
				switch {
				case c.want == "" && err == nil:
				case err == nil || !strings.Contains(err.Error(), `operator "w": its state is `) ||
					!strings.Contains(err.Error(), c.want) || c.want == "":
					t.Errorf("error %v, want %q", err, c.want)
				}
			}
		})
	}
	m := snapshotOf(t, program(t, in(window.Tumbling(minute))))
	for _, op := range m.Operators {
		op.StateShape = "" // like a snapshot without a recorded shape
	}
	expect(t, statecheck.Check(m, program(t, in(window.Tumbling(5*minute))), statecheck.Options{}), "",
		"does not record the windows")
}

// listed is a window function that takes all elements of a window.
type listed struct{}

func (listed) Process(*weir.Ctx[string], window.Span, []window.Element[order], *weir.Collector[order]) error {
	return nil
}

func folded[A any](k *weir.Keyed[string, order]) *weir.Stream[order] {
	return k.Window(window.Tumbling(time.Minute)).Trigger(window.Every(2)).
		Fold("w", *new(A), func(a A, _ order) A { return a }, func(string, window.Span, A) order { return order{} })
}

// TestNoOperatorTakesAnother checks that no operator with keyed state starts from the state of
// another kind of operator, whether or not it has a shape, and even if state may be dropped.
func TestNoOperatorTakesAnother(t *testing.T) {
	type keyed = *weir.Keyed[string, order]
	minute := window.Tumbling(time.Minute)
	plans := map[string]*metapb.Plan{}
	for name, f := range map[string]func(keyed) *weir.Stream[order]{
		"timers":            withTimers,
		"slices":            reduced(minute),
		"sessions":          reduced(window.Session(time.Minute)),
		"small accumulator": folded[struct{ N int }],
		"large accumulator": folded[struct {
			N    int
			Note string
		}],
		"all records": func(k keyed) *weir.Stream[order] {
			return k.Window(minute).Trigger(window.Every(2)).Process("w", func(*weir.Setup) listed { return listed{} })
		},
		"window join": func(k keyed) *weir.Stream[order] {
			return k.Join(k).Window(minute).Trigger(window.Every(2)).Apply("w", firstOf)
		},
		"interval join": func(k keyed) *weir.Stream[order] {
			return k.IntervalJoin(k).Between(0, time.Minute).Apply("w", firstOf)
		},
		"temporal join": func(k keyed) *weir.Stream[order] { return k.TemporalJoin(k).Apply("w", firstOf) },
	} {
		plans[name] = program(t, windows(f))
	}
	for was, old := range plans {
		for is, plan := range plans {
			t.Run(was+" to "+is, func(t *testing.T) {
				want := "it can't be converted"
				if was == is {
					want = ""
				}
				expect(t, statecheck.Check(snapshotOf(t, old), plan, statecheck.Options{AllowNonRestored: true}), want,
					"")
			})
		}
	}
}

// TestShapeOfPartials checks that in-flight accumulators of slices are tied to the shape of their
// windows, like state.
func TestShapeOfPartials(t *testing.T) {
	m := snapshotOf(t, program(t, windows(reduced(window.Tumbling(time.Minute)))))
	plan := program(t, windows(reduced(window.Tumbling(time.Hour))))
	w := m.Operators[slices.IndexFunc(m.Operators, func(o *metapb.OperatorSnapshot) bool { return o.Uid == "w" })]
	for _, s := range w.Subtasks {
		s.Runs = nil
	}
	expect(t, statecheck.Check(m, plan, statecheck.Options{}), "", "")
	w.Subtasks[0].ChannelStates = []*metapb.ChannelState{{FromUid: "w#partials"}}
	expect(t, statecheck.Check(m, plan, statecheck.Options{}), "windows of 1m0s", "")
}
