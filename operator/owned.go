package operator

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// OwnedStore stores the files of Owned. The runtime provides it.
type OwnedStore interface {
	// Put stores b durably under a new name.
	Put(ctx context.Context, name string, b []byte) error
	// Get reads a file. The error is ErrNotOwned if it does not exist.
	Get(ctx context.Context, f *metapb.OwnedFile) ([]byte, error)
	// Delete deletes files of this job. Files that don't exist are no error.
	Delete(ctx context.Context, names ...string) error
	// List returns the names of this job's files that begin with prefix.
	List(ctx context.Context, prefix string) ([]string, error)
}

// ErrNotOwned means that a file which the state refers to does not exist.
var ErrNotOwned = errors.New("task-owned file does not exist")

// Owned holds files that one subtask of an operator stores next to the job's checkpoints,
// because they are too large for its state. The JobManager never deletes them; only the
// operator does. A snapshot lists the files that the subtask keeps. A restore may find that
// one of them is gone, and the operator must handle that. A sink, for example, deletes a
// file when it has written its content elsewhere.
//
// Files are named taskowned/{operator}-{incarnation}-{subtask}-{number}. {operator} is the
// first 12 hexadecimal digits of the SHA-256 of the uid. These names are persisted.
type Owned struct {
	s        *Setup
	kept     map[string]*metapb.OwnedFile
	restored map[string]*metapb.OwnedFile // of all subtasks in the snapshot
	number   int
}

const (
	ownedFolder = "taskowned/"
	ownedDigits = 12
)

// Owned declares that the operator stores files of its own.
func (s *Setup) Owned() *Owned {
	if s.owned == nil {
		s.owned = &Owned{s: s, kept: map[string]*metapb.OwnedFile{}, restored: map[string]*metapb.OwnedFile{}}
		for _, f := range s.o.Owned {
			s.owned.restored[f.Name] = f
		}
	}
	return s.owned
}

func (o *Owned) prefix() string {
	sum := sha256.Sum256([]byte(o.s.o.UID))
	return ownedFolder + hex.EncodeToString(sum[:])[:ownedDigits] + "-"
}

// Upload is a file that is being written.
type Upload struct {
	o    *Owned
	file *metapb.OwnedFile
	done chan error
}

// Put starts to write a file. b must not be changed before Wait has returned.
func (o *Owned) Put(b []byte) *Upload {
	rt := o.s.o.Runtime
	sum := sha256.Sum256(b)
	u := &Upload{o: o, done: make(chan error, 1), file: &metapb.OwnedFile{
		Name: fmt.Sprintf("%s%d-%d-%d", o.prefix(), rt.Incarnation, rt.Subtask, o.number),
		Size: uint64(len(b)), Digest: sum[:],
	}}
	o.number++
	store, ctx := o.s.o.OwnedStore, rt.Context
	if store == nil {
		u.done <- errors.New("this subtask has no store for task-owned files")
		return u
	}
	go func() { u.done <- store.Put(ctx, u.file.Name, b) }()
	return u
}

// Wait waits until the file is durable and returns its name. From then on snapshots list
// the file. Only the goroutine of the subtask may call Wait, once.
func (u *Upload) Wait() (name string, err error) {
	if err := <-u.done; err != nil {
		return "", fmt.Errorf("write task-owned file %s of %d bytes: %w", u.file.Name, u.file.Size, err)
	}
	u.o.kept[u.file.Name] = u.file
	return u.file.Name, nil
}

// Keep makes snapshots list the restored file name, because this subtask now has the state
// that refers to it. Other names are ignored.
func (o *Owned) Keep(name string) {
	if f := o.restored[name]; f != nil {
		o.kept[name] = f
	}
}

// Foreign reports whether the kept file name is in the snapshot that the job was started from. The
// owner of that snapshot may delete it after the job's first checkpoint, so that checkpoint should
// not need the file any more.
func (o *Owned) Foreign(name string) bool { return o.kept[name].GetBasePath() != "" }

// Get reads a file that is kept. The error is ErrNotOwned if it does not exist.
func (o *Owned) Get(name string) ([]byte, error) { return o.Getter(name)() }

// Getter returns a function that reads a file as Get does. The function may be called in
// any goroutine, also after Forget.
func (o *Owned) Getter(name string) func() ([]byte, error) {
	f, store, ctx := o.kept[name], o.s.o.OwnedStore, o.s.o.Runtime.Context
	return func() ([]byte, error) {
		if f == nil || store == nil {
			return nil, fmt.Errorf("%w: %s", ErrNotOwned, name)
		}
		b, err := store.Get(ctx, f)
		if err != nil {
			return nil, fmt.Errorf("read task-owned file %s: %w", name, err)
		}
		if sum := sha256.Sum256(b); !bytes.Equal(sum[:], f.Digest) {
			err := fmt.Errorf("task-owned file %s is damaged: %d bytes with digest %x, want %d with %x", name, len(b), sum, f.Size, f.Digest)
			return nil, statebackend.Suspect("", cmp.Or(f.File, f.Name), err)
		}
		return b, nil
	}
}

// Forget removes files from later snapshots. It returns the names of those that this job
// may delete.
func (o *Owned) Forget(names ...string) (mine []string) {
	for _, name := range names {
		if f := o.kept[name]; f != nil && f.BasePath == "" {
			mine = append(mine, name)
		}
		delete(o.kept, name)
	}
	return mine
}

// Remove deletes files that were forgotten. Call it after a checkpoint without them has
// completed; before that a restore may still need them.
func (o *Owned) Remove(names ...string) error {
	if len(names) == 0 {
		return nil
	}
	if err := o.s.o.OwnedStore.Delete(o.s.o.Runtime.Context, names...); err != nil {
		return fmt.Errorf("remove %d task-owned files: %w", len(names), err)
	}
	return nil
}

// Sweep deletes files of older incarnations that the snapshot does not list. They are left
// over from attempts that have failed. One subtask calls it.
func (o *Owned) Sweep() error {
	store, rt := o.s.o.OwnedStore, o.s.o.Runtime
	if store == nil {
		return nil
	}
	all, err := store.List(rt.Context, o.prefix())
	if err != nil {
		return fmt.Errorf("list task-owned files: %w", err)
	}
	var old []string
	for _, name := range all {
		var incarnation uint64
		_, err := fmt.Sscanf(strings.TrimPrefix(name, o.prefix()), "%d-", &incarnation)
		if err == nil && incarnation < rt.Incarnation && o.restored[name] == nil {
			old = append(old, name)
		}
	}
	if err := store.Delete(rt.Context, old...); err != nil {
		return fmt.Errorf("delete %d task-owned files of older attempts: %w", len(old), err)
	}
	return nil
}

// list returns the files for a snapshot.
func (o *Owned) list() (all []*metapb.OwnedFile) {
	for _, f := range o.kept {
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b *metapb.OwnedFile) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
