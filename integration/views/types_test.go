package views

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/weirtest"
)

// storage says how a program keeps the first table. None of its types converts to another by itself.
type storage struct {
	Type    string   // of the fields of the stored rows: "number", "text" or "array"; "" keeps them as they are
	Keeper  string   // what stores them besides or instead of an AsTable; see keep
	Up      bool     // the text converts numbers with codec.Up
	Renamed []string // the operators with new uids
}

func (s storage) uid(uid string) string {
	if slices.Contains(s.Renamed, uid) {
		return uid + "-new"
	}
	return uid
}

// stored is a row with another type of fields. The tags make it the result of a group of one row.
type stored[T any] struct {
	A T `aggregate:"max"`
	B T `aggregate:"max"`
}

func text(n int64) string { return strconv.FormatInt(n, 10) }

// number panics at the zero value, which only a discarded row has.
func number(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func (s storage) declare(env *weir.Env, t *testing.T, changes *weir.Stream[change]) *table {
	if s.Up {
		up := func(old stored[int64]) stored[string] { return stored[string]{text(old.A), text(old.B)} }
		env.Use(codec.Struct[stored[string]]("stored", 1, codec.Up(0, up)))
	}
	switch s.Type {
	case "number":
		return keep(env, t, s, changes, weir.Self[int64], weir.Self[int64])
	case "text":
		return keep(env, t, s, changes, text, number)
	}
	return keep(env, t, s, changes, func(n int64) [1]int64 { return [1]int64{n} }, func(a [1]int64) int64 { return a[0] })
}

// keep returns the table of changes, which has passed through operators that store it with the type T.
func keep[T comparable](env *weir.Env, t *testing.T, s storage, changes *weir.Stream[change], to func(int64) T, from func(T) int64) *table {
	type typed = weir.Change[int64, stored[T]]
	back := func(_ int64, r stored[T]) row { return row{from(r.A), from(r.B)} }
	if s.Keeper == "key" {
		keyed := changes.Map("in", func(c change) weir.Change[T, row] {
			return weir.Change[T, row]{Kind: c.Kind, Key: to(c.Key), Row: c.Row}
		})
		return weir.AsTable(s.uid("again"), weir.AsTable(s.uid("kept"), keyed).Changes().Map("out", func(c weir.Change[T, row]) change {
			return change{Kind: c.Kind, Key: from(c.Key), Row: c.Row}
		}))
	}
	in := changes.Map("in", func(c change) typed { return typed{Kind: c.Kind, Key: c.Key, Row: stored[T]{to(c.Row.A), to(c.Row.B)}} })
	switch s.Keeper {
	case "queries":
		return weir.AsTable(s.uid("kept"), in, weir.Queryable).Map("out", back)
	case "old rows":
		return weir.AsTable(s.uid("again"), weir.WithOldRows(s.uid("kept"), in).Map("out", func(c typed) change {
			if c.Old != nil {
				back(c.Key, *c.Old)
			}
			if c.Kind == weir.Delete {
				return change{Kind: c.Kind, Key: c.Key}
			}
			return change{Kind: c.Kind, Key: c.Key, Row: back(c.Key, c.Row)}
		}))
	}
	rows := weir.AsTable(s.uid("kept"), in)
	switch s.Keeper {
	case "filter":
		rows = rows.Filter(s.uid("view"), func(int64, stored[T]) bool { return true }, weir.Queryable)
	case "join":
		rows = rows.Join(s.uid("view"), rows, func(key int64, _ stored[T]) (int64, bool) { return key, true }, func(l, _ stored[T]) stored[T] { return l })
	case "group":
		rows = rows.GroupBy(s.uid("view"), func(key int64, r stored[T]) (int64, stored[T]) { return key, r })
	case "stream":
		env.From("keys", weirtest.NewFeed[int64](t)).KeyBy(weir.Self).JoinTable(in).Apply(s.uid("view"), back).Discard("joined")
	case "in flight":
		slowly := func(key int64, r stored[T]) row {
			query{Slow: true}.work(back(key, r))
			return back(key, r)
		}
		return rows.Map(s.uid("out"), slowly, weir.Queryable)
	}
	return rows.Map("out", back)
}

func (x *run) open(snapshot string) *savepoint.Snapshot {
	s, err := savepoint.Open(x.t.Context(), snapshot)
	check(x.t, err)
	x.t.Cleanup(func() { s.Close() })
	return s
}

// refusal returns what a user sees of a start that must be refused.
func (x *run) refusal(snapshot, reload string) string {
	x.t.Helper()
	refused, ok := errors.AsType[*api.Error](x.submit(snapshot, reload))
	if !ok {
		x.t.Fatal("the start was not refused")
	}
	printed := strings.Join(append([]string{refused.Error()}, refused.Hints...), "\n")
	x.t.Log(printed)
	return printed
}

// followReload starts with the flags of a hint.
func (x *run) followReload(snapshot, printed string, hint advice.Hint) {
	x.t.Helper()
	flags := advicetest.Command(x.t, printed, hint)
	from := api.Restore{Path: snapshot, AllowNonRestored: strings.HasPrefix(flags, "-n ")}
	check(x.t, x.submitFrom(from, advisedReload(flags)))
}

// stop ends the job with a savepoint, or else with its last checkpoint.
func (x *run) stop() string {
	x.await("a checkpoint has completed", func() bool { return x.view().Checkpoints.Completed > 0 })
	folder := x.t.TempDir()
	if _, err := x.cluster.JobManager().API().Stop(x.t.Context(), x.id, api.StopRequest{TargetDirectory: folder}); err != nil {
		return x.cancel()
	}
	x.await("the job has ended", func() bool { return api.Terminal(x.view().State) })
	all, err := savepoint.Folders(x.t.Context(), folder)
	check(x.t, err)
	return all[0].Location
}

// TestChangingTypes: the views equal the batch computation although upgrades change the type of a table's
// rows, and faults and further upgrades interrupt the reloads.
func TestChangingTypes(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+*seeds/2; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { changeTypes(t, seed) })
		})
	}
}

