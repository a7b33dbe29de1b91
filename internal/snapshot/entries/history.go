package entries

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend"
)

// Limits for the entries that are listed for one key in one state.
const (
	maxListed      = 1000
	maxListedBytes = 1 << 20
)

// Below lists the snapshots below a folder, for History. Snapshots that a job has taken come first.
// The others follow in the order in which they were written, if the store reports it.
func Below(ctx context.Context, folder string) ([]api.Snapshot, error) {
	listed, err := savepoint.List(ctx, folder)
	folders, _ := savepoint.Folders(ctx, folder) // only for the order
	written := map[string]time.Time{}
	for _, f := range folders {
		written[f.Location] = f.Written
	}
	slices.SortStableFunc(listed, func(a, b savepoint.Listed) int {
		return cmp.Or(strings.Compare(b.ClusterID, a.ClusterID), written[a.Location].Compare(written[b.Location]))
	})
	all := make([]api.Snapshot, len(listed))
	for i, l := range listed {
		all[i] = api.Snapshot{Path: l.Location, Type: l.Type, JobID: l.JobID, Checkpoint: l.CheckpointID, TakenAt: l.TriggeredAt}
	}
	return all, err
}

// History calls f with the state of q.Key in each of the snapshots, newest first, because a running
// job may soon delete its newest checkpoint. An unreadable snapshot is reported with a Problem.
// History returns an error if q does not apply to any of the readable ones.
func History(ctx context.Context, snapshots []api.Snapshot, q api.EntryQuery, f func(api.KeyVersion) error) error {
	snapshots = slices.SortedStableFunc(slices.Values(snapshots), func(a, b api.Snapshot) int {
		// An edited snapshot has the time and the checkpoint of its original, but is a savepoint.
		kind := func(s api.Snapshot) string { kind, _, _ := strings.Cut(s.Type, "-"); return kind }
		return cmp.Or(a.TakenAt.Compare(b.TakenAt), cmp.Compare(a.Checkpoint, b.Checkpoint), strings.Compare(kind(a), kind(b)))
	})
	var (
		newer   *keyState
		pending []api.KeyVersion // not yet reported: the version of newer (Changed is still unknown), then failed ones
		misfit  error
	)
	flush := func() (err error) {
		for ; len(pending) > 0 && err == nil; pending = pending[1:] {
			err = f(pending[0])
		}
		return err
	}
	for _, s := range slices.Backward(snapshots) {
		v := api.KeyVersion{Path: s.Path, Type: s.Type, JobID: s.JobID, Checkpoint: s.Checkpoint, TakenAt: s.TakenAt, Entries: []api.KeyEntry{}}
		k, err := readKeyAt(ctx, s.Path, q)
		if ctx.Err() != nil {
			return cmp.Or(flush(), context.Cause(ctx))
		}
		if err != nil {
			if e := (*api.Error)(nil); errors.As(err, &e) {
				misfit = cmp.Or(misfit, err)
			}
			v.Problem = problem(ctx, s.Path, err)
			v.Cause = err
			pending = append(pending, v)
			continue
		}
		if newer != nil {
			pending[0].Changed = !k.same(newer)
		}
		if err := flush(); err != nil {
			return err
		}
		v.Entries, v.More = k.list()
		newer, pending = k, append(pending, v)
	}
	if newer == nil && misfit != nil {
		return misfit
	}
	return flush()
}

// problem returns the line that says why the snapshot at path could not be read.
func problem(ctx context.Context, path string, err error) string {
	if _, again := savepoint.Describe(ctx, path); errors.Is(again, savepoint.ErrNotFound) {
		return "it was deleted in the meantime"
	}
	return strings.ReplaceAll(err.Error(), "\n", "; ")
}

func readKeyAt(ctx context.Context, path string, q api.EntryQuery) (*keyState, error) {
	s, err := snapshot.Open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	if _, err := selectOperators(q, s); err != nil {
		return nil, err
	}
	o := openOperator(s, q.Operator)
	k := &keyState{states: map[string]*keyEntries{}}
	states := o.states(q.State)
	k.unkeyed = o.broadcastEntries(q.State, q.Key)
	if len(states) == 0 {
		if len(o.broadcasts(q.State)) == 0 {
			return nil, api.NewError(api.ErrInvalid, "NO_KEYS", fmt.Sprintf("the selected state of operator %q has no keys", o.Uid))
		}
		return k, nil
	}
	key, err := readKey(o.KeySchema, q.Key)
	if err != nil && len(k.unkeyed) > 0 {
		return k, nil // it is a key of a broadcast state, which has a type of its own
	} else if err != nil {
		return nil, err
	}
	scanner := o.scan(ctx, snapshot.Query{States: states, Keys: [][]byte{key}, Live: true})
	for e := new(entry); scanner.next(e); {
		k.add(e)
	}
	return k, scanner.close()
}

// keyState is the state of one key in a snapshot.
type keyState struct {
	states  map[string]*keyEntries
	unkeyed []api.KeyEntry
}

// keyEntries holds the entries of a key in one state, up to maxListed and maxListedBytes.
type keyEntries struct {
	first []entry
	bytes int
	more  int64     // number of entries beyond the limits
	rest  hash.Hash // digest of those entries
}

func (k *keyState) add(e *entry) {
	in := k.states[e.State.Name]
	if in == nil {
		in = &keyEntries{rest: sha256.New()}
		k.states[e.State.Name] = in
	}
	if len(in.first) == maxListed || in.bytes > maxListedBytes {
		in.more++
		in.rest.Write(e.RunKey[statebackend.PrefixLen:])
		in.rest.Write(e.Payload)
		return
	}
	in.first, in.bytes = append(in.first, entry{e.Clone()}), in.bytes+len(e.RunKey)+len(e.Payload)
}

// list returns the entries, sorted by the name of their state, and the number of omitted entries.
func (k *keyState) list() (all []api.KeyEntry, more int64) {
	all = []api.KeyEntry{}
	for _, name := range slices.Sorted(maps.Keys(k.states)) {
		for _, e := range k.states[name].first {
			all = append(all, api.KeyEntry{EntryPlace: e.place(), Value: e.text()})
		}
		more += k.states[name].more
	}
	return append(all, k.unkeyed...), more
}

func (k *keyState) same(other *keyState) bool {
	return slices.Equal(k.unkeyed, other.unkeyed) && maps.EqualFunc(k.states, other.states, func(x, y *keyEntries) bool {
		return matches(x.first[0].State, y.first[0].State) && bytes.Equal(x.rest.Sum(nil), y.rest.Sum(nil)) &&
			slices.EqualFunc(x.first, y.first, func(a, b entry) bool {
				return compareKeys(a.Key, b.Key) == 0 && sameValue(&a, &b)
			})
	})
}
