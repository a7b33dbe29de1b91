package weir_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/weirtest"
)

// reloadable is a table whose records a start without state reads from the beginning.
type reloadable struct{ *weirtest.Feed[rowChange] }

func (reloadable) Reloads() bool { return true }

func reloading(uids string) weirtest.Option {
	return weirtest.Setting("execution.state-recovery.reload", uids)
}

// step is a change with its number among those of its key, because a capture has no order.
type step struct {
	Number int64
	Change rowChange
}

// stepper fails the job unless each change has the row that the last one of its key has left. It is
// slow with deletes, so that a test can interrupt them.
type stepper struct{ row, number *weir.Value[int64] }

func (p stepper) Process(_ *weir.Ctx[uint64], c rowChange, out *weir.Collector[step]) error {
	if row, has := p.row.Get(); has != (c.Old != nil) || has && *c.Old != row {
		return fmt.Errorf("%+v follows the row %d (%t)", c, row, has)
	}
	if p.row.Set(c.Row); c.Kind == weir.Delete {
		if p.row.Clear(); c.Key%8 == 0 {
			work()
		}
	}
	n, _ := p.number.Get()
	p.number.Set(n + 1)
	out.Emit(step{n + 1, c})
	return nil
}

// TestReload: after each load of a random table, a copy and two joins have exactly its rows, although the
// job loses a TaskManager, is rescaled, or is stopped while it deletes the rows that have vanished.
func TestReload(t *testing.T) {
	const keys = 4000
	for seed := range testsize.Seeds(uint64(4)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random, probes, last := rand.New(rand.NewPCG(seed, 1)), weirtest.NewFeed[uint64](t), map[uint64]step{}
			var saved *weirtest.Savepoint
			var direct, indirect []joined
			var steps []step
			var rows reloadable
			start := func(opts ...weirtest.Option) *weirtest.Job {
				if saved != nil {
					opts = append(opts, weirtest.From(saved))
				}
				direct, indirect, steps = nil, nil, nil
				return weirtest.Run(t, func(env *weir.Env) error {
					changes := env.From("rows", rows, weir.Parallelism(1)).Map("same", weir.Self[rowChange], weir.Parallelism(1))
					whole, stream := weir.WithOldRows("old", changes), env.From("keys", probes).KeyBy(weir.Self)
					whole.KeyBy(func(c rowChange) uint64 { return c.Key }).Process("steps", func(s *weir.Setup) stepper {
						return stepper{s.Value[int64]("row"), s.Value[int64]("number")}
					}).To("copy", discard[step]{})
					stream.JoinTable(changes).ApplyLeft("join", joinedOf).To("direct", discard[joined]{})
					stream.JoinTable(whole).ApplyLeft("join-old", joinedOf).To("indirect", discard[joined]{})
					return nil
				}, overtaking(append(opts, weirtest.Capture("copy", &steps), weirtest.Capture("direct", &direct), weirtest.Capture("indirect", &indirect),
					weirtest.Setting("state.backend.type", []string{"hashmap", "pebble"}[seed%2]))...)...)
			}
			stop := func(j *weirtest.Job) {
				saved, _ = j.Stop()
				for _, s := range steps {
					if s.Number > last[s.Change.Key].Number {
						last[s.Change.Key] = s
					}
				}
			}
			for load := range uint64(3) {
				_, table := randomChanges(seed*10+load, keys, keys)
				rows = reloadable{weirtest.NewFeed[rowChange](t)}
				for key, row := range table {
					rows.Send(rowChange{Key: key, Row: row})
				}
				for k := range uint64(keys) {
					probes.Send(k)
				}
				j := start(reloading("rows"))
				var joins [2][]joined
				if j.AwaitCaptured("copy", len(table)+min(int(load), 1)); load > 0 { // the first delete
					switch random.IntN(3) {
					case 0:
						j.KillTaskManager(0)
					case 1:
						j.Rescale(2)
					default:
						stop(j)
						joins = [2][]joined{direct, indirect}
						j = start()
					}
				}
				j.AwaitCaptured("direct", keys-len(joins[0]))
				j.AwaitCaptured("indirect", keys-len(joins[1]))
				stop(j)
				checkJoined(t, append(joins[0], direct...), keys, table)
				checkJoined(t, append(joins[1], indirect...), keys, table)
				copied := map[uint64]int64{}
				for key, s := range last {
					if s.Change.Kind != weir.Delete {
						copied[key] = s.Change.Row
					}
				}
				if !maps.Equal(copied, table) {
					t.Fatalf("after load %d the copy has %d rows, and differs from the table with %d", load, len(copied), len(table))
				}
			}
		})
	}
}

// TestReloadRefused: a reload is refused if a deleted row could remain anywhere.
func TestReloadRefused(t *testing.T) {
	type changes = *weir.Stream[rowChange]
	direct := func(a, _ changes) { a.To("copy", discard[rowChange]{}) }
	kept := func(a, _ changes) { weir.WithOldRows("old", a).To("copy", discard[rowChange]{}) }
	both := func(a, b changes) { kept(a.Union(b), nil) }
	for _, c := range []struct {
		before, after func(a, b changes)
		reload, want  string
	}{
		{kept, kept, "old", `the program has no source "old"`},
		{kept, kept, "plain", `source "plain" does not begin with a load`},
		{direct, direct, "a", `"copy" gets the changes of source "a" without weir.WithOldRows`},
		{direct, kept, "a", `"old" is new, so it does not know which rows "copy" has got`},
		{direct, kept, "", `would lack the rows that source "a" has read`},
		{both, both, "a", `both "a" and "b"`},
		{both, both, "a, b", ""},
	} {
		build := func(f func(a, b changes)) func(*weir.Env) error {
			return func(env *weir.Env) error {
				env.From("plain", weirtest.NewFeed[int](t)).To("rest", discard[int]{})
				a, b := env.From("a", reloadable{weirtest.NewFeed[rowChange](t)}), env.From("b", reloadable{weirtest.NewFeed[rowChange](t)})
				if f(a, b); !strings.Contains(c.reload, "b") {
					b.To("other", discard[rowChange]{})
				}
				return nil
			}
		}
		saved, _ := weirtest.Run(t, build(c.before)).Stop()
		if c.want == "" {
			weirtest.Run(t, build(c.after), weirtest.From(saved), reloading(c.reload)).Stop()
		} else if err := weirtest.Refused(t, build(c.after), weirtest.From(saved), reloading(c.reload)); !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}
