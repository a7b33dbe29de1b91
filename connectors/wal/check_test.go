package wal_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// ownedFiles is an operator.OwnedStore that deletes nothing.
type ownedFiles struct{ files sync.Map }

func (o *ownedFiles) Put(_ context.Context, name string, b []byte) error {
	o.files.Store(name, b)
	return nil
}

func (o *ownedFiles) Get(_ context.Context, f *metapb.OwnedFile) ([]byte, error) {
	if b, ok := o.files.Load(f.Name); ok {
		return b.([]byte), nil
	}
	return nil, operator.ErrNotOwned
}

func (o *ownedFiles) Delete(context.Context, ...string) error        { return nil }
func (o *ownedFiles) List(context.Context, string) ([]string, error) { return nil, nil }

// TestSecondSite checks targets against a snapshot with a written and a waiting batch, and starts a
// drill from it.
func TestSecondSite(t *testing.T) {
	type writer interface {
		operator.Writer[result]
		operator.Opener
		operator.Preparer
		operator.Committer
		connector.TargetChecker
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	snapshot := new(metapb.SubtaskSnapshot)
	verifies := true
	restore := func(to *table, files *ownedFiles, rt *operator.Runtime) (writer, *operator.Setup) {
		plan := operator.PlanSetup("table", operator.KeyInfo{})
		_, err := wal.Sink(to.open).NewWriter(plan)
		must(err)
		rt.Context = t.Context()
		rt.Parallelism = 1
		setup := operator.NewSetup(operator.SetupOptions{
			UID: "table", Runtime: rt, Declared: plan.Declared(), States: snapshot.OperatorStates, Owned: snapshot.Owned, OwnedStore: files,
		})
		w, err := wal.Sink(func(s *operator.Setup) (wal.Target[result], error) {
			target, err := to.open(s)
			if !verifies {
				target = struct{ wal.Target[result] }{target}
			}
			return target, err
		}, wal.FileSize(1)).NewWriter(setup)
		must(err)
		return w.(writer), setup
	}
	prepare := func(w writer, text string, id stream.CheckpointID) {
		must(w.Write(result{Text: text}))
		must(w.Prepare(id))
	}
	check := func(name string, to *table, files *ownedFiles, want string) {
		w, _ := restore(to, files, &operator.Runtime{JobID: "check", OnCopy: true})
		rows := len(to.rows)
		got, err := w.CheckTarget()
		if got != want || err != nil || len(to.rows) != rows {
			t.Errorf("%s: lacks %q, want %q; error %v, rows %q", name, got, want, err, to.rows)
		}
	}
	production := newTable()
	files := new(ownedFiles)
	w, setup := restore(production, files, &operator.Runtime{JobID: "a"})
	must(w.Open())
	prepare(w, "written", 1)
	must(w.Commit(1))
	prepare(w, "waiting", 2)
	setup.Snapshot(snapshot)

	check("level", production, files, "")
	check("behind", newTable(), files, "at least the results of subtask 0 for checkpoint 1")
	check("level, without files", production, new(ownedFiles), "at least the results of subtask 0 for checkpoint 2")
	must(w.Commit(2))
	check("ahead, without files", production, new(ownedFiles), "")

	drill := newTable()
	w, _ = restore(drill, new(ownedFiles), &operator.Runtime{JobID: "b", OnCopy: true, Drill: true})
	must(w.Open())
	must(w.Commit(2))
	prepare(w, "drill", 3)
	must(w.Commit(3))
	if !slices.Equal(drill.rows, []string{"drill"}) {
		t.Errorf("the drill has written %q", drill.rows)
	}

	for _, c := range []struct{ verifies, onCopy, drill, warns bool }{
		{onCopy: true, warns: true}, {onCopy: true, verifies: true}, {onCopy: true, drill: true}, {},
	} {
		var got warnings
		verifies = c.verifies
		w, _ = restore(production, files, &operator.Runtime{JobID: "c", OnCopy: c.onCopy, Drill: c.drill, Monitor: &got})
		must(w.Open())
		if c.warns != (len(got) == 1 && strings.Contains(got[0], "no wal.Verifier")) {
			t.Errorf("%+v: the warnings are %q", c, got)
		}
	}
}

// warnings is an operator.Monitor.
type warnings []string

func (w *warnings) Warn(_, text string)        { *w = append(*w, text) }
func (*warnings) Waiting(_, _ string, _ error) {}
