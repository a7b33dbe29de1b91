package run

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// Part is the part of a file that a reader of the keys in [From, To) needs: the tail, and the blocks
// with these keys. A sparse copy with only these bytes reads like the file, so after a rescale the
// subtasks that share a file need not each fetch all of it.
type Part struct {
	Run      Run
	File     int // index in Run.Files
	From, To []byte
}

// Parts returns the parts that an Iter over groups reads, in the order in which it opens their files.
func (r Run) Parts(groups stream.KeyGroupRange) (parts []Part) {
	visible, ok := r.Visible.Intersect(groups)
	if !ok {
		return nil
	}
	from, to := statebackend.GroupStart(visible.First), statebackend.GroupEnd(visible.Last)
	for n, f := range r.Files {
		if f.overlaps(from, to) {
			parts = append(parts, Part{r, n, from, to})
		}
	}
	return parts
}

// overlaps reports whether the file may have keys in [from, to).
func (f File) overlaps(from, to []byte) bool {
	return bytes.Compare(f.Largest, from) >= 0 && bytes.Compare(f.Smallest, to) < 0
}

// Whole reports whether the part has all keys of the file.
func (p Part) Whole() bool {
	f := p.Run.Files[p.File]
	return bytes.Compare(p.From, f.Smallest) <= 0 && bytes.Compare(p.To, f.Largest) > 0
}

// Open opens the file, and returns its tail, whose digest it has compared.
func (p Part) Open(ctx context.Context, open Opener) (r objstore.Reader, tail []byte, err error) {
	f := p.Run.Files[p.File]
	if r, err = p.Run.openFile(ctx, f, open); err != nil {
		return nil, nil, fileError("open", p.Run.ID, f.Name, err)
	}
	if tail, err = (&Table{run: p.Run.ID, file: f}).readTail(r, nil); err != nil {
		r.Close()
		return nil, nil, err
	}
	return r, tail, nil
}

// Blocks returns the offsets between which the blocks of the part are. It reads only the tail of r.
func (p Part) Blocks(ctx context.Context, r objstore.Reader) (from, to int64, err error) {
	f := p.Run.Files[p.File]
	if p.Whole() {
		return 0, f.Size - f.TailSize, nil
	}
	x, err := p.Run.ReadIndex(ctx, p.File, r, false)
	if err != nil {
		return 0, 0, err
	}
	from, to, err = x.span(p.From, p.To)
	return min(from, f.Size-f.TailSize), min(to, f.Size-f.TailSize), err
}

// Read fills b with the bytes of the file at off.
func (p Part) Read(r objstore.Reader, b []byte, off int64) error {
	name := p.Run.Files[p.File].Name
	switch err := objstore.ReadFull(r, b, off); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return &CorruptError{Run: p.Run.ID, File: name, Offset: off, What: "read", Want: fmt.Sprintf("%d bytes", len(b)), Got: "an earlier end of the file"}
	case err != nil:
		return fileError("copy", p.Run.ID, name, fmt.Errorf("read %d bytes at offset %d: %w", len(b), off, err))
	}
	return nil
}

// span returns the offsets of the first block that a reader of [lo, hi) loads, and of the first after
// it that it does not load. A reader stops at the first key from hi on, which may be in a further block.
func (x *Index) span(lo, hi []byte) (from, to int64, err error) {
	offset := func(key []byte, further int) (int64, error) {
		n, err := x.find(key)
		if err != nil || n+further >= x.blocks {
			return math.MaxInt64, err
		}
		b, err := x.place(n + further)
		return b.at, err
	}
	if from, err = offset(lo, 0); err != nil {
		return 0, 0, err
	}
	to, err = offset(hi, 2) // all keys of the block that find returns may be below hi
	return from, to, err
}

// Verify checks a copy of the part: by the digest of the file if it is whole, and otherwise by the
// digest of the tail and the checksums of the blocks.
func (p Part) Verify(ctx context.Context, r objstore.Reader) error {
	if p.Whole() {
		return verify(ctx, p.Run.ID, p.Run.Files[p.File], r, io.Discard)
	}
	x, err := p.Run.ReadIndex(ctx, p.File, r, false)
	if err != nil {
		return err
	}
	var c Cursor
	c.Seek(x, p.From, p.To)
	for ok := true; ok; {
		_, ok = c.Next()
	}
	return c.Err()
}
