package blob

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/weirstream/weir/statebackend/objstore"
)

// Hierarchy is implemented by a Bucket that may have real folders, which remain after their objects
// are deleted.
type Hierarchy interface {
	// CheckKey returns an error that wraps objstore.ErrName if no object can have this key.
	CheckKey(key string) error
	// DeleteFolder deletes the folder with this key if it is empty, and never an object. It reports
	// whether the folder is gone, so that its parent may be empty.
	DeleteFolder(ctx context.Context, key string) (gone bool, err error)
}

// begin is objstore.Begin for a new object. It also checks the bucket's own limits, which a staged
// object must not meet only when it is published.
func (s *Store) begin(ctx context.Context, verb, name string) error {
	if err := objstore.Begin(ctx, verb, name); err != nil {
		return err
	}
	if h, ok := s.bucket.(Hierarchy); ok {
		if err := h.CheckKey(s.prefix + name); err != nil {
			return fmt.Errorf("%s object %s: %w", verb, name, err)
		}
	}
	return nil
}

// CheckName returns an error that wraps objstore.ErrName if no object can have this name.
func (s *Store) CheckName(name string) error { return s.begin(context.Background(), "name", name) }

// prune deletes the folders of deleted objects that have become empty, except the store's own.
func (s *Store) prune(ctx context.Context, deleted []string) error {
	h, ok := s.bucket.(Hierarchy)
	if !ok {
		return nil
	}
	folders := map[string]bool{}
	for _, name := range deleted {
		folders[path.Dir(name)] = true
	}
	for _, folder := range slices.Sorted(maps.Keys(folders)) {
		for gone := true; gone && folder != "."; folder = path.Dir(folder) {
			var err error
			if gone, err = h.DeleteFolder(ctx, s.prefix+folder); err != nil {
				return fmt.Errorf("delete folder %s: %w", folder, err)
			}
		}
	}
	return nil
}

// RemoveFolder implements the method for objstore.RemoveFolder.
func (s *Store) RemoveFolder() error {
	h, ok := s.bucket.(Hierarchy)
	if !ok || s.prefix == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	if _, err := h.DeleteFolder(ctx, strings.TrimSuffix(s.prefix, "/")); err != nil {
		return fmt.Errorf("delete folder %s: %w", s.location, err)
	}
	return nil
}
