package storageha

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/statebackend/objstore"
)

// The methods in this file require the Store's lock.

// attempt is an entry whose put has no known result yet.
type attempt struct {
	entry
	doubtful bool // an earlier put of the entry may still arrive
}

// errTaken means that another process has written an entry with the same number.
var errTaken = errors.New("the next entry of the log was written by another process")

// errTooFast means that maxListings were not enough.
var errTooFast = errors.New("it changes faster than it can be read")

// putRetryDelay is the delay before a put with an unknown result is retried.
const putRetryDelay = 100 * time.Millisecond

// settle retries the put of the pending entry until its result is known (I4), or ctx ends.
func (s *Store) settle(ctx context.Context) error {
	for s.pending != nil {
		e := s.pending.entry
		e.Indexed, s.wrote = s.indexed, 0
		err := s.putEntry(ctx, e)
		s.setWriteError(err)
		if errors.Is(err, objstore.ErrExists) {
			err = s.compare(ctx, e)
		}
		switch {
		case err == nil:
			s.pending = nil
			return s.applyOwn(ctx, e)
		case errors.Is(err, errTaken):
			s.pending = nil
			return err
		case !errors.Is(err, objstore.ErrUnknown) && !s.pending.doubtful:
			s.pending = nil // it was not written
			return fmt.Errorf("write %s in %s: %w", entryName(e.Number), s.at, s.wrapFull(err))
		}
		s.pending.doubtful = true
		select {
		case <-time.After(putRetryDelay):
		case <-ctx.Done():
			return fmt.Errorf("write %s in %s: %w", entryName(e.Number), s.at, err)
		}
	}
	return nil
}

// compare reads the stored entry that has e's number. It returns nil if that entry is e, and
// errTaken if it is a different one. If the entry has been deleted in the meantime, the error is
// objstore.ErrUnknown and the put is retried. The retry is safe for a leader: a successor's claim
// is never deleted, so the deleted entry must have been the leader's own.
func (s *Store) compare(ctx context.Context, e entry) error {
	switch there, err := s.readEntry(ctx, e.Number); {
	case err != nil:
		return fmt.Errorf("%w: %w", objstore.ErrUnknown, err)
	case there.ID != e.ID:
		return errTaken
	}
	return nil
}

// applyOwn applies an entry that this process has written durably. It returns errTaken for a claim
// that arrived too late to be valid.
func (s *Store) applyOwn(ctx context.Context, e entry) error {
	if e.Kind == claim {
		// The claim may have taken the number of an entry that was compacted away. In that case the
		// log has moved on, and does not end with the claim.
		within := nearby
		_, next, err := s.survey(ctx, &within, e.Number, s.state.number)
		if err != nil {
			return err
		}
		if next != finish {
			return errTaken
		}
		// A listing that races with compact may miss both the old snapshot and the new one. But
		// compact deletes entries before snapshots, so a late claim would be gone by now. Check
		// that this one still exists.
		if err := s.compare(ctx, e); errors.Is(err, objstore.ErrNotFound) {
			return errTaken
		} else if err != nil {
			return err
		}
	}
	if err := s.state.apply(e); err != nil {
		return err
	}
	now := time.Now()
	s.wroteAt.Store(&now)
	s.trusted, s.wrote, s.tip, s.peeked, s.advanced = e.Number, e.Number, e, now, now
	if e.Kind == claim {
		s.claimed, s.checked, s.checkedID = e, e.Number, e.ID
	}
	s.revision.Store(max(s.revision.Load(), e.Number))
	return nil
}

// setWriteError saves the result of a write, for Upkeep to report.
func (s *Store) setWriteError(err error) {
	switch {
	case errors.Is(err, context.Canceled):
		return // the caller gave up, which says nothing about the store
	case err == nil, errors.Is(err, objstore.ErrExists):
		s.writeError.Store(nil)
		return
	}
	err = fmt.Errorf("the HA metadata of the cluster can't be written to %s: %w", s.at, s.wrapFull(err))
	s.writeError.Store(&err)
}