func changeTypes(t *testing.T, seed int) {
	r := rand.New(rand.NewPCG(uint64(seed), 1))
	db := newDatabase(12, oneOf(r, 0, interval/5, interval/5))
	db.commit(r, 40)
	x := newRun(&target{t: t, db: db, whole: seed%2 == 0}, []query{randomQuery(r, nil)}, 0,
		"state.backend.type", oneOf(r, "heap", "pebble"), "execution.checkpointing.aligned-checkpoint-timeout", "0 s")
	x.storage.Type = "number"
	check(t, x.submit("", ""))
	x.awaitFinal()
	for step := range 8 {
		switch fault := r.IntN(6); {
		case step == 0 || fault > 2:
			snapshot := oneOf(r, x.cancel, x.stop)()
			db.commit(r, 12)
			x.storage.Type = oneOf(r, "number", "text", "array")
			x.resume(snapshot, oneOf(r, "", "", "log"))
		case fault == 0:
			t.Log("kill:", x.cluster.KillWorker(r.IntN(2)))
		case fault == 1:
			_, err := x.cluster.JobManager().API().Rescale(t.Context(), x.id, api.RescaleRequest{Parallelism: 1 + r.IntN(3)})
			t.Log("rescale:", err)
		default:
			x.awaitFinal()
		}
		<-time.After(oneOf(r, 0, interval, 2*interval))
	}
	x.awaitFinal()
}

// TestChangedTypeBeyondMemory: the sweep finds the keys of discarded rows in the cold tier.
func TestChangedTypeBeyondMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 30_000
		r := rand.New(rand.NewPCG(1, 0))
		db := newDatabase(keys, 0)
		db.commit(r, 6*keys)
		x := newRun(&target{t: t, db: db, whole: true}, nil, 1<<20, "state.backend.type", "pebble")
		x.storage.Type = "number"
		check(t, x.submit("", ""))
		x.awaitFinal()
		snapshot := x.cancel()
		db.commit(r, keys)
		x.storage.Type = "text"
		check(t, x.submit(snapshot, "log"))
		x.await("state is read from the cold tier", x.readsColdTier)
		x.awaitFinal()
	})
}

// numbers runs a job that stores numbers, and returns its last checkpoint. The source then changes, and
// the next program stores texts.
func numbers(t *testing.T, keeper string, pace time.Duration) (_ *run, snapshot string) {
	r := rand.New(rand.NewPCG(1, 0))
	db := newDatabase(50, pace)
	db.commit(r, 300)
	x := newRun(&target{t: t, db: db, whole: keeper != "in flight"}, nil, 0,
		"execution.checkpointing.aligned-checkpoint-timeout", "0 s", "taskmanager.network.memory.buffer-debloat.target", "0")
	x.storage = storage{Type: "number", Keeper: keeper}
	check(t, x.submit("", ""))
	x.awaitFinal()
	if keeper == "in flight" {
		db.commit(r, 1000)
		x.awaitInFlight()
	} else {
		completed := x.view().Checkpoints.Completed
		x.await("no results wait", func() bool { return x.view().Checkpoints.Completed > completed+1 })
	}
	snapshot = x.cancel()
	db.commit(r, 100)
	x.storage.Type = "text"
	return x, snapshot
}

