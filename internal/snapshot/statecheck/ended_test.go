package statecheck_test

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/window"
)

// timers is an operator with timers and no other state.
type timers struct{ valueOperator[string, int] }

func (timers) OnTimer(*weir.Ctx[string], *weir.Collector[order]) error { return nil }

func withTimers(k *weir.Keyed[string, order]) *weir.Stream[order] {
	return k.Process("w", func(*weir.Setup) timers { return timers{} })
}

func firstOf(a, _ order) order { return a }

func reduced(a window.Assigner) func(*weir.Keyed[string, order]) *weir.Stream[order] {
	return func(k *weir.Keyed[string, order]) *weir.Stream[order] { return k.Window(a).Reduce("w", firstOf) }
}

// fed returns a job whose operator "w" reads the given sources. The source "other" has its own
// sink.
func fed(timed bool, w func(*weir.Keyed[string, order]) *weir.Stream[order], uids ...string) func(*weir.Env) error {
	return func(env *weir.Env) error {
		sources := map[string]*weir.Stream[order]{}
		for _, uid := range slices.Concat([]string{"other"}, uids) {
			if sources[uid] == nil {
				sources[uid] = env.From(uid, generator.Range(1, func(uint64) order { return order{} }))
			}
		}
		sources["other"].To("other-out", discard{})
		var in []*weir.Stream[order]
		for _, uid := range uids {
			if in = append(in, sources[uid]); timed {
				in[len(in)-1] = sources[uid].EventTime(func(order) time.Time { return time.Time{} }, 0)
			}
		}
		w(in[0].Union(in[1:]...).Map("between", weir.Self).KeyBy(user)).To("out", discard{})
		return nil
	}
}

// endedSnapshot returns a snapshot in which all operators have ended, except for the branch of
// "other". If drained is set, that branch has ended too.
func endedSnapshot(t *testing.T, plan *metapb.Plan, drained bool) *metapb.CheckpointMetadata {
	m := snapshotOf(t, plan)
	if drained {
		m.Kind, m.SelfContained = uint32(stream.TerminalBarrier), true
	}
	for _, op := range m.Operators {
		for _, s := range op.Subtasks {
			if s.Ended, s.Watermark = drained || !strings.HasPrefix(op.Uid, "other"), math.MinInt64; op.Uid == "w" {
				s.Watermark = math.MaxInt64
			}
			if op.Uid == "history" && !drained {
				s.OperatorStates[0].Entries = nil
			}
		}
	}
	return m
}

// expect checks the problem and a warning of a report; "" means that there is none.
func expect(t *testing.T, r *statecheck.Report, problem, warning string) {
	t.Helper()
	v := r.View()
	has := func(lines []string, want string) bool {
		return (len(lines) == 0) == (want == "") && strings.Contains(strings.Join(lines, "\n"), want)
	}
	if !has(v.Problems, problem) || r.Restorable != (problem == "") || (len(v.Hints) == 0) != (problem == "") {
		t.Errorf("problems %q with hints %q, want %q", v.Problems, v.Hints, problem)
	}
	if problem == "" && !has(v.Warnings, warning) {
		t.Errorf("warnings %q, want %q", v.Warnings, warning)
	}
}

// TestEndedInputs checks that a start is refused if an operator whose input had ended would receive
// records that are all late.
func TestEndedInputs(t *testing.T) {
	for name, c := range map[string]struct {
		timed, late bool
		w           func(*weir.Keyed[string, order]) *weir.Stream[order]
	}{
		"windows":                   {true, true, reduced(window.Tumbling(time.Minute))},
		"sessions":                  {true, true, reduced(window.Session(time.Minute))},
		"timers":                    {true, true, withTimers},
		"timers without event time": {false, false, withTimers},
		"processing time":           {true, false, reduced(window.Tumbling(time.Minute).ProcessingTime())},
		"counts":                    {true, false, reduced(window.Count(3))},
		"no time": {true, false, func(k *weir.Keyed[string, order]) *weir.Stream[order] {
			return k.Reduce("w", firstOf)
		}},
		"interval join": {true, true, func(k *weir.Keyed[string, order]) *weir.Stream[order] {
			return k.IntervalJoin(k).Between(0, time.Minute).Apply("w", firstOf)
		}},
		"temporal join": {true, true, func(k *weir.Keyed[string, order]) *weir.Stream[order] {
			return k.TemporalJoin(k).Apply("w", firstOf)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, released := range []bool{false, true} {
				check := func(drained bool, uids ...string) *statecheck.Report {
					plan := program(t, fed(c.timed, c.w, uids...))
					for _, op := range plan.Operators {
						if released {
							op.EventTime = nil
						}
					}
					m := endedSnapshot(t, program(t, fed(c.timed, c.w, "history")), drained)
					return statecheck.Check(m, plan, statecheck.Options{AllowNonRestored: true})
				}
				late := func(source string) string {
					if !c.late {
						return ""
					}
					return `every record from source "` + source + `" would be late`
				}
				expect(t, check(false, "history"), "", `source "history" had ended`)
				expect(t, check(false, "history", "live"), late("live"), "gets records again")
				expect(t, check(false, "live"), late("live"), "gets records again")
				expect(t, check(false, "history", "other"), late("other"), "gets records again")
				expect(t, check(true, "history"), late("history"), "taken by a drain")
			}
		})
	}
}

// TestSourceWithoutPosition checks that a source is refused if it takes the uid of another kind of
// operator or source, because it would never read.
func TestSourceWithoutPosition(t *testing.T) {
	now := program(t, func(env *weir.Env) error { orders(env).To("print", discard{}); return nil })
	for _, was := range []func(*weir.Env) *weir.Stream[order]{
		func(env *weir.Env) *weir.Stream[order] {
			return env.From("in", generator.Range(1, func(uint64) order { return order{} })).Map("orders", weir.Self)
		},
		func(env *weir.Env) *weir.Stream[order] {
			return env.From("orders", file.Lines(t.TempDir())).Map("parse", func(string) order { return order{} })
		},
	} {
		m := snapshotOf(t, program(t, func(env *weir.Env) error { was(env).To("print", discard{}); return nil }))
		expect(t, statecheck.Check(m, now, statecheck.Options{AllowNonRestored: true}), "would never read", "")
	}
}
