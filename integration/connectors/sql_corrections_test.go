//go:build servers

package connectors

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// bill has a column for each way in which a table can refuse a value.
type bill struct {
	Due    time.Time
	Note   *string
	State  string
	Amount string
	Pad    string
	Words  string
}

// randomBill returns a row, which the table refuses if bad is set.
func randomBill(r *rand.Rand, bad bool) bill {
	b := bill{year(1 + r.IntN(30000)), new("ok"), "open", fmt.Sprint(r.IntN(99)), strings.Repeat("x", r.IntN(2)*9000), "a & b"}
	if bad {
		[]func(){
			func() { b.Due = year(6_000_000) },
			func() { b.Note = new("too long") },
			func() { b.Note = new("\x00") },
			func() { b.Note = nil },
			func() { b.State = "lost" },
			func() { b.Amount = "-1" },
			func() { b.Amount = "1000" },
			func() { b.Words = "a &" }, // a syntax error, by its SQLSTATE
		}[r.IntN(8)]()
	}
	return b
}

// testWholeCorrections commits transactions with refused values and their corrections, between restarts and
// checkpoints that do not complete. The table must have the last completed state without a refused row.
func (s *server) testWholeCorrections(t *testing.T) {
	for seed := range uint64(2) {
		w := s.newWhole(t, "CREATE TYPE w.state AS ENUM ('open')", `CREATE TABLE w.a (k INT PRIMARY KEY, due DATE, note VARCHAR(2) NOT NULL,
			state w.state, amount NUMERIC(2) CHECK (amount >= 0), pad TEXT, words TSQUERY)`)
		a := sqltable.Into[int, bill]("w.a", "k")
		now := time.Now()
		w.adjust = func(rt *operator.Runtime) { rt.Now = func() time.Time { return now } } // no try is slow
		w.ok(w.start("job", nil, a))
		r := rand.New(rand.NewPCG(seed, 0))
		source, refused := map[int]string{}, map[int]bool{}
		// change changes a row of the source.
		change := func(key int, bad bool) sqltable.Row {
			c := stream.Change[int, bill]{Kind: stream.Update, Key: key, Row: randomBill(r, bad)}
			source[key] = fmt.Sprintf("(%d,%d,%s)", key, c.Row.Due.Year(), c.Row.Amount)
			if refused[key] = bad; !bad && r.IntN(3) == 0 {
				c.Kind = stream.Delete
				delete(source, key)
			}
			return a.Write(c)
		}
		var want string
		var failures, waits int
		for step := range 30 {
			w.barrier(false, change(r.IntN(3), r.IntN(2) == 0))
			rows := []sqltable.Row{change(r.IntN(3), r.IntN(4) == 0)}
			if step == 29 {
				rows = append(rows, change(0, false), change(1, false), change(2, false))
			}
			last := w.barrier(true, rows...)
			valid := !slices.Contains(slices.Collect(maps.Values(refused)), true)
			if valid {
				want = strings.Join(slices.Sorted(maps.Values(source)), " ")
			}
			if step < 29 && r.IntN(4) == 0 && (valid || w.monitor.err == nil) {
				if !valid && r.IntN(2) == 0 {
					continue // the next checkpoint has two batches
				}
				w.ok(w.start("job", last, a)) // the process has died before the commit
			} else if err := w.commit(w.checkpoint); err != nil {
				failures++
				sqlErrorHas(t, err, "correct the row at the source", "weir start")
				w.ok(w.start("job", last, a))
			}
			if w.barrier(true); w.monitor.err != nil {
				waits++
			}
			w.ok(w.commit(w.checkpoint))
			if !valid && len(w.monitor.warnings) != 1 {
				t.Errorf("seed %d, step %d: want one warning: %q", seed, step, w.monitor.warnings)
			}
			if valid {
				w.ok(w.start("job", w.barrier(true), a))
			}
			w.has("(SELECT k, extract(year FROM due), amount FROM w.a)", want)
		}
		if failures == 0 || waits == 0 {
			t.Errorf("seed %d has %d failures and %d waits", seed, failures, waits)
		}
	}
}

