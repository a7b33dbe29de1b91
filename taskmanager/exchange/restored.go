package exchange

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// StoredChannel holds records of a checkpoint that were in flight to one input of an old subtask.
type StoredChannel struct {
	Input  int // of the vertex
	Source PieceSource
	// Groups, on a hash edge, are the key groups of this subtask. Records of other key groups are skipped: other
	// subtasks read the same source.
	Groups stream.KeyGroupRange
	// All: every record in the source belongs to this subtask, so a new checkpoint can copy them without
	// decoding.
	All bool
	// Rekey: the subtask has all key groups, so it also takes a record whose key is no longer the stored one.
	Rekey bool
	// SkipFilter, if not nil, sees each piece before it is delivered or copied to a new checkpoint.
	SkipFilter SkipFilter
}

// SkipFilter returns p without the records that the job skips, or nil if none is left. traces,
// unless it is nil, has the trace of each remaining record. p is in the stored schema, and first is
// the number of its first record in the source. A SkipFilter is called from any goroutine.
type SkipFilter func(p Piece, first int64) (kept Piece, traces []string, err error)

// StoredRecords decodes the records of StoredChannels, in order. One goroutine uses it.
type StoredRecords struct {
	edges    []*edgeCore // by input
	channels []StoredChannel
	movers   []codec.Mover // by channel: converts records to the edge's schema; nil: not needed
	reader   *pieceReader
	read     []int64 // by channel: the number of records that reader has returned
	spare    []any   // by input: a used batch
}

// ReadStored is Gate.Restore for an operator without a gate, whose only input is e. wake is called when
// Poll may have another result than before. The caller must call Close.
func ReadStored(ctx context.Context, e AnyEdge, channels []StoredChannel, wake func()) (*StoredRecords, error) {
	return readStored(ctx, []*edgeCore{e.core()}, channels, wake)
}

func readStored(ctx context.Context, edges []*edgeCore, channels []StoredChannel, wake func()) (*StoredRecords, error) {
	r := &StoredRecords{edges: edges, channels: channels, read: make([]int64, len(channels)), spare: make([]any, len(edges))}
	sources := make([]PieceSource, len(channels))
	for i, c := range channels {
		move, err := edges[c.Input].from(c.Source.State.RecordSchema)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", statebackend.ErrSchema, err)
		}
		r.movers = append(r.movers, move)
		sources[i] = c.Source
	}
	r.reader = newPieceReader(ctx, sources, wake)
	return r, nil
}

// Restore gives the gate the records that were in flight. It must be called before the first Poll. Poll delivers
// these records before all others, in order. They are read in the background until ctx is done.
func (g *Gate) Restore(ctx context.Context, channels []StoredChannel) (err error) {
	g.owner.Touch()
	if len(channels) == 0 {
		return nil
	}
	if g.restored, err = readStored(ctx, g.edges, channels, g.wake); err != nil {
		return err
	}
	g.mu.Lock()
	g.reader = g.restored.reader
	g.mu.Unlock()
	return nil
}

// pollRestored is StoredRecords.Poll for the records of the gate.
func (g *Gate) pollRestored() (it Item, ok, over bool) {
	if it, ok, over = g.restored.Poll(); over {
		g.restored.Close()
		g.restored = nil
	}
	return it, ok, over
}

// Poll returns the next batch, or an Item with an error. ok is false if neither has been read yet, or if
// all records were delivered; then over is set.
func (r *StoredRecords) Poll() (it Item, ok, over bool) {
	for {
		p, i, err := r.reader.Next()
		switch {
		case err != nil:
			return r.failure(i, err), true, false
		case p == nil:
			return Item{}, false, r.reader.Over()
		}
		batch, left, err := r.batch(i, p)
		if err != nil {
			return r.failure(i, err), true, false
		}
		it := Item{Channel: Restored, Input: r.channels[i].Input, Batch: batch}
		if left > 0 {
			return it, true, false
		}
		if batch != nil {
			r.Release(it)
		}
	}
}

// Release recycles a batch that Poll has returned.
func (r *StoredRecords) Release(it Item) {
	r.edges[it.Input].recycle(it.Batch)
	r.spare[it.Input] = it.Batch
}

// Close stops reading.
func (r *StoredRecords) Close() { r.reader.Close() }

