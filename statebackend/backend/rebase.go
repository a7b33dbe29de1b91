package backend

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weirstream/weir/statebackend/run"
)

// maxRuns limits the length of the list. Eviction runs of different bundles do not overlap, but
// each is an object.
const maxRuns = 256

func runsOf(entries []*entry) run.List {
	list := make(run.List, len(entries))
	for i, e := range entries {
		list[i] = e.run
	}
	return list
}

const (
	// maxOverlap is the number of runs at a key that an ack may list; Finish merges runs to keep
	// it. The rebase keeps the list shorter, so that Finish rarely has to: it starts when more than
	// rebaseOverlap runs overlap in addition to the newest, and has until the next cut. A lower
	// number means a little more writing: 4,096 equal cuts are rewritten 5.7 times with 8, 7.5
	// times with 6, and 10 times with 5.
	maxOverlap    = 8
	rebaseOverlap = 6
)

// plan chooses adjacent runs to be merged in the background: entries[from:to]; from == to: none. If
// a rebase was late, because other lists had their turn, it begins with small runs.
func plan(entries []*entry) (from, to int) {
	list := runsOf(entries)
	if list.Overlap() > rebaseOverlap+1 {
		return list.PlanSmall(rebaseOverlap+1, math.MaxInt64)
	}
	if from, to = list.PlanRebase(rebaseOverlap); from == to && len(entries) > maxRuns {
		return len(entries) / 2, len(entries)
	}
	return from, to
}

// WantsFull reports whether the next cut should have every entry of a store with that many, if the
// store can do that. It then replaces all runs, which costs less than merging them if there is
// little state, or if each cut has most of it anyway: counting 1,000,000 keys with a checkpoint each
// second is 1.2 times as fast. With much state of which little changes, it would delay the ack,
// which a rebase does not.
func (l *List) WantsFull(stored int) bool {
	entries := l.copyEntries()
	if len(entries) <= rebaseOverlap || l.Bytes() > fullBytes && !changesDominate(entries, stored) || l.rebasing() {
		return false
	}
	// After the next cut, entries are all runs but the newest.
	from, to := runsOf(entries).PlanRebase(rebaseOverlap)
	return from == 0 && to > 0
}

// fullBytes of runs are written in ~50 ms.
const fullBytes = 16 << 20

// changesDominate reports whether the newest run has at least half of the stored entries, and half the
// bytes of the largest run: a few large values that do not change may be most of the state.
func changesDominate(entries []*entry, stored int) bool {
	newest, largest := entries[len(entries)-1].run, int64(0)
	for _, e := range entries {
		largest = max(largest, e.run.Bytes)
	}
	return 2*newest.Entries >= uint64(stored) && 2*newest.Bytes >= largest
}

// rebaseTurn is held by the running rebase: one for all lists of the process, because its
// CPUs are needed for records.
var rebaseTurn = make(chan struct{}, 1)

// rebase runs in its own goroutine until no more than rebaseOverlap runs overlap in addition to the
// newest. It delays an ack only while it replaces runs in the list.
type rebase struct {
	done chan struct{}
}

func (r *rebase) over() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// merging has adjacent runs that a rebase merges into one.
type merging struct {
	old  []*entry
	done chan struct{} // closed when the runs have been replaced, or the merge has failed
}

func (l *List) rebasing() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.rebase != nil && !l.mu.rebase.over()
}

// startRebase starts a rebase, if too many runs overlap and none is running.
func (l *List) startRebase() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.planned = len(l.mu.entries)
	l.noteBehind()
	if r := l.mu.rebase; r != nil && !r.over() {
		return
	}
	l.mu.rebase = nil
	if from, to := plan(l.rebaseable()); from == to {
		return
	}
	r := &rebase{done: make(chan struct{})}
	l.mu.rebase = r
	l.background.Go(func() {
		defer close(r.done)
		select {
		case rebaseTurn <- struct{}{}:
			defer func() { <-rebaseTurn }()
			if err := l.rebase(l.life); err != nil && l.life.Err() == nil {
				l.o.Log.Warn("runs of keyed state could not be merged; the merge is retried", "error", err)
			}
		case <-l.life.Done():
		}
	})
}

