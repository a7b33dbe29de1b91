package exchange

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// PieceWriter writes a subtask's records in flight for one checkpoint. It writes one part after the other to one object
// or, without a store, to memory.
type PieceWriter struct {
	name   string          // of the object
	object objstore.Writer // nil: the parts are inline
	out    *bufio.Writer   // to object

	offset uint64 // of the next piece
	// Of the present part.
	sum     hash.Hash
	records uint64
	inline  []byte
}

// NewPieceWriter creates the object name in store. If store is nil the parts are inline.
func NewPieceWriter(ctx context.Context, store objstore.Store, name string) (*PieceWriter, error) {
	w := &PieceWriter{name: name, sum: sha256.New()}
	if store == nil {
		return w, nil
	}
	var err error
	if w.object, err = store.Create(ctx, name); err != nil {
		return nil, err
	}
	w.out = bufio.NewWriterSize(w.object, blockBytes)
	return w, nil
}

// Write appends pieces to the present part.
func (w *PieceWriter) Write(pieces []byte) error {
	for b := pieces; len(b) > 0; {
		size, err := sizeOf(b)
		if err != nil || size == 0 || size > len(b) {
			panic(fmt.Sprintf("weir: BUG: %d of %d bytes to write are no valid piece: %v", len(b), len(pieces), err))
		}
		w.records += uint64(binary.LittleEndian.Uint16(b[6:]))
		b = b[size:]
	}
	w.sum.Write(pieces)
	if w.object == nil {
		w.inline = append(w.inline, pieces...)
	} else if _, err := w.out.Write(pieces); err != nil {
		return fmt.Errorf("write records in flight to %s: %w", w.name, err)
	}
	w.offset += uint64(len(pieces))
	return nil
}

// Part writes the next part: write calls Write for its pieces. Part sets the location, size and digest in state, and
// reports whether the part has records.
func (w *PieceWriter) Part(state *metapb.ChannelState, write func() error) (any bool, err error) {
	begin := w.offset
	w.records, w.inline = 0, nil
	w.sum.Reset()
	if err := write(); err != nil {
		return false, err
	}
	state.Records, state.Size, state.Digest = w.records, w.offset-begin, w.sum.Sum(nil)
	if w.object == nil {
		state.Pieces = w.inline
	} else {
		state.File, state.Offset = w.name, begin
	}
	return w.records > 0, nil
}

// Bytes returns the number of bytes written.
func (w *PieceWriter) Bytes() uint64 { return w.offset }

// Commit makes the object durable and visible.
func (w *PieceWriter) Commit(ctx context.Context) error {
	if w.object == nil || w.offset == 0 {
		return w.Abort()
	}
	if err := w.out.Flush(); err != nil {
		return fmt.Errorf("write records in flight to %s: %w", w.name, err)
	}
	return w.object.Commit(ctx)
}

// Abort drops the object. After Commit it does nothing.
func (w *PieceWriter) Abort() error {
	if w.object == nil {
		return nil
	}
	return w.object.Abort()
}
