package task

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
)

// ownedStore returns the store for files of operators, which is the job's checkpoint folder; nil if there is none.
func (t *Task) ownedStore() operator.OwnedStore {
	if t.o.Store == nil {
		return nil
	}
	return ownedStore{t.o.Store}
}

// ownedStore implements operator.OwnedStore.
type ownedStore struct{ store objstore.Store }

// Put implements operator.OwnedStore. Each name is used once. So if the store does not know whether it has stored the
// file, and a file of that name and size exists, it is this one.
func (s ownedStore) Put(ctx context.Context, name string, b []byte) error {
	err := objstore.Put(ctx, s.store, name, bytes.NewReader(b))
	if !errors.Is(err, objstore.ErrUnknown) {
		return err
	}
	r, opened := s.store.Open(ctx, name)
	if opened != nil {
		return err
	}
	defer r.Close()
	if r.Size() != int64(len(b)) {
		return err
	}
	return nil // Get compares the digest
}

// maxOwned is the size of the largest file that Get reads, in bytes.
const maxOwned = 1 << 30

// Get implements operator.OwnedStore.
func (s ownedStore) Get(ctx context.Context, f *metapb.OwnedFile) ([]byte, error) {
	b, err := s.get(ctx, f)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, fmt.Errorf("%w: %w", operator.ErrNotOwned, statebackend.Suspect("", cmp.Or(f.File, f.Name), err))
	}
	return b, err
}

func (s ownedStore) get(ctx context.Context, f *metapb.OwnedFile) ([]byte, error) {
	if f.Size > maxOwned {
		return nil, fmt.Errorf("a task-owned file of %d bytes is too large", f.Size)
	}
	store := s.store
	if f.BasePath != "" {
		from, err := objstore.OpenShared(f.BasePath)
		if err != nil {
			return nil, err
		}
		defer objstore.Close(from)
		store = from
	}
	return objstore.Get(ctx, store, cmp.Or(f.File, f.Name), int64(f.Size))
}

// Delete implements operator.OwnedStore.
func (s ownedStore) Delete(ctx context.Context, names ...string) error {
	return s.store.Delete(ctx, names...)
}

// List implements operator.OwnedStore.
func (s ownedStore) List(ctx context.Context, prefix string) (names []string, err error) {
	for info, err := range s.store.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		names = append(names, info.Name)
	}
	return names, nil
}
