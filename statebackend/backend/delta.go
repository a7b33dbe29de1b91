package backend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// This file finds the difference between two run lists of one job, so that a preloaded table can
// follow the job's checkpoints without loading all state again.
//
// A list changes in only two ways: a run is appended, or adjacent runs are merged into one run that
// gives the same state. Restarts and rescales keep the order of the runs of each key group. The
// newest run that two lists have in common for a key group is called the anchor. The runs up to the
// anchor give the same state in both lists, even if one list has merged some of them. So only the
// runs after the anchor need to be read.
//
// Even a large rebase usually adds nothing that must be read, because a rebase leaves out the
// newest run. Suppose that the old list is A B C, and that the job then merges A and B, and appends
// D. The new list is AB C D. The anchor is C, so only D is read, however large AB is.
//
// In two cases the difference can't be computed, and the state must be loaded again. First, there
// is no anchor if all runs have been replaced, for example by a full cut. Second, if a state has a
// TTL, a merge that includes the oldest run drops expired entries without writing tombstones. The
// runs after the anchor would not show that those entries were deleted.

// runID identifies a run wherever its files are stored. The id alone is not enough, because runs of
// different savepoints may have the same id. So a runID also includes a digest.
type runID struct {
	id, digest string
	bytes      int64
}

func idOf(r run.Run) runID {
	digest := r.Digest
	if len(r.Files) > 0 {
		// An inline run may later be written to a file. That file gets the digest of the inline run, so
		// the run has the same runID in both forms.
		digest = r.Files[0].Digest
	}
	return runID{r.ID, string(digest), r.Bytes}
}

func sameRun(a, b *entry) bool { return idOf(a.run) == idOf(b.run) }

// A delta is the difference between an old and a new run list for a range of key groups. The newest
// run that both lists have is called the anchor. The runs after the anchor in the old list are in
// delta.removed, and those in the new list are in delta.added. Both slices begin with the oldest
// run.
type delta struct {
	groups         stream.KeyGroupRange
	removed, added []*entry
}

// deltasBetween returns the differences between an earlier run list (old) and a later one (now),
// with one delta for each range of key groups that has changed. The flag expires must be true if
// the job that wrote the lists has a state with a TTL. If the differences can't be computed, the
// error says why, and the caller must load the whole state again.
func deltasBetween(old, now []*entry, expires bool) ([]delta, error) {
	// Divide the key groups into ranges, so that all key groups of a range have the same runs. The
	// slice bounds has the boundaries of these ranges.
	var bounds []int
	for _, e := range slices.Concat(old, now) {
		bounds = append(bounds, int(e.run.Visible.First), int(e.run.Visible.Last)+1)
	}
	slices.Sort(bounds)
	bounds = slices.Compact(bounds)
	var all []delta
	for i := 1; i < len(bounds); i++ {
		groups := stream.KeyGroupRange{First: stream.KeyGroup(bounds[i-1]), Last: stream.KeyGroup(bounds[i] - 1)}
		before, after := runsAt(old, groups.First), runsAt(now, groups.First)
		d, ok := deltaAfterAnchor(before, after)
		switch {
		case !ok:
			return nil, fmt.Errorf("the old job has replaced all runs of key groups %v", groups)
		case expires && len(before) > 0 && !sameRun(before[0], after[0]):
			return nil, fmt.Errorf("the old job has merged the oldest run of key groups %v, which drops expired entries", groups)
		case len(d.removed)+len(d.added) > 0:
			d.groups = groups
			all = append(all, d)
		}
	}
	return all, nil
}

// runsAt returns those of the runs whose range of key groups (run.Run.Visible) contains g.
func runsAt(runs []*entry, g stream.KeyGroup) []*entry {
	return slices.DeleteFunc(slices.Clone(runs), func(e *entry) bool { return !e.run.Visible.Contains(g) })
}

// deltaAfterAnchor returns the difference between the run lists old and now. The anchor is the
// newest run that both lists have. The runs after the anchor in the old list count as removed, and
// those after it in the new list count as added. If the old list is empty, all runs of the new list
// count as added. In any other case without an anchor, ok is false.
func deltaAfterAnchor(old, now []*entry) (d delta, ok bool) {
	for j, anchor := range slices.Backward(now) {
		if i := slices.IndexFunc(old, func(e *entry) bool { return sameRun(e, anchor) }); i >= 0 {
			return delta{removed: old[i+1:], added: now[j+1:]}, true
		}
	}
	return delta{added: now}, len(old) == 0
}

// errRolledBack means that the job has gone back to an older checkpoint, so the preloaded table has
// a change that the new run list lacks. applyDelta can't undo the change, because the key's earlier
// value is in old runs that it does not read.
var errRolledBack = errors.New("the old job has gone back to an older checkpoint")

// applyDelta updates a preloaded table (the parameter store) from an old run list to a new one. It
// reads only the runs after the anchor, which is the newest run that both lists have. The parameter
// removed yields the entries of the old list's runs after the anchor. The table already contains
// those changes. The parameter added yields the entries of the new list's runs after the anchor.
//
// The running job has usually merged the removed runs into the added runs, so the added runs have
// an entry for every key of the removed runs. If a change in the removed runs is missing from the
// added runs, applyDelta returns errRolledBack.
func applyDelta(ctx context.Context, store *table.Store, removed, added run.Source) error {
	was, more := removed.Next()
	err := run.Each(ctx, added, func(e run.Entry) error {
		c := table.Change{Key: e.Key, Value: e.Value, Deleted: e.Kind == run.KindDelete, Operand: e.Kind == run.KindMerge}
		order := 1
		if more {
			order = bytes.Compare(was.Key, e.Key)
		}
		switch {
		case order > 0:
			return store.Apply(c)
		case order < 0, c.Operand && was.Kind != run.KindMerge:
			return errRolledBack
		case c.Operand:
			c.Replaces = was.Value
		}
		err := store.Apply(c)
		was, more = removed.Next()
		return err
	})
	if err == nil && more {
		err = errRolledBack
	}
	return errors.Join(err, removed.Err())
}
