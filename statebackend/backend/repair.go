package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/run"
)

// Repair notes that the runs with these ids are damaged or missing in the checkpoint storage. The
// next snapshot writes those again that are in the list: by a cut with every entry if all are in
// memory, and otherwise from the local files.
//
// Without runs, it makes the next cut have every entry if all are in memory, and nothing else.
func (b *Backend) Repair(runs []string) {
	b.cuts.wantFull = b.cuts.wantFull || len(runs) == 0
	l := b.list
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.mu.entries {
		e.lost = e.lost || slices.Contains(runs, e.run.ID)
	}
}

// lostRuns returns the runs of the list that Repair has named.
func (l *List) lostRuns() []*entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	var lost []*entry
	for _, e := range l.mu.entries {
		if e.lost {
			lost = append(lost, e)
		}
	}
	return lost
}

// rewritePause is the time until a run that could not be written again is tried again. Each try may
// read gigabytes, and delays a checkpoint.
const rewritePause = 10 * time.Minute

// rewriteLost writes the lost runs of s again that its cut has not replaced. A run for which that
// fails stays in the list, and s.unrepaired says why: failing the snapshot or the attempt would only
// restore the job from the damaged file. The caller holds finish and change.
func (l *List) rewriteLost(ctx context.Context, s *Snapshot) (written int64, err error) {
	for _, e := range s.lost {
		for busy := l.merges(e); busy != nil; busy = l.merges(e) {
			if err := l.waitFor(ctx, busy); err != nil {
				return written, err
			}
		}
		old := []*entry{e}
		if !l.contains(old) {
			continue
		}
		if e.unrepaired == nil || time.Since(e.triedAt) >= rewritePause {
			fresh, err := l.rewriteLocal(ctx, e)
			if err == nil {
				l.replace(old, fresh)
				if fresh != nil {
					written += fresh.run.Bytes
				}
				if err := l.removeLocal(old); err != nil {
					return written, err
				}
				continue
			}
			e.unrepaired, e.triedAt = err, time.Now()
		}
		s.unrepaired = fmt.Sprintf("not all state is in memory, and its local copy can't be used (%v)", e.unrepaired)
	}
	return written, nil
}

// merges returns the channel of a rebase that is merging e, or nil.
func (l *List) merges(e *entry) chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.mu.merging; m != nil && slices.Contains(m.old, e) {
		return m.done
	}
	return nil
}

// rewriteLocal writes a new run from the local files of e; nil if it has no entries. In a folder
// these may be hard links of the damaged files, which the checksums of their blocks then show. It
// then tries the stored files, which someone may have put back. The caller holds change.
func (l *List) rewriteLocal(ctx context.Context, e *entry) (*entry, error) {
	l.mu.Lock()
	// from is not in the list, so damage to it does not fail the attempt (noteDamage).
	from := &entry{run: e.run, base: e.base, local: e.local}
	pinned, acked := e.pinned, e.proto()
	if c := cmp.Or(e.copy.Load(), e.coldCopy()); c != nil {
		from.run, from.local = c.run, true
	}
	l.mu.Unlock()
	if pinned {
		return nil, errors.New("it has not been copied from the checkpoint storage yet")
	}
	fresh, err := l.merge(ctx, []*entry{from}, false, 0)
	if stored, bad := run.FromProto([]*metapb.Run{acked}); err != nil && bad == nil && from.local {
		if fresh, err := l.merge(ctx, []*entry{{run: stored[0], base: e.base}}, false, 0); err == nil {
			return fresh, nil
		}
	}
	return fresh, err
}

// fixed returns the number of runs at the front that must not be merged: the last of them is pinned
// or lost. A merge that finds damage may fail the attempt. The caller holds mu.
func (l *List) fixed() int {
	for i, e := range slices.Backward(l.mu.entries) {
		if e.pinned || e.lost {
			return i + 1
		}
	}
	return 0
}