// TestChangedTypeRefused: if an operator needs its stored values, no reload is advised or accepted, and both
// ways on lead to equal tables.
func TestChangedTypeRefused(t *testing.T) {
	for _, c := range []struct {
		keeper, cause string
		rebuilt       []string
	}{
		{"queries", `"kept" answers queries with its stored rows`, []string{"kept", "target"}},
		{"old rows", `"kept" emits its stored rows as Change.Old`, []string{"kept", "again", "target"}},
		{"filter", `"view" needs its stored values`, []string{"view", "target"}},
		{"join", `"view" needs its stored values`, []string{"view", "target"}},
		{"group", `"view" needs its stored values`, []string{"view", "target"}},
		{"stream", `"view" joins records with its stored rows`, []string{"view"}},
		{"in flight", `convert the records in flight to operator "out"`, []string{"out", "target"}},
		{"key", `"kept" and the views and sinks after it need new uids`, []string{"kept", "again", "target"}},
	} {
		for _, wayOn := range []string{"codec.Up", "new uids"} {
			t.Run(c.keeper+"/"+wayOn, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					x, snapshot := numbers(t, c.keeper, 0)
					var printed string
					for _, reload := range []string{"t0", ""} {
						printed = x.refusal(snapshot, reload)
						problem, _, _ := strings.Cut(printed, "\n")
						if !strings.Contains(problem, c.cause) || advisedReload(problem) != "" || strings.Contains(printed, "codec.Up") == (c.keeper == "key") {
							t.Fatalf("want the cause %s, and no reload", c.cause)
						}
					}
					switch {
					case wayOn == "new uids":
						x.storage.Renamed = c.rebuilt
						x.emptyIf(slices.Contains(c.rebuilt, "target"))
						x.followReload(snapshot, printed, advice.RebuildViews(advice.AddReload(advicetest.Any), c.rebuilt...))
					case c.keeper == "key":
						return
					default:
						x.storage.Up = true
						x.resume(snapshot, "")
					}
					x.awaitFinal()
				})
			})
		}
	}
}

func (g *target) emptyIf(empty bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := 0; empty && i < len(g.rows); i++ {
		clear(g.rows[i])
	}
}

// TestDiscardedRows follows a table through the reload that discards its rows. No program and no tool reads
// them meanwhile, and afterwards they are in nobody's way.
func TestDiscardedRows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, before := numbers(t, "", interval/5)
		report := statecheck.Check(x.open(before).Metadata(), x.plan(), statecheck.Options{Reload: "t0"})
		kept := report.Operators[slices.IndexFunc(report.Operators, func(op statecheck.Operator) bool { return op.UID == "kept" })]
		rows := kept.States[slices.IndexFunc(kept.States, func(s statecheck.State) bool { return s.Name == "rows" })]
		if rows.Verdict != statecheck.Migrated || !strings.Contains(rows.Detail, "the reload replaces") || len(report.Lost()) > 0 {
			t.Errorf("got %+v, and the losses %q", rows, report.Lost())
		}
		advicetest.Command(t, x.refusal(before, "t1"), advice.AddReload("t0", "t1"))
		x.followReload(before, x.refusal(before, ""), advice.AddReload("t0"))

		during := x.cancel()
		if _, err := x.storedRows(during); err == nil || errors.Is(err, savepoint.ErrDamaged) {
			t.Errorf("read the rows during the reload: %v", err)
		}
		x.storage.Keeper = "queries"
		for _, reload := range []string{"", "t0"} {
			if printed := x.refusal(during, reload); !strings.Contains(printed, "finish the reload first") {
				t.Errorf("got %s", printed)
			}
		}
		x.storage.Keeper = ""
		check(t, x.submit(during, ""))
		x.awaitFinal()

		after := x.stop()
		states, _ := x.db.history()
		if got, err := x.storedRows(after); err != nil || !maps.Equal(got, states[len(states)-1][0]) {
			t.Errorf("after the reload the state has %v, %v", got, err)
		}
		x.storage.Keeper = "queries"
		check(t, x.submit(after, "t0"))
		check(t, x.submit(x.cancel(), "")) // this reload discards nothing
		x.awaitFinal()
	})
}

func (x *run) storedRows(snapshot string) (map[int64]row, error) {
	op, err := x.open(snapshot).Operator("kept")
	check(x.t, err)
	rows := map[int64]row{}
	return rows, op.Values(x.t.Context(), "rows", func(key int64, r stored[string]) error {
		rows[key] = row{number(r.A), number(r.B)}
		return nil
	})
}

// TestOneWarningForFunctions: one warning names all views, and its reload recomputes them all.
func TestOneWarningForFunctions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := newDatabase(20, 0)
		db.commit(rand.New(rand.NewPCG(1, 0)), 200)
		x := start(&target{t: t, db: db, whole: true}, []query{{Kind: "map", Left: 2, N: 2}, {Kind: "join", Left: 0, Right: 1, N: 2}}, 0)
		x.awaitFinal()
		snapshot := x.cancel()
		x.queries = []query{{Kind: "map", Left: 2, N: 3}, {Kind: "join", Left: 0, Right: 1, N: 3}}
		m := x.open(snapshot).Metadata()
		for reload, want := range map[string]string{"": `"v3" or "v4"`, "t2": `"v4"`, "t0,t1": `"v3"`, "log": ""} {
			warning := statecheck.ViewWarning(m, x.plan(), reload)
			if named := regexp.MustCompile(`".*"`).FindString(warning.Text); named != want {
				t.Errorf("with the reload %q: got %q, want a warning for %s", reload, warning, want)
			}
		}
		x.followReload(snapshot, statecheck.ViewWarning(m, x.plan(), "").String(), advice.AddReload("t0", "t1", "t2"))
		x.awaitFinal()
	})
}
