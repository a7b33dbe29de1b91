package sst

import (
	"bytes"
	"container/heap"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// Limits for readahead, in bytes: for a whole scan, and for each of its tables.
const (
	maxAheadTotal = 16 << 20
	maxAhead      = 1 << 20
)

// Scan calls f, in key order, for the live entries of one column family whose keys are in [start,
// end). A nil end means no upper bound. Merge operands are joined by commas, as in Flink's lists.
// The slices are valid until f returns, and an error of f is returned unchanged.
//
// Scan seeks to start, and keeps blocks in memory only for the tables whose range contains the
// current key.
func Scan(ctx context.Context, tables []*Table, start, end []byte, f func(key, value []byte) error) error {
	s := scan{from: start, to: end, cursors: queue[*cursor]{less: func(a, b *cursor) bool { return a.key.before(&b.key) }}}
	for _, t := range tables {
		if t.file == nil {
			return inFile(t.name, errors.New("it can't be scanned before sst.ApplyManifest"))
		}
		if bytes.Compare(t.file.to, start) > 0 && s.inRange(t.file.from) {
			s.waiting = append(s.waiting, t)
		}
	}
	slices.SortFunc(s.waiting, func(a, b *Table) int { return bytes.Compare(a.file.from, b.file.from) })
	s.maxAhead = uint64(min(maxAhead, maxAheadTotal/max(1, len(s.waiting))))
	deletions, m := newDeletions(s.waiting), merger{emit: f}
	for n := 0; ; n++ {
		if n%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		if err := s.openTables(); err != nil {
			return err
		}
		if s.cursors.Len() == 0 || !s.inRange(s.cursors.all[0].key.user) {
			return m.finish()
		}
		c := s.cursors.all[0]
		if err := m.add(c, deletions.covers(&c.key)); err != nil {
			return err
		}
		if ok, err := c.next(nil); err != nil {
			return inFile(c.t.name, err)
		} else if ok {
			heap.Fix(&s.cursors, 0)
		} else {
			heap.Pop(&s.cursors)
		}
	}
}

// scan is the state of a call of Scan.
type scan struct {
	from, to []byte
	waiting  []*Table // not yet reached, by their first keys
	cursors  queue[*cursor]
	maxAhead uint64
}

func (s *scan) inRange(key []byte) bool { return s.to == nil || bytes.Compare(key, s.to) < 0 }

// openTables adds cursors for the tables that may have the next key.
func (s *scan) openTables() error {
	for ; len(s.waiting) > 0; s.waiting = s.waiting[1:] {
		t := s.waiting[0]
		if s.cursors.Len() > 0 && bytes.Compare(t.file.from, s.cursors.all[0].key.user) > 0 {
			break
		}
		c, err := newCursor(t, s.maxAhead)
		if err != nil {
			return inFile(t.name, err)
		}
		if ok, err := c.next(s.from); err != nil {
			return inFile(t.name, err)
		} else if ok && bytes.Compare(c.key.user, t.file.from) < 0 {
			return inFile(t.name, damaged("it has other keys than the MANIFEST says"))
		} else if ok {
			heap.Push(&s.cursors, c)
		}
	}
	return nil
}

// merger combines the entries of each key into one value. It receives them newest first.
type merger struct {
	emit    func(key, value []byte) error
	started bool
	key     []byte
	seq     uint64 // of the last entry
	done    bool   // the remaining entries of key are hidden
	// reversed holds the value so far with its bytes reversed, because each older operand must be
	// prepended to it.
	reversed []byte
	parts    int
}

// add merges the current entry of c. deleted tells whether a range deletion covers it.
func (m *merger) add(c *cursor, deleted bool) error {
	if !m.started || !bytes.Equal(c.key.user, m.key) {
		if err := m.finish(); err != nil {
			return err
		}
		m.started, m.key, m.done = true, append(m.key[:0], c.key.user...), false
	} else if c.key.seq == m.seq {
		return inFile(c.t.name, damaged("it has a key with the same sequence number as another file"))
	}
	if m.seq = c.key.seq; m.done {
		return nil
	}
	m.done = deleted || c.key.kind != kindMerge
	switch kind := c.key.kind; {
	case deleted, kind == kindDelete, kind == kindSingleDelete:
		return nil
	case kind == kindSet && m.parts == 0:
		return m.emit(m.key, c.value)
	case kind == kindBlobIndex:
		return inFile(c.t.name, unsupported("a value in a blob file (BlobDB)"))
	case kind != kindSet && kind != kindMerge:
		return inFile(c.t.name, unsupported("an entry of type %d", kind))
	case kind == kindMerge && !c.t.ingested && !strings.HasPrefix(c.t.mergeOp, "StringAppend"):
		return inFile(c.t.name, unsupported("the merge operator %.100q", c.t.mergeOp))
	case len(m.reversed)+len(c.value) >= javaio.MaxLength:
		return inFile(c.t.name, unsupported("a list of more than %d bytes", javaio.MaxLength))
	}
	if m.parts++; m.parts > 1 {
		m.reversed = append(m.reversed, ',')
	}
	m.reversed = append(m.reversed, c.value...)
	slices.Reverse(m.reversed[len(m.reversed)-len(c.value):])
	return nil
}

// finish emits the current key if it has merge operands.
func (m *merger) finish() error {
	if m.parts == 0 {
		return nil
	}
	value := m.reversed
	slices.Reverse(value)
	m.reversed, m.parts = value[:0], 0
	return m.emit(m.key, value)
}

// tombstone deletes the keys in [from, to) that have a lower sequence number.
type tombstone struct {
	from, to []byte
	seq      uint64
}

// deletions has the range deletions of a scan.
type deletions struct {
	waiting []tombstone      // not yet reached, by their first keys
	reached queue[tombstone] // the latest first
}

// newDeletions collects the range tombstones, and truncates each to the bounds of its table. This
// is necessary because a compaction may write the same untruncated tombstone into several tables. A
// later compaction may apply one of the copies and reset the sequence numbers of the surviving keys
// to zero, and the other copies must not delete those keys.
func newDeletions(tables []*Table) *deletions {
	d := &deletions{reached: queue[tombstone]{less: func(a, b tombstone) bool { return a.seq > b.seq }}}
	for _, t := range tables {
		for _, stone := range t.tombstones {
			if bytes.Compare(stone.from, t.file.from) < 0 {
				stone.from = t.file.from
			}
			if bytes.Compare(stone.to, t.file.to) > 0 {
				stone.to = t.file.to
			}
			if t.ingested {
				stone.seq = t.file.seq
			}
			d.waiting = append(d.waiting, stone)
		}
	}
	slices.SortFunc(d.waiting, func(a, b tombstone) int { return bytes.Compare(a.from, b.from) })
	return d
}

// covers reports whether an entry is deleted. The keys of successive calls must not descend.
func (d *deletions) covers(key *internalKey) bool {
	for ; len(d.waiting) > 0 && bytes.Compare(d.waiting[0].from, key.user) <= 0; d.waiting = d.waiting[1:] {
		heap.Push(&d.reached, d.waiting[0])
	}
	for d.reached.Len() > 0 && bytes.Compare(d.reached.all[0].to, key.user) <= 0 {
		heap.Pop(&d.reached)
	}
	return d.reached.Len() > 0 && d.reached.all[0].seq > key.seq
}

// queue implements heap.Interface.
type queue[T any] struct {
	all  []T
	less func(a, b T) bool
}

func (q *queue[T]) Len() int           { return len(q.all) }
func (q *queue[T]) Less(i, j int) bool { return q.less(q.all[i], q.all[j]) }
func (q *queue[T]) Swap(i, j int)      { q.all[i], q.all[j] = q.all[j], q.all[i] }
func (q *queue[T]) Push(v any)         { q.all = append(q.all, v.(T)) }

func (q *queue[T]) Pop() any {
	last := len(q.all) - 1
	v := q.all[last]
	q.all = slices.Delete(q.all, last, last+1)
	return v
}
