package weir

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// This file has the state of AsTable, JoinTable and WithOldRows, and their part in loading a table again (job.Reload).

// The names of the states. NB: persisted.
const (
	rowsState   = job.RowsState
	marksState  = "marks"
	reloadState = job.ReloadState
)

// reload is the progress of a subtask's latest reload. NB: restore.HasDiscardedRows reads Swept.
type reload struct {
	Number uint64 // from 1; 0: the table was never loaded again
	Swept  bool   // the rows of earlier loads are deleted
}

// keptRows is a table in keyed state.
type keptRows[K comparable, V any] struct {
	rows *Value[V]
	// marks has the number of the reload during or after which a row was last written. It is kept up to date
	// after the sweep, because a restore repeats the sweep in all subtasks if one has not finished it.
	marks   *Value[uint64]
	reloads *OperatorList[reload]
	reload  reload

	walk    walk
	pending []table.Key // of the bundle that is being swept
}

// declareRows declares the state with the rows of a table or view.
func declareRows[V any](s *Setup, o options) *Value[V] {
	return s.Value[V](rowsState, append(slices.Clip(o.state), operator.OfRecords)...)
}

func keepRows[K comparable, V any](s *Setup, o options) *keptRows[K, V] {
	return &keptRows[K, V]{rows: declareRows[V](s, o), marks: s.Value[uint64](marksState), reloads: s.UnionList[reload](reloadState)}
}

func (t *keptRows[K, V]) put(row V) {
	if t.rows.Set(row); t.reload.Number > 0 {
		t.marks.Set(t.reload.Number)
	}
}

func (t *keptRows[K, V]) remove() {
	if t.rows.Clear(); t.reload.Number > 0 {
		t.marks.Clear()
	}
}

// restore is task.Table.Restore.
func (t *keptRows[K, V]) restore(reloads bool) (stale bool) {
	t.reload.Swept = true
	for _, r := range t.reloads.Get() {
		t.reload = reload{r.Number, t.reload.Swept && r.Swept}
	}
	if reloads {
		t.reload = reload{Number: t.reload.Number + 1}
	}
	if t.reload.Number > 0 {
		t.reloads.Set([]reload{t.reload})
	}
	return !t.reload.Swept
}

// sweep is task.Table.Sweep. It calls swept before it deletes a row. Other records are processed between
// two calls, so a row is judged only when its turn has come.
func (t *keptRows[K, V]) sweep(cursor *operator.KeyCursor[K], rt *operator.Runtime, swept func(K)) (done bool, err error) {
	if len(t.pending) == 0 {
		if t.walk.bundle == t.rows.Bundles() {
			t.reload.Swept, t.pending = true, nil
			t.reloads.Set([]reload{t.reload})
			return true, nil
		}
		_, err := everyKey(&t.walk, t.rows, func(k table.Key, _ V) error {
			k.Enc = bytes.Clone(k.Enc)
			t.pending = append(t.pending, k)
			return nil
		})
		return false, err
	}
	for n := 0; n < stream.MaxBatch && len(t.pending) > 0 && !rt.Attention.Load(); n++ {
		k := t.pending[len(t.pending)-1]
		t.pending = t.pending[:len(t.pending)-1]
		if err := cursor.SetKey(k); err != nil {
			return false, err
		}
		if key := cursor.Ctx().Key(); cursor.Set(k.Hash, key) && t.isStale() {
			swept(key)
			t.remove()
		}
	}
	return false, nil
}

// isStale reports whether the current key has a row of an earlier load.
func (t *keptRows[K, V]) isStale() bool {
	if mark, _ := t.marks.Get(); mark == t.reload.Number {
		return false
	}
	_, has := t.rows.Get()
	return has
}

// link registers t as the table of its subtask. swept is called before the row of the current key is
// deleted, because the new load lacks it.
func (t *keptRows[K, V]) link(l *task.Linker, cursor *operator.KeyCursor[K], swept func(K)) {
	keepTable(l, t, func(deleted *int) (bool, error) {
		return t.sweep(cursor, l.Runtime(), func(key K) {
			*deleted++
			swept(key)
		})
	})
}

// keepTable is the part of keptRows.link that needs no types. sweep counts the rows that it deletes.
func keepTable(l *task.Linker, t interface{ restore(reloads bool) bool }, sweep func(deleted *int) (bool, error)) {
	rt := l.Runtime()
	deleted := 0
	scope := fmt.Sprintf("subtask %d of %d", rt.Subtask, rt.Parallelism) // equal notices are shown once
	l.KeepsTable(task.Table{
		Restore: func(reloads bool) bool {
			if !reloads {
				scope += ", since the restored checkpoint"
			}
			return t.restore(reloads)
		},
		Sweep: func() (bool, error) {
			done, err := sweep(&deleted)
			if done {
				l.Notice(fmt.Sprintf("the table is loaded again: the sweep has deleted %d rows that the new load lacks (%s)", deleted, scope))
			}
			return done, err
		},
	})
}
