package backend

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/weirstream/weir/statebackend/run"
)

// maxRuns is the number of runs in the list above which a rebase merges runs even if few of them
// overlap. Runs that do not overlap, such as the eviction runs of different bundles, do not slow
// down reads. Their number is limited because each is an object in the store.
const maxRuns = 256

func runsOf(entries []*entry) run.List {
	list := make(run.List, len(entries))
	for i, e := range entries {
		list[i] = e.run
	}
	return list
}

const (
	// maxOverlap limits the overlap of the runs in an ack. The overlap is the number of runs that a
	// read of one key may have to search. If the overlap exceeds maxOverlap, Finish merges some runs
	// before the ack.
	//
	// rebaseOverlap is the threshold for a rebase. A rebase starts when the overlap of the list
	// without its newest run exceeds rebaseOverlap. The threshold is below maxOverlap, so that the
	// rebase can finish before the next cut takes the list over maxOverlap. Finish then rarely has to
	// merge.
	//
	// Lower limits cause more writing. With 4,096 cuts of equal size, each entry is rewritten 5.7
	// times at a limit of 8, 7.5 times at 6, and 10 times at 5.
	maxOverlap    = 8
	rebaseOverlap = 6
)

// plan chooses the adjacent runs entries[from:to] that a rebase merges next. The two results are
// equal if no merge is needed.
//
// A process runs only one rebase at a time, so a list may keep growing while its rebase waits. If
// the overlap has grown well above rebaseOverlap, plan chooses small runs first, because merging
// them reduces the overlap soonest.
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

// WantsFull reports whether the next cut should be full. Its argument is the number of entries in
// the table.
//
// A full cut replaces all runs, so it can take the place of a rebase. It is cheaper than a rebase
// if there is little state, or if each cut contains most of the state anyway. For example, a job
// that counts 1,000,000 keys with a checkpoint each second is 1.2 times as fast with full cuts as
// with rebases. If the state is large and little of it changes, a rebase is better, because a full
// cut would delay the ack.
func (l *List) WantsFull(stored int) bool {
	entries := l.copyEntries()
	if len(entries) <= rebaseOverlap || l.Bytes() > fullBytes && !changesDominate(entries, stored) || l.rebasing() {
		return false
	}
	// Take a full cut if an incremental cut would be followed by a rebase that includes the oldest
	// run. The current list is enough to predict that rebase. A rebase leaves out the newest run,
	// which would be the run of the incremental cut.
	from, to := runsOf(entries).PlanRebase(rebaseOverlap)
	return from == 0 && to > 0
}

// fullBytes is a threshold for WantsFull. If the runs of a list have at most this many bytes in
// total, a full cut counts as cheaper than a rebase, however little of the state has changed.
// Writing this many bytes takes about 50 ms.
const fullBytes = 16 << 20

// changesDominate reports whether the last cut contained most of the state. The parameter stored is
// the number of entries in the table. The result is true if the newest run has at least half as
// many entries as the table, and at least half as many bytes as the largest run. The number of
// entries alone would mislead if most of the bytes are in a few large values that do not change.
func changesDominate(entries []*entry, stored int) bool {
	newest, largest := entries[len(entries)-1].run, int64(0)
	for _, e := range entries {
		largest = max(largest, e.run.Bytes)
	}
	return 2*newest.Entries >= uint64(stored) && 2*newest.Bytes >= largest
}

// rebaseTurn is a semaphore that lets one rebase run at a time in the whole process, because the
// CPUs are needed for records.
var rebaseTurn = make(chan struct{}, 1)

// rebase is a background compaction. It merges runs in its own goroutine until their overlap, not
// counting the newest run, is at most rebaseOverlap. A rebase usually delays an ack only briefly,
// while it puts the result of a merge into the list. Snapshot.Finish waits for a whole merge only
// if mergeNewest or rewriteLost needs the runs that the rebase is merging.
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

// merging describes one merge that a rebase has in progress. The field old has the adjacent runs
// that are being merged into one.
type merging struct {
	old  []*entry
	done chan struct{} // closed when the runs have been replaced, or the merge has failed
}

func (l *List) rebasing() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.rebase != nil && !l.mu.rebase.over()
}

// startRebase starts a rebase if the list needs a merge and has no rebase in progress.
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

// noteBehind records in List.behind whether merges have fallen behind, that is, whether too many
// runs overlap. Merges that keep up yield the CPU to other goroutines, so that they delay no
// record. Merges that have fallen behind don't yield. The reason is that a yielding merge hardly
// advances on a host without spare CPU time. Meanwhile evictions keep adding runs, which slow down
// every read of the cold tier. The caller holds mu.
func (l *List) noteBehind() {
	l.behind.Store(len(l.mu.entries) > behindOverlap && runsOf(l.mu.entries).Overlap() > behindOverlap)
}

// behindOverlap is the overlap of the list above which merges stop yielding the CPU to other
// goroutines (see noteBehind). At this overlap, checking the runs' Bloom filters adds about 2 µs to
// each read of the cold tier.
const behindOverlap = 2 * maxOverlap

// rebaseable returns the runs that a rebase may merge. The caller holds mu. Three kinds of runs are
// left out:
//   - the newest run, so that the next cut finds a small run to merge with;
//   - pinned and lost runs, and all runs before them (see fixed);
//   - while an ack is being prepared, the run of its cut and all later ones. A merge across the cut
//     would put changes from after the barrier into the snapshot.
func (l *List) rebaseable() []*entry {
	from, to := l.fixed(), max(l.fixed(), len(l.mu.entries)-1)
	if l.mu.listing {
		to = max(from, slices.Index(l.mu.entries, l.mu.cut))
	}
	return slices.Clone(l.mu.entries[from:to])
}