// testWholePostponed takes a refused batch through a stop, pauses, a restart, a drain, and a change of the table.
func (s *server) testWholePostponed(t *testing.T) {
	w := s.newWhole(t, "CREATE TABLE w.a (k INT PRIMARY KEY, v INT CONSTRAINT positive CHECK (v > 0))")
	a := cells("a")
	w.ok(w.start("1", nil, a))
	from := w.barrier(true, a.Write(upserted(1, 1)), a.Write(upserted(2, -2)))
	sqlErrorHas(t, w.commit(w.checkpoint), "positive")

	last := func(rt *operator.Runtime) {
		rt.Context = connector.WithNotes(rt.Context)
		connector.NoteLastCommit(rt)
	}
	w.adjust = last // nothing would write the batch later
	sqlErrorHas(t, w.start("1", from, a), "positive")
	w.adjust = func(rt *operator.Runtime) { rt.Stopping = true }
	w.ok(w.start("2", from, a))
	stopped := w.barrier(true, a.Write(upserted(3, 3)))
	last(w.setup.Runtime())
	w.mustCommit(w.checkpoint)
	sqlErrorHas(t, w.start("3", stopped, sqltable.Into[int, struct{ V string }]("w.a", "k")), "can't be read")
	w.adjust = func(*operator.Runtime) {}
	w.ok(w.start("3", stopped, a))
	from = w.barrier(true)
	sqlErrorHas(t, w.commit(w.checkpoint), "positive")

	// Each reading of the clock takes a tenth of a second, so the tries are quick, but add up.
	now := time.Now()
	w.adjust = func(rt *operator.Runtime) {
		rt.Now = func() time.Time { now = now.Add(time.Second / 10); return now }
	}
	s.exec(t, "CREATE SEQUENCE w.tries", "ALTER TABLE w.a ADD CONSTRAINT counted CHECK (k > 1 OR nextval('w.tries') > 0)")
	tries := func() []string { return s.read(t, "SELECT last_value FROM w.tries") }
	pause := func() {
		for range 15 {
			w.ok(w.apply())
		}
		before := tries()
		w.ok(w.apply())
		if after := tries(); !slices.Equal(after, before) {
			t.Errorf("the sink does not pause: the count of its tries goes from %v to %v", before, after)
		}
	}
	w.ok(w.start("4", from, a))
	pause()
	w.ok(w.start("4", w.barrier(true), a))
	pause()
	sqlErrorHas(t, w.writer.(operator.Ender).EndOfInput(), "can't be drained", "positive", "weir start")

	s.exec(t, "ALTER TABLE w.a DROP CONSTRAINT positive")
	w.ok(w.apply())
	w.has("w.a", "")
	sqlErrorHas(t, w.monitor.err, "positive")
	now = now.Add(time.Minute)
	w.ok(w.apply())
	w.has("w.a", "(1,1) (2,-2) (3,3)")
	w.ok(w.apply())
	w.ok(w.monitor.err)
	w.ok(w.writer.(operator.Ender).EndOfInput())
}

// testSupersededChanges checks that only the last change of a key must fit the table.
func (s *server) testSupersededChanges(t *testing.T) {
	const columns = "k INT PRIMARY KEY, v INT CHECK (v > 0)"
	s.create(t, "superseded", columns)
	err := applyChanges(t, s, "superseded", upserted(1, -1), upserted(2, -2), upserted(3, 3), deleted(2), upserted(1, 1))
	if got := s.read(t, "SELECT v FROM superseded"); err != nil || !slices.Equal(got, []string{"1", "3"}) {
		t.Errorf("the table has %q: %v", got, err)
	}
	s.create(t, "uncorrected", columns)
	err = applyChanges(t, s, "uncorrected", upserted(1, -1), upserted(2, -2), upserted(3, -3), deleted(1))
	sqlErrorHas(t, err, "row 2 of 4 (k = 2)", "correct the row at the source")
	if s.Name != "postgres" {
		return
	}
	s.exec(t, "CREATE TYPE label AS ENUM ('a')")
	s.create(t, "labelled", "k label PRIMARY KEY, v INT")
	err = applyChanges(t, s, "labelled", upserted("b", 1), deleted("b"), upserted("a", 2))
	if got := s.read(t, "SELECT v FROM labelled"); err != nil || !slices.Equal(got, []string{"2"}) {
		t.Errorf("after the correction of a key the table has %q: %v", got, err)
	}
	s.create(t, "kept", columns)
	s.exec(t, "CREATE FUNCTION divide() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM 1 / 0; END'",
		"CREATE TRIGGER divide BEFORE DELETE ON kept FOR EACH ROW EXECUTE FUNCTION divide()")
	sqlErrorHas(t, applyChanges(t, s, "kept", upserted(1, 1), deleted(1)), "the delete of row 2", "division by zero")
}

// testWholeFailedLoad changes the type of a field while the sink has a part of the first load, as for a source
// that has met an infinity. Once the table has rows, the waiting changes may be deletes, and must be kept.
func (s *server) testWholeFailedLoad(t *testing.T) {
	type text struct{ V string }
	w := s.newWhole(t, "CREATE TABLE w.a (k INT PRIMARY KEY, v NUMERIC)")
	numbers, texts := cells("a"), sqltable.Into[int, text]("w.a", "k")
	w.ok(w.start("1", nil, numbers))
	from := w.barrier(false, numbers.Write(upserted(1, 1)))
	sqlErrorHas(t, w.start("2", from, texts), "can't be read", "a reload of all tables")
	w.adjust = func(rt *operator.Runtime) { rt.Reload = []string{"a"} }
	w.ok(w.start("2", from, texts))
	w.ok(w.apply(texts.Write(stream.Change[int, text]{Key: 2, Row: text{"Infinity"}})))
	w.has("w.a", "(2,Infinity)")
	from = w.barrier(false, texts.Write(stream.Change[int, text]{Kind: stream.Delete, Key: 2}))
	sqlErrorHas(t, w.start("3", from, numbers), "can't be read")
}
