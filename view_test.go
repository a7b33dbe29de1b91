package weir_test

import (
	"context"
	"maps"
	"math"
	"math/big"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/weirtest"
)

// integration/views has the random graphs of views.

type rowTable = weir.Table[uint64, int64]

type summed struct {
	Sum int64 `aggregate:"sum"`
}

func sumAll(t *rowTable, uid string) *rowTable {
	groups := t.GroupBy(uid, func(_ uint64, v int64) (uint64, summed) { return 0, summed{v} })
	return groups.Map(uid+"-sum", func(_ uint64, s summed) int64 { return s.Sum })
}

func joinByRow(left, right *rowTable, uid string) *rowTable {
	return left.Join(uid, right, func(_ uint64, v int64) (uint64, bool) { return uint64(v), true }, func(l, r int64) int64 { return l + r })
}

func joinOnRow(left, right *rowTable, uid string) *weir.Table[weir.Pair[uint64, uint64], int64] {
	on := func(_ uint64, v int64) (uint64, bool) { return uint64(v), true }
	return weir.JoinOn(uid, left, right, on, on, func(l, r int64) int64 { return l + r })
}

func anyRow(uint64, int64) bool { return true }

type allAggregates struct {
	Rows    int           `aggregate:"count"`
	Took    time.Duration `aggregate:"sum"`
	Tips    *int64        `aggregate:"sum"`
	Weight  float64       `aggregate:"sum"`
	Least   float64       `aggregate:"min"`
	Name    string        `aggregate:"min"`
	Last    time.Time     `aggregate:"max"`
	Largest *int64        `aggregate:"max"`
}

func randomContribution(r *rand.Rand) allAggregates {
	a := allAggregates{
		Took: time.Duration(r.IntN(100) - 50), Weight: math.Ldexp(float64(r.IntN(7)-3), 53*r.IntN(3)+r.IntN(2)),
		Least: r.NormFloat64(), Name: strings.Repeat("a", r.IntN(300)), Last: time.Unix(r.Int64N(99)-50, r.Int64N(3)).UTC(),
	}
	if r.IntN(20) == 0 {
		a.Tips, a.Largest = new(r.Int64N(5)), new(-r.Int64N(5))
	}
	return a
}

func aggregateAll(rows []allAggregates) allAggregates {
	a := allAggregates{Rows: len(rows), Least: rows[0].Least, Name: rows[0].Name, Last: rows[0].Last}
	weight := new(big.Float).SetPrec(200)
	for _, t := range rows {
		a.Took += t.Took
		weight.Add(weight, big.NewFloat(t.Weight))
		a.Least, a.Name = min(a.Least, t.Least), min(a.Name, t.Name)
		if t.Last.After(a.Last) {
			a.Last = t.Last
		}
		if a.Tips == nil {
			a.Tips, a.Largest = t.Tips, t.Largest
		} else if t.Tips != nil {
			a.Tips, a.Largest = new(*a.Tips+*t.Tips), new(max(*a.Largest, *t.Largest))
		}
	}
	a.Weight, _ = weight.Float64()
	return a
}

// grouped returns the changes of a group that has all rows.
func grouped(t *testing.T, changes []weir.Change[int, allAggregates]) (results []weir.Change[int, allAggregates]) {
	weirtest.Run(t, func(env *weir.Env) error {
		rows := weir.AsTable("rows", env.FromSlice("changes", changes))
		rows.GroupBy("all", func(_ int, a allAggregates) (int, allAggregates) { return 0, a }).Changes().Discard("results")
		return nil
	}, weirtest.Setting("parallelism.default", "1"), weirtest.Capture("results", &results)).Wait()
	if len(results) != len(changes) {
		t.Fatalf("got %d results of %d changes", len(results), len(changes))
	}
	return results
}

