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

// Repair marks the runs with these ids as lost, because they are damaged or missing in the
// checkpoint storage. The next snapshot writes their entries again. If all entries are in memory,
// it does so with a full cut, and otherwise from the runs' local files.
//
// If runs is empty, Repair only asks for a full cut, which is taken if all entries are in memory.
func (b *Backend) Repair(runs []string) {
	b.cuts.wantFull = b.cuts.wantFull || len(runs) == 0
	l := b.list
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.mu.entries {
		e.lost = e.lost || slices.Contains(runs, e.run.ID)
	}
}

// lostRuns returns the runs of the list that are damaged in the checkpoint storage. Backend.Repair
// marks such runs as lost.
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

// rewritePause is how long the list waits after a failed try to write a lost run again, before it
// makes the next try. The pause is needed because each try may read gigabytes, and delays a
// checkpoint.
const rewritePause = 10 * time.Minute

// rewriteLost writes each lost run of the snapshot s again, unless a full cut has replaced that
// run. The caller holds List.finish and List.change.
//
// If a run can't be written again, it stays in the list, and s.unrepaired says why. That is not an
// error, so an incremental snapshot still succeeds. If such snapshots failed, the job would
// eventually restart, and would have to restore a checkpoint that lists the damaged file (I53).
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

// merges returns nil if no rebase is merging the run e. Otherwise it returns a channel that is
// closed when that merge ends.
func (l *List) merges(e *entry) chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.mu.merging; m != nil && slices.Contains(m.old, e) {
		return m.done
	}
	return nil
}

// rewriteLocal writes a new run from the local files of the lost run e, and returns nil if the new
// run would be empty. The caller holds List.change.
//
// The local files may be damaged too. If the checkpoint storage is on the same file system, they
// may even be hard links to the damaged files. If the local files can't be read, rewriteLocal tries
// the files in the storage as a last resort, because somebody may have replaced those from a backup
// meanwhile.
func (l *List) rewriteLocal(ctx context.Context, e *entry) (*entry, error) {
	l.mu.Lock()
	// The merge reads a duplicate of e that is not in the list. Damage in a run of the list would fail
	// the attempt (noteDamage), but a failed repair must leave the attempt running.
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

// fixed returns the length of the shortest prefix of the list that contains all pinned and all lost
// runs. A pinned run must not be merged, because it must stay in the acks. A lost run must not be
// merged, because reading it could fail the attempt. Merges leave out the whole prefix, including
// the runs in it that are neither pinned nor lost. The caller holds mu.
func (l *List) fixed() int {
	for i, e := range slices.Backward(l.mu.entries) {
		if e.pinned || e.lost {
			return i + 1
		}
	}
	return 0
}
