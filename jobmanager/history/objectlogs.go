package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/statebackend/objstore"
)

// objectLogs implements logStore on an object store, which can't append. A log is a sequence of
// objects, called pieces, that each hold a few seconds of lines. A piece is named after the numbers
// of its first and last line and the epoch of its writer. Small pieces are merged from time to
// time.
type objectLogs struct {
	store objstore.Store
	epoch uint64
	next  map[job.ID]*tail
}

// tail is the writer's state of one job's log: the buffered lines and the stored pieces.
type tail struct {
	first  uint64 // number of the first buffered line; 0 if not known yet
	n      uint64 // number of buffered lines
	lines  []byte
	pieces []piece // the stored pieces, in order
}

type piece struct {
	first, last, epoch uint64
	size               int64
}

const pieceName = "%016d-%016d-%x" + segmentSuffix

func (p piece) String() string { return fmt.Sprintf(pieceName, p.first, p.last, p.epoch) }

const (
	maxPieces      = 64               // number of pieces that a merge must save
	maxBuffered    = 4 << 20          // bytes of a log that may wait for the store
	requestTimeout = 10 * time.Second // a stalled store must not hold up the leader's shutdown
)

// piecesOf lists the valid pieces of a job's log in order. It leaves out pieces that a deposed
// leader wrote and pieces that a larger piece has replaced.
func (o *objectLogs) piecesOf(id job.ID) (all []piece, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	for info, err := range o.store.List(ctx, string(id)+"/") {
		if err != nil {
			return nil, fmt.Errorf("list log: %w", err)
		}
		p := piece{size: info.Size}
		if _, err := fmt.Sscanf(info.Name[len(id)+1:], pieceName, &p.first, &p.last, &p.epoch); err == nil &&
			p.first > 0 && p.last >= p.first {
			all = append(all, p)
		}
	}
	slices.SortFunc(all, func(a, b piece) int {
		return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(b.epoch, a.epoch), cmp.Compare(b.last, a.last))
	})
	counts := all[:0]
	for _, p := range all {
		if n := len(counts); n > 0 &&
			(p.epoch < counts[n-1].epoch || p.last <= counts[n-1].last && p.epoch == counts[n-1].epoch) {
			continue
		}
		counts = append(counts, p)
	}
	return counts, nil
}

// segments implements logStore.
func (o *objectLogs) segments(id job.ID) (all []segmentInfo, err error) {
	pieces, err := o.piecesOf(id)
	if err == nil && len(pieces) == 0 {
		err = fmt.Errorf("log of job %s: %w", id, fs.ErrNotExist)
	}
	return segmentsOf(pieces), err
}

func segmentsOf(pieces []piece) (all []segmentInfo) {
	for _, p := range pieces {
		all = append(all, segmentInfo{p.String(), p.first, p.size})
	}
	return all
}

// withStore implements logStore.
func (o *objectLogs) withStore(f func(objstore.Store) error) error { return f(o.store) }

