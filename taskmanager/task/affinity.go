package task

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/weirstream/weir/stream"
)

// Affinity ties the records in the list state of an operator to their key or split. After a rescale
// they are then restored in the subtask that gets the later records of that key or split, which
// keeps their order. See metapb.OperatorState.affinities.
//
// In memory, an affinity is a key group if the head is keyed, and the ID of a split if it is a source.
// Those of restored splits count down from firstRestored, because the reader starts last.
type Affinity struct {
	t      *Task
	in     *instance
	stored []int32
}

const (
	noAffinity    = -1
	firstRestored = -2
)

// affinities is what the Affinity values of a subtask share.
type affinities struct {
	emitting *int32  // see Affinity.Emitting
	restored []int32 // the ID of each restored split
	stored   []int32 // the ID of each split in the last snapshot
}

// Affinity returns the Affinity for the only state of the operator.
func (l *Linker) Affinity() *Affinity {
	l.t.affinities = &affinities{}
	l.in.affinity = &Affinity{t: l.t, in: l.in}
	return l.in.affinity
}

// Current returns the affinity of the current record.
func (a *Affinity) Current() int32 {
	switch t := a.t; {
	case t.affinities.emitting != nil:
		return *t.affinities.emitting
	case t.backend != nil:
		return int32(stream.GroupOf(t.backend.Store().Hash()))
	case t.isSource():
		return t.rt.Split
	}
	return noAffinity
}

// Emitting sets the affinity of the records that the operator emits, until it is called with nil.
func (a *Affinity) Emitting(affinity *int32) { a.t.affinities.emitting = affinity }

// Restored returns the affinity of entry i of the restored state.
func (a *Affinity) Restored(i int) int32 {
	switch all := a.in.restored.OperatorStates[0].Affinities; {
	case i >= len(all) || all[i] < 0:
		return noAffinity
	case a.t.isSource():
		return firstRestored - all[i]
	default:
		return all[i]
	}
}

// Store sets the affinities of the entries for the snapshot that is being taken.
func (a *Affinity) Store(all []int32) { a.stored = all }

// snapshot returns the argument of Store in its persisted form.
func (a *Affinity) snapshot() []int32 {
	if splits := a.t.affinities; a.t.isSource() {
		for i, id := range a.stored {
			if n := int(firstRestored - id); n >= 0 && n < len(splits.restored) {
				id = splits.restored[n]
			}
			a.stored[i] = int32(slices.Index(splits.stored, id)) // noAffinity if the split has ended
		}
	}
	return a.stored
}

// splitIDs returns the IDs of the splits of the reader's Snapshot, which has n. Splits that the
// reader only keeps, because the program does not name them, follow the active ones.
func (h *readerHead) splitIDs(n int) []int32 {
	ids := make([]int32, n)
	if h.can.ActiveSplits != nil {
		if active := h.can.ActiveSplits(nil); len(active) <= n {
			for i := range ids {
				if ids[i] = noAffinity; i < len(active) {
					ids[i] = active[i].ID
				}
			}
		}
	}
	return ids
}

// restoredIDs returns the IDs of the restored splits. The reader may have sorted them.
func (h *readerHead) restoredIDs() (restored []int32, err error) {
	now, err := h.r.Snapshot(nil)
	if err != nil {
		return nil, fmt.Errorf("position of the reader: %w", err)
	}
	ids := h.splitIDs(len(now))
	for _, split := range h.splits.Get() {
		id := int32(noAffinity)
		if i := slices.IndexFunc(now, func(b []byte) bool { return bytes.Equal(b, split) }); i >= 0 {
			id = ids[i]
		}
		restored = append(restored, id)
	}
	return restored, nil
}