// noteBehind decides whether merges yield to other goroutines. Usually they do, so that they delay no record. On a
// host without spare CPU time they would then hardly advance, while evictions add runs, each of which slows
// down every read of the cold tier. The caller holds mu.
func (l *List) noteBehind() {
	l.behind.Store(len(l.mu.entries) > behindOverlap && runsOf(l.mu.entries).Overlap() > behindOverlap)
}

// behindOverlap runs at a key add about 2 µs to a read of the cold tier, for their filters.
const behindOverlap = 2 * maxOverlap

// rebaseable returns the runs that a rebase may merge: those before the newest, so that a cut finds
// a small run to merge with. Runs that the cold tier still reads in the store or that are lost,
// and all before them, must stay. The caller holds mu.
func (l *List) rebaseable() []*entry {
	from, to := l.fixed(), max(l.fixed(), len(l.mu.entries)-1)
	if l.mu.listing {
		to = max(from, slices.Index(l.mu.entries, l.mu.cut))
	}
	return slices.Clone(l.mu.entries[from:to])
}

// rebase merges adjacent runs until few enough overlap. It reads runs, never the table. Tombstones
// are left out only if the oldest run is merged.
func (l *List) rebase(ctx context.Context) error {
	for {
		m, oldest, err := l.beginMerging()
		if m == nil {
			return err
		}
		e, err := l.merge(ctx, m.old, oldest, 0)
		switch {
		case !l.contains(m.old): // a cut has replaced the runs, and may have removed their files
			err = nil
		case e != nil && l.o.MemoryLimit == 0:
			l.uploadMerged(ctx, e)
		}
		if err := errors.Join(err, l.exchange(m, e, err == nil)); err != nil {
			return err
		}
		l.deleteUnlisted(ctx)
	}
}

// uploadMerged uploads the result of a rebase, so that the next ack does not have to. If that
// fails, the ack does it: runs are merged even while the store is unavailable.
func (l *List) uploadMerged(ctx context.Context, e *entry) {
	if !l.beginUpload(e) {
		return
	}
	defer l.uploading.Done()
	defer l.o.Cache.beginUpload()()
	e.stored = l.store(ctx, e) == nil
}