// TestAggregates: after each change, a group has the aggregates of its present rows.
func TestAggregates(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var changes []weir.Change[int, allAggregates]
	var want []allAggregates
	rows := map[int]allAggregates{-1: randomContribution(r)}
	note := func(c weir.Change[int, allAggregates]) {
		changes = append(changes, c)
		want = append(want, aggregateAll(slices.Collect(maps.Values(rows))))
	}
	note(weir.Change[int, allAggregates]{Key: -1, Row: rows[-1]})
	for round := range 300 {
		keys := 5
		if round%100 == 0 {
			keys = 500
		}
		for _, key := range slices.Concat(r.Perm(keys), r.Perm(keys)) {
			rows[key] = randomContribution(r)
			note(weir.Change[int, allAggregates]{Key: key, Row: rows[key]})
		}
		for _, key := range r.Perm(keys) {
			delete(rows, key)
			note(weir.Change[int, allAggregates]{Kind: weir.Delete, Key: key})
		}
	}
	for i, got := range grouped(t, changes) {
		if !reflect.DeepEqual(got.Row, want[i]) {
			t.Fatalf("after change %d: got %+v, want %+v", i, got.Row, want[i])
		}
	}
}

// TestSumOfInfinities: a value that is not finite counts only while its row exists.
func TestSumOfInfinities(t *testing.T) {
	var changes []weir.Change[int, allAggregates]
	for i, f := range []float64{0.5, math.Inf(1), math.Inf(-1), 1, math.NaN(), 1, 2} {
		changes = append(changes, weir.Change[int, allAggregates]{Key: i % 2, Row: allAggregates{Weight: f}})
	}
	var got []float64
	for _, c := range grouped(t, changes) {
		got = append(got, c.Row.Weight)
	}
	if want := []float64{0.5, math.Inf(1), math.NaN(), math.Inf(-1), math.NaN(), math.NaN(), 3}; slices.Compare(got, want) != 0 {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestViewFails: a job fails where its views would be wrong.
func TestViewFails(t *testing.T) {
	for want, mode := range map[string]string{"the sum Sum exceeds its type": "EXACTLY_ONCE", "mode to EXACTLY_ONCE": "AT_LEAST_ONCE"} {
		cause := weirtest.Run(t, func(env *weir.Env) error {
			changes := env.FromSlice("changes", []rowChange{{Key: 1, Row: math.MaxInt64}, {Key: 2, Row: 1}})
			sumAll(weir.AsTable("rows", changes), "all").Changes().Discard("results")
			return nil
		}, weirtest.Setting("execution.checkpointing.mode", mode)).WaitFailed()
		if !strings.Contains(cause, want) {
			t.Errorf("got %s, want %q", cause, want)
		}
	}
}

// TestJoinTableWithView: the stream waits until the view has all rows.
func TestJoinTableWithView(t *testing.T) {
	var got []joined
	j := weirtest.Run(t, func(env *weir.Env) error {
		rows := weir.AsTable("rows", env.From("changes", weirtest.NewFeed(t, rowChange{Key: 1, Row: 2}, rowChange{Key: 2, Row: 1})))
		view := sumAll(joinByRow(rows, rows, "pairs"), "all")
		env.FromSlice("keys", []uint64{0}).KeyBy(weir.Self).JoinTable(view.Changes()).ApplyLeft("join", joinedOf).Discard("joined")
		return nil
	}, weirtest.Capture("joined", &got))
	j.AwaitCaptured("joined", 1)
	j.Cancel()
	if !slices.Equal(got, []joined{{0, 6}}) {
		t.Errorf("got %v, want the sum 6", got)
	}
}

// TestRowsWithoutFields: each operator takes and returns struct{}. The view has the keys that some row refers to.
func TestRowsWithoutFields(t *testing.T) {
	type none = struct{}
	var got []weir.Change[uint64, none]
	weirtest.Run(t, func(env *weir.Env) error {
		rows := weir.AsTable("rows", env.FromSlice("changes", []rowChange{{Key: 1, Row: 2}, {Key: 2, Row: 2}, {Key: 3, Row: 9}}))
		keys := rows.Map("keys", func(uint64, int64) none { return none{} }, weir.Queryable)
		distinct := rows.GroupBy("distinct", func(_ uint64, v int64) (uint64, none) { return uint64(v), none{} })
		distinct.Join("known", keys, func(k uint64, _ none) (uint64, bool) { return k, true }, func(none, none) none { return none{} }).Changes().Discard("end")
		return nil
	}, weirtest.Capture("end", &got)).Wait()
	if len(got) == 0 || slices.ContainsFunc(got, func(c weir.Change[uint64, none]) bool { return c.Key != 2 || c.Kind == weir.Delete }) {
		t.Errorf("got %v, want the key 2", got)
	}
}

// TestViewsRefused: planning says what a view or a sink of whole transactions can't do.
func TestViewsRefused(t *testing.T) {
	type untagged struct{ Sum int64 }
	whole := wal.Sink(func(*weir.Setup) (wal.Target[rowChange], error) { return nil, nil }, wal.WholeTransactions())
	for want, build := range map[string]func(a, b *rowTable){
		"needs a uid":             func(a, _ *rowTable) { a.Filter("", anyRow) },
		"function is nil":         func(a, _ *rowTable) { a.Filter("f", nil) },
		"is nil or comes from":    func(a, _ *rowTable) { joinByRow(a, nil, "j") },
		"comes from another call": func(a, _ *rowTable) { joinOnRow(a, nil, "j") },
		`uid "b" is used twice`:   func(a, b *rowTable) { joinOnRow(a, b, "b") },
		`uid "a" is used twice`:   func(a, b *rowTable) { joinByRow(a, b, "a") },
		"TTL, which does nothing": func(a, _ *rowTable) { a.Filter("f", anyRow, weir.TTL(time.Hour)) },
		"needs a tag": func(a, _ *rowTable) {
			a.GroupBy("g", func(k uint64, v int64) (uint64, untagged) { return k, untagged{v} })
		},
		"does not report its commits": func(a, _ *rowTable) { a.Changes().To("copy", whole) },
		"it has one subtask":          func(a, _ *rowTable) { a.Changes().To("copy", whole, weir.Parallelism(2)) },
		"records of both":             func(a, b *rowTable) { joinByRow(a, b, "j").Changes().To("copy", whole) },
		`"ask" before it could delay results`: func(a, _ *rowTable) {
			ask := func(_ context.Context, c rowChange) (rowChange, error) { return c, nil }
			a.Changes().AsyncMap("ask", ask, weir.Ordered).To("copy", whole)
		},
	} {
		_, _, err := weir.ProgramFor(nil, func(string) string { return "" }, func(env *weir.Env) error {
			table := func(uid string) *rowTable {
				return weir.AsTable(uid, env.From(uid+"-log", weirtest.NewFeed[rowChange](t)))
			}
			build(table("a"), table("b"))
			return nil
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// TestViewUpgrades: a changed view is refused with the reload that mends it, or because none does.
func TestViewUpgrades(t *testing.T) {
	type view = func(a, b *rowTable) *rowTable
	program := func(v view) func(*weir.Env) error {
		return func(env *weir.Env) error {
			table := func(uid string) *rowTable {
				return weir.AsTable(uid+"-rows", env.From(uid, reloadable{weirtest.NewFeed(t, rowChange{Key: 1, Row: 1})}))
			}
			v(table("a"), table("b")).Changes().Discard("copy")
			return nil
		}
	}
	capture := weirtest.Capture("copy", new([]rowChange))
	filtered := func(opts ...weir.Option) view {
		return func(a, b *rowTable) *rowTable { return sumAll(joinByRow(a.Filter("f", anyRow, opts...), b, "j"), "g") }
	}
	renamed := func(a, b *rowTable) *rowTable { return sumAll(joinByRow(a.Filter("f", anyRow), b, "other"), "g") }
	first := weirtest.Run(t, program(filtered()), capture)
	first.AwaitCaptured("copy", 1)
	saved, _ := first.Stop()
	from := []weirtest.Option{weirtest.From(saved), weirtest.AllowNonRestored(), capture}

	weirtest.Run(t, program(filtered(weir.Parallelism(1))), from...).Cancel()
	weirtest.Run(t, program(renamed), append(from, weirtest.MapUID("j", "other"))...).Cancel()
	queryable, _ := weirtest.Run(t, program(filtered(weir.Queryable)), append(from, reloading("a"))...).Stop()
	weirtest.Run(t, program(filtered(weir.Parallelism(1))), append(from, weirtest.From(queryable))...).Cancel()
	for _, stage := range []string{"g", "g#route", "j#match"} {
		part := saved.At(filepath.Join(t.TempDir(), "part"))
		if _, err := savepoint.Transform(t.Context(), saved.Path, part.Path, savepoint.DropOperator(stage)); err != nil {
			t.Fatal(err)
		}
		err := weirtest.Refused(t, program(filtered()), append(from, weirtest.From(part), reloading("a,b"))...)
		if !strings.Contains(err.Error(), "only one of its stages") {
			t.Errorf("without %s: %v", stage, err)
		}
	}
	for _, c := range []struct {
		name, reload string
		view         view
	}{
		{"queryable", "a", filtered(weir.Queryable)},
		{"without the filter", "a", func(a, b *rowTable) *rowTable { return sumAll(joinByRow(a, b, "j"), "g") }},
		{"filter of the right table", "b", func(a, b *rowTable) *rowTable { return filtered()(a, b.Filter("new", anyRow)) }},
		{"filter before the sink", "a,b", func(a, b *rowTable) *rowTable { return filtered()(a, b).Filter("new", anyRow) }},
		{"another view", "b", func(a, b *rowTable) *rowTable {
			sumAll(b, "new").Changes().Discard("new-copy")
			return filtered()(a, b)
		}},
		{"exchanged tables", "", func(a, b *rowTable) *rowTable { return filtered()(b, a) }},
		{"another join", "", renamed},
		{"grouping before the sink", "", func(a, b *rowTable) *rowTable { return sumAll(filtered()(a, b), "new") }},
	} {
		if c.reload == "" {
			if err := weirtest.Refused(t, program(c.view), append(from, reloading("a,b"))...); !strings.Contains(err.Error(), "needs a new uid") {
				t.Errorf("%s: got %v, want a new uid", c.name, err)
			}
			continue
		}
		if err := weirtest.Refused(t, program(c.view), from...); advisedReload(err) != c.reload {
			t.Errorf("%s: got %v, want a reload of %s", c.name, err, c.reload)
		}
		weirtest.Run(t, program(c.view), append(from, reloading(c.reload))...).Cancel()
	}
}

// TestTableContinuesOldRows: AsTable takes the state of WithOldRows, and a view between it and the sink needs a reload.
func TestTableContinuesOldRows(t *testing.T) {
	type changes = *weir.Stream[rowChange]
	program := func(f func(changes) changes) func(*weir.Env) error {
		return func(env *weir.Env) error {
			f(env.From("log", reloadable{weirtest.NewFeed[rowChange](t)})).Discard("copy")
			return nil
		}
	}
	capture := weirtest.Capture("copy", new([]rowChange))
	saved, _ := weirtest.Run(t, program(func(s changes) changes { return weir.WithOldRows("rows", s) }), capture).Stop()
	weirtest.Run(t, program(func(s changes) changes { return weir.AsTable("rows", s).Changes() }), capture, weirtest.From(saved)).Cancel()
	filtered := program(func(s changes) changes { return weir.AsTable("rows", s).Filter("f", anyRow).Changes() })
	if err := weirtest.Refused(t, filtered, capture, weirtest.From(saved)); advisedReload(err) != "log" {
		t.Errorf("got %v, want a reload", err)
	}
}

// TestPassingRowsWarn: only a join can write a row that a restart does not write again.
func TestPassingRowsWarn(t *testing.T) {
	plan, _, err := weir.ProgramFor(nil, func(string) string { return "" }, func(env *weir.Env) error {
		rows := weir.AsTable("rows", env.From("log", weirtest.NewFeed[rowChange](t)))
		rows.Changes().To("copy", discard[rowChange]{})
		joinByRow(rows, rows, "j").Changes().To("joined", discard[rowChange]{})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if all := weir.Warnings(plan); len(all) != 1 || !strings.HasPrefix(all[0], `sink "joined" does not commit`) {
		t.Errorf("got the warnings %q", all)
	}
}

// TestParallelFilesWarn follows the warning for a table of files.
func TestParallelFilesWarn(t *testing.T) {
	for _, opts := range [][]weir.Option{nil, {weir.Parallelism(1)}} {
		plan, _, err := weir.ProgramFor(nil, func(string) string { return "" }, func(env *weir.Env) error {
			changes := env.From("files", file.Lines("in"), opts...).Map("changes", func(string) rowChange { return rowChange{} }, opts...)
			weir.AsTable("rows", changes).Changes().Discard("end")
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		if all := strings.Join(weir.Warnings(plan), "\n"); strings.Contains(all, "if keys repeat") != (opts == nil) {
			t.Errorf("with %d options: got the warnings %q", len(opts), all)
		}
	}
}
