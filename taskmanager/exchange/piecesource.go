package exchange

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
)

// PieceSource holds the pieces of one channel state: a part of an object, or inline bytes.
type PieceSource struct {
	Store objstore.Store // of the object; nil if the pieces are inline
	// Name is the object's name in the list of objects that an ack reports as still read. It is relative to the job's
	// checkpoint folder, or absolute for objects elsewhere.
	Name  string
	State *metapb.ChannelState
}

// Size returns the size of all pieces in bytes.
func (s PieceSource) Size() int64 {
	if s.State.File == "" {
		return int64(len(s.State.Pieces))
	}
	return int64(s.State.Size)
}

// blockBytes is the size of a read. With two blocks read ahead, a loop that processes 1 GB/s does not wait for a
// store that responds in 0.25 ms. The blocks are small enough to be still in the CPU's cache when they are
// processed.
const blockBytes = 256 << 10

// inline implements objstore.Reader for inline pieces.
type inline struct{ *bytes.Reader }

func (inline) Close() error { return nil }

// open opens the source's object. Its pieces begin at offset.
func (s PieceSource) open(ctx context.Context) (r objstore.Reader, offset int64, err error) {
	c := s.State
	if c.File == "" {
		return inline{bytes.NewReader(c.Pieces)}, 0, nil
	}
	if r, err = s.Store.Open(ctx, c.File); err != nil {
		return nil, 0, err
	}
	if end := c.Offset + c.Size; end < c.Offset || end > uint64(r.Size()) {
		return nil, 0, errors.Join(fmt.Errorf("%w: %s has %d bytes, bytes %d to %d are wanted", statebackend.ErrCorrupt, c.File, r.Size(), c.Offset, end), r.Close())
	}
	return r, int64(c.Offset), nil
}

// scan reads the source from its beginning, and passes it to give in blocks of whole pieces. take returns the buffer
// for each block; give owns it afterwards. scan compares the digest of the source before it passes the last block.
func (s PieceSource) scan(ctx context.Context, take func() ([]byte, error), give func(pieces []byte) error) (err error) {
	defer func() {
		if errors.Is(err, statebackend.ErrCorrupt) || errors.Is(err, objstore.ErrNotFound) {
			err = statebackend.Suspect("", s.State.File, err)
		}
	}()
	r, offset, err := s.open(ctx)
	if err != nil {
		return err
	}
	defer r.Close()
	hash, size := sha256.New(), s.Size()
	var begun []byte // first part of a piece, from the last block
	need := 0        // size of that piece; 0: not known yet
	for at := int64(0); at < size; {
		if err := context.Cause(ctx); err != nil {
			return fmt.Errorf("read records in flight: %w", err)
		}
		block, err := take()
		if err != nil {
			return err
		}
		block = append(block[:0], begun...)
		n := int(min(int64(max(blockBytes, need)-len(begun)), size-at))
		block = slices.Grow(block, n)[:len(begun)+n]
		fresh := block[len(begun):]
		if err := objstore.ReadFull(r, fresh, offset+at); err != nil {
			return fmt.Errorf("read records in flight of %s: %w", s.name(), err)
		}
		hash.Write(fresh)
		at += int64(n)
		var ends int
		if ends, need, err = whole(block); err != nil {
			return fmt.Errorf("%s: %w", s.name(), err)
		}
		begun = append(begun[:0], block[ends:]...)
		if at == size {
			if sum := hash.Sum(nil); !bytes.Equal(sum, s.State.Digest) {
				return fmt.Errorf("%w: the digest of %s differs from that in the checkpoint", statebackend.ErrCorrupt, s.name())
			}
			if len(begun) > 0 {
				return fmt.Errorf("%s: %w: it ends inside a piece", s.name(), ErrPiece)
			}
		}
		if err := give(block[:ends]); err != nil {
			return err
		}
	}
	return nil
}

func (s PieceSource) name() string {
	if s.State.File == "" {
		return "the checkpoint's inline records"
	}
	return s.State.File
}

// CopyFrom writes the pieces from byte from on to w. keep, if not nil, is called for each piece and returns the
// pieces to write instead.
func (s PieceSource) CopyFrom(ctx context.Context, from int64, keep func(Piece) ([]byte, error), w *PieceWriter) error {
	var buffer []byte
	at := int64(0)
	return s.scan(ctx, func() ([]byte, error) { return buffer, nil }, func(pieces []byte) error {
		buffer = pieces
		for len(pieces) > 0 {
			p, rest, err := cutPiece(pieces)
			if err != nil {
				return fmt.Errorf("%s: %w", s.name(), err)
			}
			kept := []byte(p)
			if at >= from && keep != nil {
				if kept, err = keep(p); err != nil {
					return fmt.Errorf("%s: %w", s.name(), err)
				}
			}
			if at >= from {
				if err := w.Write(kept); err != nil {
					return err
				}
			}
			at += int64(len(p))
			pieces = rest
		}
		return nil
	})
}