// read implements logStore.
func (o *objectLogs) read(id job.ID, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	b, err := objstore.Get(ctx, o.store, string(id)+"/"+name, 2*maxBuffered)
	if errors.Is(err, objstore.ErrNotFound) {
		err = fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	return b, err
}

// write implements logStore.
func (o *objectLogs) write(id job.ID, line []byte, last bool) error {
	t := o.next[id]
	if t == nil {
		t = &tail{}
		o.next[id] = t
	}
	if len(t.lines) > maxBuffered {
		return errors.New("the log buffer is full because writes to the store keep failing; dropping events")
	}
	t.lines, t.n = append(t.lines, line...), t.n+1
	if last {
		return o.put(id, t)
	}
	return nil
}

// flush implements logStore.
func (o *objectLogs) flush() (err error) {
	for id, t := range o.next {
		if t.n > 0 {
			err = errors.Join(err, o.put(id, t))
		}
	}
	return err
}

// put writes the buffered lines as a new object. A write that returns an error may have been
// applied anyway. That is harmless: the next attempt writes an object with at least the same lines,
// and readers then ignore the earlier object.
func (o *objectLogs) put(id job.ID, t *tail) (err error) {
	if t.first == 0 {
		if t.pieces, err = o.piecesOf(id); err != nil {
			return err
		}
		t.first = 1
		if n := len(t.pieces); n > 0 {
			t.first = t.pieces[n-1].last + 1
		}
	}
	p := piece{t.first, t.first + t.n - 1, o.epoch, int64(len(t.lines))}
	if err := o.writePiece(id, p, t.lines); err != nil {
		return err
	}
	t.pieces, t.first, t.n, t.lines = append(t.pieces, p), p.last+1, 0, nil
	return o.compact(id, t)
}

// writePiece stores one piece. If the piece already exists, an earlier attempt has succeeded.
func (o *objectLogs) writePiece(id job.ID, p piece, lines []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if err := objstore.Put(ctx, o.store, string(id)+"/"+p.String(), bytes.NewReader(lines)); err != nil &&
		!errors.Is(err, objstore.ErrExists) {
		return fmt.Errorf("write log: %w", err)
	}
	return nil
}

// compact deletes the pieces that exceed maxLogBytes. It merges the others into objects of at most
// segmentBytes, once that saves maxPieces objects.
func (o *objectLogs) compact(id job.ID, t *tail) error {
	if n := excess(segmentsOf(t.pieces)); n > 0 {
		if err := o.remove(id, t.pieces[1:1+n]); err != nil {
			return err
		}
		t.pieces = slices.Delete(t.pieces, 1, 1+n)
	}
	groups := groupPieces(t.pieces)
	if len(t.pieces)-len(groups) < maxPieces {
		return nil
	}
	for i, old := range groups {
		if len(old) == 1 {
			continue
		}
		merged, err := o.merge(id, old)
		if err != nil {
			return err
		}
		t.pieces = slices.Replace(t.pieces, i, i+len(old), merged)
		if err := o.remove(id, old); err != nil {
			return err
		}
	}
	return nil
}

// groupPieces divides pieces into groups that have no gap and fit into a segment.
func groupPieces(pieces []piece) (groups [][]piece) {
	var size int64
	for i, p := range pieces {
		if i == 0 || size+p.size > segmentBytes || p.first > pieces[i-1].last+1 {
			groups = append(groups, nil)
			size = 0
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], p)
		size += p.size
	}
	return groups
}

// merge writes the lines of old as one piece. It gets the epoch of the last one, because a higher
// epoch would invalidate the pieces that follow.
func (o *objectLogs) merge(id job.ID, old []piece) (piece, error) {
	var lines []byte
	for i, p := range old {
		b, err := o.read(id, p.String())
		if err != nil {
			return piece{}, fmt.Errorf("read log: %w", err)
		}
		if i+1 < len(old) && old[i+1].first <= p.last { // drop the lines that a deposed leader wrote
			b = head(b, old[i+1].first-p.first)
		}
		lines = append(lines, b...)
	}
	last := old[len(old)-1]
	merged := piece{old[0].first, last.last, last.epoch, int64(len(lines))}
	return merged, o.writePiece(id, merged, lines)
}

// head returns the first n lines of b.
func head(b []byte, n uint64) []byte {
	end := 0
	for range n {
		end += bytes.IndexByte(b[end:], '\n') + 1
	}
	return b[:end]
}

func (o *objectLogs) remove(id job.ID, pieces []piece) error {
	names := make([]string, len(pieces))
	for i, p := range pieces {
		names[i] = string(id) + "/" + p.String()
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	return o.store.Delete(ctx, names...)
}

// forget implements logStore.
func (o *objectLogs) forget(id job.ID) error {
	delete(o.next, id)
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	var names []string
	for info, err := range o.store.List(ctx, string(id)+"/") {
		if err != nil {
			return fmt.Errorf("list log: %w", err)
		}
		names = append(names, info.Name)
	}
	return o.store.Delete(ctx, names...)
}
