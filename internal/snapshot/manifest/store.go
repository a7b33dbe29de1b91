package manifest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// keptRevisions is the number of revisions that stay. It is more than one because a replica may
// receive the deletion of a revision before it receives the next one.
const keptRevisions = 8

// Read returns the newest readable manifest in a job's checkpoint folder. The error wraps
// objstore.ErrNotFound if there is none, and ErrUnreadable if none is readable.
func Read(ctx context.Context, folder string) (*metapb.Manifest, error) {
	store, err := objstore.OpenExisting(folder)
	if err != nil {
		return nil, fmt.Errorf("read the manifest in %s: %w", objstore.Redact(folder), err)
	}
	defer objstore.Close(store)
	m, _, err := newest(ctx, store)
	if err != nil {
		return nil, fmt.Errorf("read the manifest in %s: %w", objstore.Redact(folder), err)
	}
	return m, nil
}

// newest is like Read. It also returns the numbers of all revisions, the highest first.
func newest(ctx context.Context, store objstore.Store) (m *metapb.Manifest, revisions []uint64, _ error) {
	for o, err := range store.List(ctx, Prefix) {
		if err != nil {
			return nil, nil, err
		}
		if n, ok := revisionOf(o.Name); ok {
			revisions = append(revisions, n)
		}
	}
	slices.Sort(revisions)
	slices.Reverse(revisions)
	var first error
	for _, n := range revisions {
		file, err := objstore.Get(ctx, store, revisionName(n), maxSize)
		if err == nil {
			m, err = decode(file)
		}
		if !absent(err) {
			return m, revisions, err
		}
		first = cmp.Or(first, err)
	}
	return nil, revisions, cmp.Or(first, objstore.ErrNotFound)
}

func absent(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, ErrUnreadable)
}

// Write makes m the manifest in a job's checkpoint folder. It writes nothing if the folder has that
// manifest already, or says that the job has ended: m is then from a leader that has been deposed.
func Write(ctx context.Context, store objstore.Store, m *metapb.Manifest) error {
	before, revisions, err := newest(ctx, store)
	if err != nil && !absent(err) {
		return fmt.Errorf("read manifest: %w", err)
	}
	if proto.Equal(before, m) || before.GetState() != "" && before.Job.SubmittedAtMs == m.Job.SubmittedAtMs {
		return nil
	}
	next := uint64(1)
	if len(revisions) > 0 {
		next = revisions[0] + 1
	}
	file, err := encode(m)
	if err == nil {
		err = objstore.Put(ctx, store, revisionName(next), bytes.NewReader(file))
	}
	if err != nil {
		return fmt.Errorf("write manifest: %w", err)
	}
	var old []string
	for _, n := range revisions[min(len(revisions), keptRevisions-1):] {
		old = append(old, revisionName(n))
	}
	return store.Delete(ctx, old...)
}

// End records in a job's checkpoint folder that the job successor continues it, unless the manifest there
// shows an end. It does nothing if there is no manifest.
func End(ctx context.Context, folder, state, successor string) error {
	m, err := Read(ctx, folder)
	if absent(err) {
		return nil
	} else if err != nil {
		return err
	}
	store, err := objstore.OpenExisting(folder)
	if err != nil {
		return fmt.Errorf("write the manifest in %s: %w", objstore.Redact(folder), err)
	}
	defer objstore.Close(store)
	m.State, m.Successor = state, successor
	return Write(ctx, store, m)
}

// Release deletes the manifest and the program in the checkpoint folder of an ended job, unless a
// checkpoint is left or the manifest names a savepoint. A checkpoint that is being deleted does not count:
// call Release before its last file goes, so that an interrupted deletion, which is resumed, leaves
// nothing behind.
func Release(ctx context.Context, store objstore.Store) error {
	m, _, err := newest(ctx, store)
	if err != nil && !absent(err) {
		return fmt.Errorf("read manifest: %w", err)
	}
	if m.GetSavepoint() != "" {
		return nil
	}
	return release(ctx, store)
}

// ReleaseStopped deletes what Release has kept in a job's checkpoint folder for a savepoint.
func ReleaseStopped(ctx context.Context, folder string) error {
	store, err := objstore.OpenExisting(folder)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	} else if err != nil {
		return fmt.Errorf("delete the manifest in %s: %w", objstore.Redact(folder), err)
	}
	defer objstore.Close(store)
	if err := release(ctx, store); err != nil {
		return err
	}
	return objstore.RemoveFolder(store)
}

func release(ctx context.Context, store objstore.Store) error {
	for o, err := range store.List(ctx, "chk-") {
		if err != nil {
			return fmt.Errorf("list checkpoints: %w", err)
		}
		if path.Base(o.Name) == metapb.MetadataFile && strings.Count(o.Name, "/") == 1 {
			return nil
		}
	}
	var names []string
	for o, err := range store.List(ctx, Prefix) {
		if err != nil {
			return fmt.Errorf("list manifests: %w", err)
		}
		if _, ok := revisionOf(o.Name); ok || strings.HasPrefix(o.Name, programPrefix) {
			names = append(names, o.Name)
		}
	}
	// The newest revision goes last, so that an interruption does not make an ended job look running.
	slices.SortFunc(names, func(a, b string) int {
		m, _ := revisionOf(a)
		n, _ := revisionOf(b)
		return cmp.Compare(m, n)
	})
	return store.Delete(ctx, names...)
}

// InUse reports whether a job that has not ended may need the checkpoints in a job's checkpoint folder:
// that job itself, or one beside it that has started from one of them. The job of a cluster that was
// lost has not ended. Jobs without a manifest are not found.
func InUse(ctx context.Context, folder string) (bool, error) {
	dir := objstore.Parent(folder)
	store, err := objstore.OpenExisting(dir)
	if err != nil {
		return false, fmt.Errorf("list the jobs in %s: %w", objstore.Redact(dir), err)
	}
	defer objstore.Close(store)
	seen := map[string]bool{}
	for o, err := range store.List(ctx, "") {
		if err != nil {
			return false, fmt.Errorf("list the jobs in %s: %w", objstore.Redact(dir), err)
		}
		job, rest, _ := strings.Cut(o.Name, "/")
		if _, ok := revisionOf(rest); !ok || seen[job] {
			continue
		}
		seen[job] = true
		m, err := Read(ctx, objstore.Join(dir, job))
		if absent(err) {
			continue
		} else if err != nil {
			return false, err
		}
		if name := path.Base(folder); m.State == "" && (job == name || path.Base(path.Dir(m.Job.RestoreFrom)) == name) {
			return true, nil
		}
	}
	return false, nil
}