// wrapFull wraps err in ha.ErrFull if it reports a full disk or an exceeded quota.
func (s *Store) wrapFull(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w, make room there: %w", ha.ErrFull, err)
	}
	return err
}

func (s *Store) readEntry(ctx context.Context, n uint64) (e entry, err error) {
	err = s.read(ctx, entryName(n), &e)
	return e, err
}

func (s *Store) read(ctx context.Context, name string, into any) error {
	b, err := s.get(ctx, name)
	if err != nil {
		return err
	}
	return decode(name, b, into)
}

// sync brings s.state up to date with the log.
func (s *Store) sync(ctx context.Context) error {
	number := s.syncs.Add(1)
	s.synced = 0
	if s.wentBack != nil {
		return s.wentBack
	}
	if err := s.settle(ctx); err != nil && !errors.Is(err, errTaken) {
		return err
	}
	misses, within := 0, nearby
	for range maxListings {
		l, next, err := s.survey(ctx, &within, s.state.number, s.trusted)
		if err != nil {
			return err
		}
		if next != missing {
			misses = 0
		}
		switch next {
		case finish:
			s.trusted, s.base, s.synced = s.state.number, l.snapshot, number
			s.checked, s.checkedID = s.state.number, s.state.id
			s.revision.Store(max(s.revision.Load(), s.trusted))
			return nil
		case load:
			err = s.load(ctx, l.snapshot)
		case read:
			err = s.readEntries(ctx, &l)
		case missing:
			if misses++; misses == maxMisses {
				return s.missingEntryError(&l)
			}
			err = s.refresh(ctx)
		}
		switch {
		case errors.Is(err, errOtherHistory): // a late write was read, so there is a newer snapshot
			within++
		case errors.Is(err, objstore.ErrNotFound): // a newer snapshot has replaced the object
		case err != nil:
			return err
		}
	}
	return fmt.Errorf("read the HA metadata in %s: %w", s.at, errTooFast)
}

// survey lists the log and returns the next step for a reader; see listing.next. It widens the
// scope until the listing is sufficient.
func (s *Store) survey(ctx context.Context, within *scope, known, trusted uint64) (listing, step, error) {
	for ; ; *within++ {
		l, err := s.list(ctx, *within)
		if next := l.next(known, trusted, s.state.unindexed); next != widen || err != nil {
			return l, next, err
		}
	}
}

// maxMisses is the number of consecutive listings that must lack an entry before it is considered
// lost.
const maxMisses = 3

// load replaces s.state with the snapshot of entry n.
func (s *Store) load(ctx context.Context, n uint64) error {
	var r state
	if err := s.read(ctx, snapshotName(n), &r); err != nil {
		return err
	}
	if r.number != n {
		return fmt.Errorf("%s in %s is that of entry %d: %w", snapshotName(n), s.at, r.number, ha.ErrDamaged)
	}
	if !slices.Equal(r.claimsUpTo(s.trusted), s.state.claimsUpTo(s.trusted)) {
		return s.markWentBack(fmt.Sprintf("the leaders before entry %d are not those that this process knows",
			s.trusted))
	}
	s.state, s.trusted = r, n
	return nil
}

// readEntries applies the consecutive entries of l that follow s.state.
func (s *Store) readEntries(ctx context.Context, l *listing) error {
	for l.entries[s.state.number+1] {
		e, err := s.readEntry(ctx, s.state.number+1)
		if err != nil {
			return err
		}
		err = s.state.apply(e)
		switch {
		case errors.Is(err, errOtherHistory) && s.state.number == s.trusted && s.trusted > 0:
			return s.markWentBack(fmt.Sprintf("entry %d does not follow the one that this process knows", e.Number))
		case errors.Is(err, errOtherHistory) && s.state.number > s.trusted:
			return err // a late write has replaced a deleted entry
		case errors.Is(err, errOtherHistory): // the first entry can't be a late write
			return fmt.Errorf("read the HA metadata in %s: %v: %w", s.at, err, ha.ErrDamaged)
		case err != nil:
			return fmt.Errorf("read the HA metadata in %s: %w", s.at, err)
		}
	}
	return nil
}

