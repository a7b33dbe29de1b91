package exchange

import (
	"context"
	"fmt"
	"slices"
)

// pieceReader.Next returns one piece at a time, so the records need not fit into memory. The reader keeps two blocks of
// 256 KiB ahead of the consumer (a block is larger if a single record is). Next compares each piece's checksum. Only
// the digest of the whole source shows that the object is the right one. It is compared before the last block is
// returned.
//
// If a new barrier overtakes records that have not been consumed yet, the new checkpoint copies them in the
// background (PieceSource.CopyFrom). It does not refer to the old object, so that each checkpoint's records in flight are
// in its own folder and are deleted with it, and a foreign snapshot is not needed for longer than it takes to consume
// it. Until then acks list the old object as still read, so that it is not deleted. The copy reads the source from
// its beginning and compares the digest, so no checkpoint completes that contains unverified bytes.
//
// A copy may contain records of other key groups: the sources of old subtasks are shared, and only user code could
// remove all records of other subtasks. So a restore must use only the records whose keys belong to the key groups of
// the subtask that wrote the snapshot.

// pieceReader reads sources one after the other, some blocks ahead of Next.
type pieceReader struct {
	// Immutable after newPieceReader.
	sources []PieceSource
	wake    func()
	stop    context.CancelFunc
	done    chan struct{} // closed when the goroutine has returned

	full chan block  // blocks that were read, in order; closed after the last one
	free chan []byte // buffers for the next blocks

	// Owned by the goroutine that calls Next.
	block block   // its pieces are being returned
	left  []byte  // remaining pieces of block
	taken []int64 // see Taken
	over  bool
}

// block holds some pieces of a source, or the error of reading them.
type block struct {
	source int
	pieces []byte
	err    error
}

// blocks is the number of blocks that are read ahead.
const blocks = 2

// newPieceReader starts reading. wake is called, from the reader's goroutine, when a call of Next would have another
// result than before.
func newPieceReader(ctx context.Context, sources []PieceSource, wake func()) *pieceReader {
	ctx, stop := context.WithCancel(ctx)
	r := &pieceReader{
		sources: sources, wake: wake, stop: stop, done: make(chan struct{}), taken: make([]int64, len(sources)),
		full: make(chan block, blocks+2), free: make(chan []byte, blocks+1),
	}
	for range blocks + 1 {
		r.free <- nil
	}
	go r.run(ctx)
	return r
}

func (r *pieceReader) run(ctx context.Context) {
	defer close(r.done)
	take := func() ([]byte, error) {
		select {
		case b := <-r.free:
			return b, nil
		case <-ctx.Done():
			return nil, fmt.Errorf("read records in flight: %w", context.Cause(ctx))
		}
	}
	for i, s := range r.sources {
		err := s.scan(ctx, take, func(pieces []byte) error {
			r.full <- block{source: i, pieces: pieces} // does not block: there is room for all buffers and an error
			r.wake()
			return nil
		})
		if err != nil {
			r.full <- block{source: i, err: err}
			r.wake()
			return
		}
	}
	close(r.full)
	r.wake()
}

// Next returns the next piece and the number of its source. The piece is valid until the next call. Next does not
// block: p is nil if the next piece has not been read yet, or if there are no more (Over). After an error there are
// no more pieces.
func (r *pieceReader) Next() (p Piece, source int, err error) {
	for len(r.left) == 0 {
		if r.over || r.block.err != nil {
			return nil, r.block.source, r.block.err
		}
		if b := r.block.pieces; b != nil {
			r.block.pieces = nil
			if cap(b) > 2*blockBytes { // it held a large record
				b = nil
			}
			r.free <- b
		}
		select {
		case b, ok := <-r.full:
			if !ok {
				r.over = true
				return nil, 0, nil
			}
			r.block, r.left = b, b.pieces // empty if the block ends inside its first record
		default:
			return nil, 0, nil
		}
	}
	p, rest, err := cutPiece(r.left)
	if err != nil {
		r.block.err = fmt.Errorf("%s: %w", r.sources[r.block.source].name(), err)
		r.left = nil
		return nil, r.block.source, r.block.err
	}
	r.left = rest
	r.taken[r.block.source] += int64(len(p))
	return p, r.block.source, nil
}

// Over reports whether Next has returned all pieces.
func (r *pieceReader) Over() bool { return r.over }

// Taken returns the number of bytes of each source that Next has returned. A checkpoint must store the remaining ones.
func (r *pieceReader) Taken() []int64 { return slices.Clone(r.taken) }

// Close stops reading and waits for the reader's goroutine.
func (r *pieceReader) Close() {
	r.stop()
	<-r.done
}