// failure returns the Item for an error of channel i.
func (r *StoredRecords) failure(i int, err error) Item {
	return Item{Channel: Restored, Err: fmt.Errorf("restore records in flight from %q: %w", r.channels[i].Source.State.FromUid, err)}
}

// batch decodes a piece of channel i. left is the number of its records that belong to this subtask.
func (r *StoredRecords) batch(i int, p Piece) (batch any, left int, err error) {
	c, first := r.channels[i], r.read[i]
	r.read[i] += int64(p.Records())
	var traces []string
	if c.SkipFilter != nil {
		if p, traces, err = c.SkipFilter(p, first); p == nil || err != nil {
			return nil, 0, err
		}
	}
	if move := r.movers[i]; move != nil {
		if p, err = movePiece(p, move); err != nil {
			return nil, 0, undecodable(err)
		}
	}
	e, free := r.edges[c.Input], r.spare[c.Input]
	r.spare[c.Input] = nil
	f := frameOfPiece(p)
	defer f.release()
	if batch, err = e.decodePiece(f, free); err != nil {
		return nil, 0, undecodable(err)
	}
	left, err = e.keepOnly(batch, traces, c.Groups, c.Rekey)
	return batch, left, err
}

// undecodable marks err as a corrupt piece if the records could not be decoded although the checksum is right. The
// object may belong to another job, which its digest would show only at the end.
func undecodable(err error) error {
	if errors.Is(err, errFrame) || errors.Is(err, codec.ErrShort) || errors.Is(err, codec.ErrMalformed) {
		return fmt.Errorf("%w: %w", ErrPiece, err)
	}
	return err
}

// releaseRestored recycles the batch of a restored item.
func (g *Gate) releaseRestored(it Item) {
	if g.restored != nil {
		g.restored.Release(it)
	} else {
		g.edges[it.Input].recycle(it.Batch)
	}
}

// StillReads returns the names of objects with restored records that the task has not consumed yet.
func (g *Gate) StillReads() (names []string) {
	if g.restored == nil {
		return nil
	}
	taken := g.restored.reader.Taken()
	for i, c := range g.restored.channels {
		if c.Source.Name != "" && taken[i] < c.Source.Size() && !slices.Contains(names, c.Source.Name) {
			names = append(names, c.Source.Name)
		}
	}
	return names
}

// unreadRestored returns the restored records that the task has not consumed yet.
func (g *Gate) unreadRestored() (all []Captured) {
	if g.restored == nil {
		return nil
	}
	taken := g.restored.reader.Taken()
	for i, c := range g.restored.channels {
		left := c.Source.Size() - taken[i]
		if left == 0 {
			continue
		}
		rest := &unread{source: c.Source, from: taken[i]}
		e, schema := g.edges[c.Input], c.Source.State.RecordSchema
		if !c.All {
			rest.keep = func(p Piece) ([]byte, error) { return e.clipped(p, c.Groups) }
		}
		if g.restored.movers[i] != nil {
			rest.keep = converting(e, schema, rest.keep)
		}
		if c.SkipFilter != nil {
			rest.keep = filtering(c.SkipFilter, g.restored.read[i], rest.keep)
		}
		all = append(all, Captured{Input: c.Input, Size: int(left), unread: rest})
	}
	return all
}

// filtering returns a function that filters consecutive pieces, of which the first begins with
// record next, and passes the rest to keep unless that is nil. In the copy a skipped record would
// have another position, so its skip would no longer apply.
func filtering(filter SkipFilter, next int64, keep func(Piece) ([]byte, error)) func(Piece) ([]byte, error) {
	return func(p Piece) ([]byte, error) {
		kept, _, err := filter(p, next)
		if next += int64(p.Records()); kept == nil || err != nil || keep == nil {
			return kept, err
		}
		return keep(kept)
	}
}

// converting returns a function that converts a piece from schema to that of the edge, and passes it
// to keep unless that is nil. Checkpoints store restored records in the program's own schema, so
// that the next program does not skip this one's changes of fields.
func converting(e *edgeCore, schema []byte, keep func(Piece) ([]byte, error)) func(Piece) ([]byte, error) {
	move, err := e.from(schema) // not the gate's mover: this one runs in another goroutine
	return func(p Piece) ([]byte, error) {
		if err != nil {
			return nil, err
		}
		p, err := movePiece(p, move)
		if err != nil || keep == nil {
			return p, undecodable(err)
		}
		return keep(p)
	}
}