// refresh invalidates this host's cached listing of the log's folder. NFS caches a listing for up
// to a minute, unless the host itself changes the folder.
func (s *Store) refresh(ctx context.Context) error {
	return s.do(ctx, func(ctx context.Context, objects objstore.Store) error {
		w, err := objects.Create(ctx, logFolder+"refresh")
		if err != nil {
			return fmt.Errorf("read the HA metadata in %s again: %w", s.at, err)
		}
		return w.Abort()
	})
}

// missingEntryError returns the error for a log that has a gap.
func (s *Store) missingEntryError(l *listing) error {
	first := l.snapshot + 1
	for l.entries[first] {
		first++
	}
	if s.trusted > 0 {
		return s.markWentBack(fmt.Sprintf("entry %d is missing, and this process knows entry %d", first, s.trusted))
	}
	return fmt.Errorf("the HA metadata in %s is incomplete, entry %d is missing: "+
		"it was restored in part, or while a leader was running; stop all JobManagers and restore it again: %w",
		s.at, first, ha.ErrDamaged)
}

// markWentBack records that the log no longer matches the history that this process knows. All
// later reads and writes fail with the returned error.
func (s *Store) markWentBack(why string) error {
	s.wentBack = fmt.Errorf("%w: %w (%s in %s)", ha.ErrFenced, ha.ErrWentBack, why, s.at)
	return s.wentBack
}

// maybeCompact starts a compaction if enough entries were written since the last snapshot. Only the
// leader compacts, and only up to its own last entry, because it knows all claims up to there.
// Later entries and their snapshots belong to other leaders.
func (s *Store) maybeCompact(ctx context.Context, l *leadership) error {
	n := s.state.number
	s.base = max(s.base, s.compacted.Load())
	if s.pending != nil || n < s.base+s.o.Each || s.compacting.Load() {
		return nil
	}
	// Sync first, because a snapshot would hide entries that were lost by restoring a backup.
	if err := s.sync(ctx); err != nil || s.state.number != n || n < s.base+s.o.Each {
		return err
	}
	// The first compaction after a leader without an index lists the whole log, which is where that
	// leader may have left objects.
	objects, r, partial := s.objects, s.state, s.state.unindexed < s.base
	r.values = maps.Clone(r.values)
	s.compacting.Store(true)
	s.background.Go(func() {
		defer s.compacting.Store(false)
		ctx, cancel := context.WithTimeout(l.ctx, compactTimeout)
		defer cancel()
		if err := s.compact(ctx, objects, &r, partial); err != nil {
			s.setWriteError(err)
			return
		}
		s.compacted.Store(n)
	})
	return nil
}

// compact writes r as a snapshot and deletes the objects that this makes obsolete. It runs without
// the lock, because it may take longer than the lease. The leader's own reads cope with it as they
// do with a compaction by another process. If partial is set, it lists only the last blocks.
func (s *Store) compact(ctx context.Context, objects objstore.Store, r *state, partial bool) error {
	err := objstore.Put(ctx, objects, snapshotName(r.number), bytes.NewReader(encode(r)))
	if err != nil && !errors.Is(err, objstore.ErrExists) { // an earlier attempt may have written it
		return fmt.Errorf("write a snapshot: %w", err)
	}
	var l listing
	if partial {
		l, err = s.listObsolete(ctx, objects, r)
	} else {
		l, err = listLog(ctx, objects)
	}
	if err != nil {
		return fmt.Errorf("list old entries: %w", err)
	}
	entries, snapshots := l.before(r.number, r.claims)
	if err := objects.Delete(ctx, entries...); err != nil { // applyOwn needs entries to be deleted first
		return err
	}
	return objects.Delete(ctx, snapshots...)
}
