package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// OwnedPart is a task-owned file that the state of a subtask refers to. A checkpoint is not
// damaged if such a file is missing: the operator has deleted it, because it no longer
// needs it. In a self-contained snapshot the file is a copy that only the snapshot uses, so
// it must exist.
type OwnedPart struct {
	At   Problem // its place, for errors
	sub  *metapb.SubtaskSnapshot
	File *metapb.OwnedFile
	Must bool // a missing file is damage
}

// OwnedParts returns the task-owned files of m.
func OwnedParts(m *metapb.CheckpointMetadata, selfContained bool) (parts []OwnedPart) {
	for _, op := range m.Operators {
		for _, sub := range op.Subtasks {
			for _, f := range sub.Owned {
				at := Problem{Operator: op.Uid, Subtask: int(sub.Index), Run: "task-owned file", File: cmp.Or(f.File, f.Name)}
				parts = append(parts, OwnedPart{at, sub, f, selfContained && f.BasePath == ""})
			}
		}
	}
	return parts
}

// Place returns the name of the file in its folder.
func (p OwnedPart) Place() string { return cmp.Or(p.File.File, p.File.Name) }

// Verify checks size and digest. there is false if the file does not exist and need not.
func (p OwnedPart) Verify(ctx context.Context, open run.Opener) (there bool, err error) {
	r, err := open(ctx, p.Place())
	if errors.Is(err, objstore.ErrNotFound) && !p.Must {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer r.Close()
	damaged := func(what, want, got string) error {
		return &run.CorruptError{Run: p.At.Run, File: p.Place(), What: what, Want: want, Got: got}
	}
	if uint64(r.Size()) != p.File.Size {
		return true, damaged("size in bytes", fmt.Sprint(p.File.Size), fmt.Sprint(r.Size()))
	}
	hash := sha256.New()
	if err := copyBytes(ctx, hash, io.NewSectionReader(r, 0, r.Size())); err != nil {
		return true, err
	}
	if got := hash.Sum(nil); !bytes.Equal(got, p.File.Digest) {
		return true, damaged("digest", fmt.Sprintf("%x", p.File.Digest), fmt.Sprintf("%x", got))
	}
	return true, nil
}

// ownedSuffix is the end of the names of task-owned files in a savepoint.
const ownedSuffix = ".owned"

// copyOwned copies the task-owned files that still exist, and verifies the copies. The
// others are removed from m.
func (c *copier) copyOwned(ctx context.Context, m *metapb.CheckpointMetadata) error {
	parts := OwnedParts(m, c.s.Meta.SelfContained)
	copied := make([]bool, len(parts))
	tasks := make([]task, len(parts))
	for i, p := range parts {
		buffers := 2 * int64(min(p.File.Size, uploadBuffer)) // of the stores' reader and writer
		tasks[i] = task{buffers, func() (err error) {
			copied[i], err = c.copyOwnedFile(ctx, p)
			return err
		}}
		p.sub.Owned = nil
	}
	if err := c.fileScheduler().run(ctx, tasks); err != nil {
		return err
	}
	for i, p := range parts {
		if copied[i] {
			p.sub.Owned = append(p.sub.Owned, p.File)
		}
	}
	return nil
}

// copyOwnedFile copies and verifies one file, and reports whether it still exists.
func (c *copier) copyOwnedFile(ctx context.Context, p OwnedPart) (there bool, err error) {
	open := c.s.Opener(p.File.BasePath)
	if there, p.At.Err = p.Verify(ctx, open); p.At.Err != nil {
		return false, &p.At
	}
	if !there {
		return false, nil
	}
	name := run.File{Name: p.File.Name}.Base() + ownedSuffix // unique, because the names in one folder are
	switch p.At.Err = c.copyFile(ctx, open, p.Place(), name); {
	case errors.Is(p.At.Err, objstore.ErrNotFound) && !p.Must:
		c.t.forget(name)
		return false, nil // deleted just now
	case p.At.Err != nil:
		return false, &p.At
	}
	p.File.File, p.File.BasePath = name, ""
	_, err = p.Verify(ctx, c.t.store.Open) // an error of the copy, not of the source
	return true, err
}
