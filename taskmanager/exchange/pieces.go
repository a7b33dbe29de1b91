package exchange

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// pieceFlags returns the flags of the pieces that this edge writes.
func (e *edgeCore) pieceFlags() (flags uint8) {
	if e.keyed {
		flags |= flagHashes
	}
	if e.timed {
		flags |= flagTimes
	}
	return flags
}

// frames encodes the records of batch from index from on, and passes the frames to give. The error is a record
// that is larger than maxRecordBytes; the records before it have been passed.
func (e *edgeCore) frames(batch any, from int, give func(*frame)) error {
	b := viewOf(batch)
	for from < len(b.Values) {
		f := newFrame(frameBytes)
		n, err := e.encodeSome(f, batch, from, len(b.Values)-from)
		if err != nil {
			f.release()
			return err
		}
		give(f)
		from += n
	}
	return nil
}

// sampled is the number of records of a batch that sizeOf encodes.
const sampled = 4

// sizeOf estimates the encoded size of batch. It encodes some records into scratch, and returns that buffer.
func (e *edgeCore) sizeOf(batch any, scratch []byte) (bytes int, used []byte) {
	b := viewOf(batch)
	n := len(b.Values)
	k := min(n, sampled)
	used = scratch[:0]
	for i := range k {
		at := i * n / k
		used = e.typed.encodeValues(used, batch, at, at+1)
	}
	return 8*len(b.Hashes) + 8*len(b.Times) + len(used)*n/max(1, k), used
}

// AppendPieces appends the records of batch to dst.
func AppendPieces(dst []byte, e AnyEdge, batch any) ([]byte, error) {
	err := e.core().frames(batch, 0, func(f *frame) {
		dst = f.AppendPiece(dst)
		f.release()
	})
	return dst, err
}

// AppendPiece appends the records of a data frame to dst, as a piece.
func (f *frame) AppendPiece(dst []byte) []byte {
	flags, in, _, _, err := f.records()
	if err != nil { // the peer has sent a wrong frame; Gate.decode finds that too and fails the peer
		return dst
	}
	return AppendPiece(dst, flags, int(f.header().count), in)
}

// decodePiece is decode for records of a checkpoint, which another version of the program may have written.
func (e *edgeCore) decodePiece(f *frame, free any) (any, error) {
	h := f.header()
	if h.flags == e.pieceFlags() {
		return e.decode(f, free)
	}
	if e.timed && h.flags&flagTimes == 0 {
		return nil, fmt.Errorf("%w: the records in flight have no event times, the edge of %v has", statebackend.ErrSchema, e.recordType)
	}
	batch := free
	if batch == nil {
		batch = e.newBatch(int(h.count))
	}
	b := viewOf(batch)
	in, n := f.payload(), int(h.count)
	for _, part := range []struct {
		flag uint8
		to   func(v uint64)
	}{
		{flagHashes, func(uint64) {}}, // skipped: the edge has no keys any more
		{flagTimes, func(v uint64) {
			if e.timed {
				b.Times = append(b.Times, int64(v))
			}
		}},
	} {
		if h.flags&part.flag == 0 {
			continue
		}
		if len(in) < 8*n {
			return nil, fmt.Errorf("%w: %d bytes for %d hashes or times", errFrame, len(in), n)
		}
		for i := range n {
			part.to(binary.LittleEndian.Uint64(in[8*i:]))
		}
		in = in[8*n:]
	}
	if err := e.decodeRecords(batch, in, n); err != nil {
		return nil, err
	}
	if e.keyed {
		b.Hashes = e.typed.hashValues(b.Hashes, batch)
	}
	return batch, nil
}

// keepOnly gives the records of batch their traces, which may be nil, removes those of other key groups, and
// returns the number of records left. On an edge without keys it removes none. rekey is StoredChannel.Rekey.
func (e *edgeCore) keepOnly(batch any, traces []string, groups stream.KeyGroupRange, rekey bool) (left int, err error) {
	b := viewOf(batch)
	b.Traces = traces
	if !e.keyed {
		return len(b.Values), nil
	}
	e.clip(batch, groups)
	hashes := e.typed.hashValues(make([]uint64, 0, b.Len()), batch)
	if rekey {
		copy(b.Hashes, hashes)
	} else if !slices.Equal(hashes, b.Hashes) {
		// The keyed state was distributed by the old hash, so this subtask may not own the new key's state.
		return 0, operator.Fatal(fmt.Errorf("a record in flight when the checkpoint was taken has another key now (%v): "+
			"start from a savepoint, which has no records in flight, to change the key; or start from this checkpoint with parallelism 1 "+
			"for this operator, which then has all keys, and rescale when these records are processed", e.recordType))
	}
	return b.Len(), nil
}

// clipped returns pieces with those records of p that belong to groups.
// The only user code it calls is the codec, which any goroutine may call. It does not call
// Hash: without hashes in the piece it returns p.
func (e *edgeCore) clipped(p Piece, groups stream.KeyGroupRange) ([]byte, error) {
	if !e.keyed || p.Flags() != e.pieceFlags() {
		return p, nil
	}
	f := frameOfPiece(p)
	defer f.release()
	batch, err := e.decode(f, nil)
	if err != nil {
		return nil, err
	}
	e.clip(batch, groups)
	if viewOf(batch).Len() == p.Records() {
		return p, nil
	}
	return AppendPieces(nil, e.typed, batch)
}

// frameOfPiece returns a data frame with the records of a piece.
func frameOfPiece(p Piece) *frame {
	f := newFrame(len(p.Payload()))
	header{kind: dataFrame, flags: p.Flags(), count: uint16(p.Records())}.put(f.buf)
	f.buf = append(f.buf, p.Payload()...)
	return f
}

// from returns a function that converts encoded records of another schema; nil if they need no conversion.
// An empty schema is the edge's own.
func (e *edgeCore) from(schema []byte) (codec.Mover, error) {
	if len(schema) == 0 {
		return nil, nil
	}
	return e.codec.From(schema)
}