// rebase merges adjacent runs until few enough overlap. It reads only runs and never the table, so
// it needs no coordination with records. A merge drops tombstones only if it includes the oldest
// run. Otherwise the deleted keys of older runs would reappear.
func (l *List) rebase(ctx context.Context) error {
	for {
		m, oldest, err := l.beginMerging()
		if m == nil {
			return err
		}
		e, err := l.merge(ctx, m.old, oldest, 0)
		switch {
		case !l.contains(m.old):
			// A snapshot has replaced the runs during the merge, for example with a full cut. Their files
			// may have been removed, so an error of the merge is ignored.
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

// uploadMerged uploads the result of a rebase, so that the next snapshot does not have to. If the
// upload fails, the merged run still enters the list, and the next snapshot uploads it. In this way
// runs are merged even while the store is unavailable.
func (l *List) uploadMerged(ctx context.Context, e *entry) {
	if !l.beginUpload(e) {
		return
	}
	defer l.uploading.Done()
	defer l.o.Cache.beginUpload()()
	e.stored = l.store(ctx, e) == nil
}

// beginMerging chooses the runs that the rebase merges next. It records them in mu.merging, so that
// mergeNewest does not merge them too. The result m is nil if nothing needs merging. The result
// oldest is true if the chosen runs include the oldest run of the list.
func (l *List) beginMerging() (m *merging, oldest bool, err error) {
	l.change.Lock()
	defer l.change.Unlock()
	// Convert the older inline runs to files before the merge begins, because a run must not change
	// while it is being merged. Only the last run of an ack may be inline. So if eviction runs follow
	// an inline run, the next ack would otherwise convert that run, possibly in the middle of the
	// merge.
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

// mergeNewest merges the newest runs of the ack that is being prepared, until at most maxOverlap
// runs overlap. The mailbox goroutine does not wait for this merge, because the cut is already
// durable. The caller holds List.finish and List.change.
//
// If a rebase is in progress, mergeNewest leaves the runs of that rebase alone and merges only
// newer ones. If merging the newer runs is not enough, mergeNewest waits for the rebase. That is
// rare: it happens only if the rebases of other lists have delayed this list's rebase for several
// cuts.
//
// A pinned or lost run can't be merged, and neither can any run before it in the list. While the
// list has such runs, the overlap of the ack may exceed maxOverlap (see minNewRuns).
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
		// A merge that begins with a restored run is a sign that the job has restarted recently. The
		// job's output is then waiting for this checkpoint. To keep that wait short, plan the merge again
		// with as few runs as possible.
		if from < to && !entries[first+from].own {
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

// tooLongToStop reports whether the list is so long that its runs must be merged even in the last
// checkpoint of a stopping job, which normally merges nothing (Backend.FreezeLast). Without this
// exception, the list would grow for ever in a job that takes checkpoints only when it stops.
func (l *List) tooLongToStop() bool {
	list := runsOf(l.listed())
	return list.Overlap() > 2*maxOverlap || len(list) > maxAckRuns
}

// mergeNewestBytes is the size up to which mergeNewest may enlarge a merge. mergeNewest always
// merges enough of the newest runs to bring the overlap within its limit. It includes further,
// older runs only while the merge stays within this size. A merge of this size takes about 0.2 s.
// Larger merges are left to the rebase, because they would delay the ack.
const mergeNewestBytes = 32 << 20

// minNewRuns is the least overlap that mergeNewest allows among the newer runs while pinned or lost
// runs keep it from merging the older ones. The older runs alone may already have an overlap of
// maxOverlap. Without this allowance, all newer runs would then have to be merged for every ack.
// The allowance does not apply while a rebase is merging some of the newer runs.
const minNewRuns = 2

// maxAckRuns limits the number of runs in an ack, whether or not they overlap. An ack may exceed
// the limit while pinned or lost runs prevent a merge.
const maxAckRuns = 2 * maxRuns

// unmergeable returns the length n of the prefix of entries that a snapshot must not merge now. The
// prefix ends with the last run that is pinned, is lost, or is being merged by a rebase.
//
// If the prefix ends with a run that is neither pinned nor lost, it will become shorter when the
// rebase has finished its merge. In that case, the second result is a channel that is closed when
// the merge ends. Otherwise the second result is nil.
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

// waitFor waits until a rebase has ended its merge and closed the channel done. The caller holds
// List.change, and waitFor releases that lock meanwhile, because the rebase needs it to replace its
// runs. So the list may have changed when waitFor returns.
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

// mergeAll merges the runs of the current ack into one run without tombstones, so that the snapshot
// refers to no older file (Snapshot.MakeFull). It does nothing if the ack has only one run and that
// run is new, which means that this attempt has written it and no ack has listed it. The caller
// holds List.finish and List.change.
func (l *List) mergeAll(ctx context.Context) (written int64, err error) {
	old := l.listed()
	if len(old) == 0 || len(old) == 1 && old[0].own && old[0].firstAck == 0 {
		return 0, nil // the snapshot already refers to no file of an earlier snapshot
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

// exchange ends the merge m. It replaces the merge's input runs in the list with the merged run e.
// It discards e instead if the merge has failed, or if a full cut has replaced the input runs
// meanwhile. The parameter good is false if the merge has failed.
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

// contains reports whether all runs in the slice old are still in the list, adjacent and in the
// same order.
func (l *List) contains(old []*entry) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.mu.entries, old[0])
	return i >= 0 && i+len(old) <= len(l.mu.entries) && slices.Equal(l.mu.entries[i:i+len(old)], old)
}