// beginMerging chooses the runs to merge next; nil: none. oldest is true if the oldest run is among
// them. No cut merges these runs meanwhile.
func (l *List) beginMerging() (m *merging, oldest bool, err error) {
	l.change.Lock()
	defer l.change.Unlock()
	// Eviction runs may follow the inline run of the last cut. The next ack would replace it by a
	// file, which must not happen during the merge.
	if err := l.writeOlderInline(l.copyEntries()); err != nil {
		return nil, false, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteBehind()
	entries, below := l.rebaseable(), l.fixed()
	from, to := plan(entries)
	if from == to {
		return nil, false, nil
	}
	l.mu.merging = &merging{entries[from:to], make(chan struct{})}
	return l.mu.merging, from == 0 && below == 0, nil
}

// mergeNewest merges the newest runs of the current ack until no more than maxOverlap overlap at a
// key. It leaves the runs that a rebase is merging to the rebase, and waits for it only if one of
// the two newest runs at a key is among them. That is rare: the rebase must have waited for its
// turn during several cuts. The mailbox goroutine does not wait, because the cut is durable
// already. The caller holds finish and change.
//
// Restored runs that a cold tier reads in the checkpoint folder must stay in the list. With o of
// them at a key, up to max(maxOverlap, o+minNewRuns) runs are listed until they have been copied.
func (l *List) mergeNewest(ctx context.Context) (written int64, err error) {
	for {
		entries := l.listed()
		list := runsOf(entries)
		if list.Overlap() <= maxOverlap && len(list) <= maxAckRuns {
			return written, nil
		}
		first, busy := l.unmergeable(entries)
		minRuns := 1
		if busy == nil && first > 0 {
			minRuns = minNewRuns
		}
		young := list[first:]
		allowed := max(minRuns, maxOverlap-list[:first].Overlap())
		from, to := young.PlanSmall(allowed, mergeNewestBytes)
		if from < to && !entries[first+from].own { // after a restore results wait for this ack, and no rebase has had time
			from, to = young.PlanSmall(allowed, 0)
		}
		if from == to && len(list) > maxAckRuns && len(young) > 1 {
			from, to = len(young)/2, len(young)
		}
		if to-from < 2 {
			if busy == nil {
				return written, nil
			}
			if err := l.waitFor(ctx, busy); err != nil {
				return written, err
			}
			continue
		}
		inline := int64(0)
		if first+to == len(entries) {
			inline = l.o.InlineLimit
		}
		old := entries[first+from : first+to]
		e, err := l.merge(ctx, old, first+from == 0, inline)
		if err != nil {
			return written, err
		}
		l.replace(old, e)
		if e != nil {
			written += e.run.Bytes
		}
		if err := l.removeLocal(old); err != nil {
			return written, err
		}
	}
}

// tooLongToStop reports whether the runs of the current ack must be merged although it is that of a
// stop. The list would otherwise grow for ever in jobs that take no other checkpoints.
func (l *List) tooLongToStop() bool {
	list := runsOf(l.listed())
	return list.Overlap() > 2*maxOverlap || len(list) > maxAckRuns
}

// mergeNewestBytes limits the runs that mergeNewest merges beyond those needed for this ack: ~0.2 s
// of work. Larger merges are left to the rebase. A restored list may have gigabytes in runs of
// equal size.
const mergeNewestBytes = 32 << 20

// minNewRuns is the number of runs that cuts may add to restored runs that cannot be merged yet.
const minNewRuns = 2

// maxAckRuns is the greatest number of runs in an ack, whether or not they overlap.
const maxAckRuns = 2 * maxRuns

// unmergeable returns the number of entries at the front that must not be merged now: those that a
// rebase is merging, until busy is closed, or that are pinned or lost (busy is nil), and all
// before them.
func (l *List) unmergeable(entries []*entry) (n int, busy chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n = l.fixed()
	if m := l.mu.merging; m != nil {
		if i := slices.Index(entries, m.old[len(m.old)-1]); i >= n {
			return i + 1, m.done
		}
	}
	return n, nil
}

// waitFor waits until a rebase has merged its runs, which changes the list. The caller holds
// change.
func (l *List) waitFor(ctx context.Context, done chan struct{}) error {
	l.change.Unlock()
	defer l.change.Lock()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for runs to be merged: %w", context.Cause(ctx))
	}
}

// mergeAll merges the list into one run without tombstones. The caller holds finish and change.
func (l *List) mergeAll(ctx context.Context) (written int64, err error) {
	old := l.listed()
	if len(old) == 0 || len(old) == 1 && old[0].own && old[0].firstAck == 0 {
		return 0, nil // the only run is new
	}
	if err := l.waitCopied(ctx); err != nil {
		return 0, err
	}
	l.preferLinks(old)
	e, err := l.merge(ctx, old, true, l.o.InlineLimit)
	if err != nil {
		return 0, err
	}
	l.replace(old, e)
	if e != nil {
		written = e.run.Bytes
	}
	return written, l.removeLocal(old)
}

// exchange replaces the runs of m by e. If good is false, or a cut with every
// entry has replaced the runs meanwhile, it removes e.
func (l *List) exchange(m *merging, e *entry, good bool) error {
	l.change.Lock()
	defer l.change.Unlock()
	defer close(m.done)
	good = good && l.contains(m.old)
	if good {
		l.replace(m.old, e)
	}
	l.mu.Lock()
	l.mu.merging, l.mu.uploads.merged = nil, nil
	if good && e != nil {
		l.mu.merged += e.run.Bytes
	}
	l.mu.Unlock()
	switch {
	case good:
		return l.removeLocal(m.old)
	case e != nil:
		return l.removeLocal([]*entry{e})
	}
	return nil
}

// contains reports whether old are adjacent runs of the list.
func (l *List) contains(old []*entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.mu.entries, old[0])
	return i >= 0 && i+len(old) <= len(l.mu.entries) && slices.Equal(l.mu.entries[i:i+len(old)], old)
}
