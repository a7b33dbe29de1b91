package backend

import (
	"bytes"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// rangeReader reads a range of keys from the cold tier. It reads one bucket of key groups at a time
// (see Cold.buckets): it opens a cursor in each file of the bucket, and merges the entries of those
// cursors.
type rangeReader struct {
	cache   *run.BlockCache // block cache; nil in Cold.Walk, which reads each block only once
	cursors []*run.Cursor
	sources []run.Source
	merged  run.Merged

	from, to []byte // the bounds of the range; the cursors refer to these slices
	limit    []byte // where the range or the current bucket ends, whichever is first
	// The fields next and value let a later Walk resume the last read without a seek. They hold the
	// key and the value for which the callback of that read returned false. If the callback did not
	// stop the read, the key is empty.
	next, value []byte
}

// Scan implements table.Cold. f must not use the tier.
func (c *Cold) Scan(prefix, from []byte, f func(key, value []byte) bool) error {
	c.PrefetchRange(from, prefix)
	r := &c.scan
	r.cache, c.blocks.Limit = &c.blocks, c.cacheLimit()
	r.from, r.to = append(r.from[:0], from...), appendSuccessor(r.to[:0], prefix)
	if err := c.seek(r); err != nil {
		return err
	}
	return c.each(r, f)
}

// appendSuccessor appends the smallest key that is greater than all keys with the prefix.
func appendSuccessor(dst, prefix []byte) []byte {
	n := len(prefix)
	// The loop stops before n reaches 0, because the prefix contains a state id, which always has a
	// byte other than 0xff.
	for prefix[n-1] == 0xff {
		n--
	}
	return append(append(dst, prefix[:n-1]...), prefix[n-1]+1)
}

// Walk implements table.Cold. f must not use the tier.
func (c *Cold) Walk(from, to []byte, f func(key, value []byte) bool) error {
	r := &c.walk
	if bytes.Equal(from, r.next) && bytes.Equal(to, r.to) {
		if !f(r.next, r.value) {
			return nil
		}
		return c.each(r, f)
	}
	r.from, r.to = append(r.from[:0], from...), append(r.to[:0], to...)
	if err := c.seek(r); err != nil {
		return err
	}
	return c.each(r, f)
}

// seek positions r.merged at the key r.from. From there, r.merged reads to the end of the range, or
// to the end of the bucket that contains r.from if that bucket ends first. seek stores the chosen
// end in r.limit.
func (c *Cold) seek(r *rangeReader) error {
	r.next, r.sources, r.limit = r.next[:0], r.sources[:0], r.to
	files, groups := c.filesAt(r.from), c.l.o.Range
	if g := statebackend.GroupOf(r.from); groups.Contains(g) {
		last := min(int(groups.Last), int(groups.First)+(c.bucketOf(g)+1)<<c.shift-1)
		if int(statebackend.GroupOf(r.to)) > last {
			r.limit = run.MinKey(r.to, statebackend.GroupEnd(stream.KeyGroup(last)))
		}
	}
	for _, f := range files {
		lo, hi := run.MaxKey(r.from, f.from), run.MinKey(r.limit, f.to)
		if bytes.Compare(lo, hi) >= 0 {
			continue
		}
		x, err := c.index(f)
		if err != nil {
			return err
		}
		if len(r.sources) == len(r.cursors) {
			r.cursors = append(r.cursors, &run.Cursor{Cache: r.cache})
		}
		cursor := r.cursors[len(r.sources)]
		cursor.Seek(x, lo, hi)
		r.sources = append(r.sources, cursor)
	}
	r.merged.Reset(r.sources, true)
	return nil
}

// each calls f for every remaining entry in the range of r, and stops early if f returns false.
func (c *Cold) each(r *rangeReader, f func(key, value []byte) bool) error {
	r.next = r.next[:0]
	for {
		for e, ok := r.merged.Next(); ok; e, ok = r.merged.Next() {
			// If e.Rest is not 0, e is only the first chunk of a value that is too long for the table to
			// load. In that case f gets the key without a value, and a seek to the next key skips the
			// remaining chunks.
			if e.Rest > 0 {
				e = run.Entry{Key: bytes.Clone(e.Key)}
				r.from = append(append(r.from[:0], e.Key...), 0)
				if err := c.seek(r); err != nil {
					return err
				}
			}
			if !f(e.Key, e.Value) {
				r.next, r.value = append(r.next, e.Key...), e.Value
				return nil
			}
		}
		if err := r.merged.Err(); err != nil || bytes.Equal(r.limit, r.to) {
			return err
		}
		r.from = append(r.from[:0], r.limit...)
		if err := c.seek(r); err != nil {
			return err
		}
	}
}
