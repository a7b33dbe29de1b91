package run

import (
	"errors"
	"fmt"
	"io"
)

// nextPlain is next for a plain file.
func (c *Cursor) nextPlain() (e Entry, ok bool, err error) {
	p := &c.plain
	if lo := c.lo; lo != nil && c.x.blocks > 0 {
		c.lo = nil
		n, err := c.x.find(lo)
		if err != nil {
			return Entry{}, false, err
		}
		if err := c.loadPlain(n); err != nil {
			return Entry{}, false, err
		}
		if err := p.skipTo(lo); err != nil {
			return Entry{}, false, c.corrupt(err)
		}
	}
	for len(p.rest) == 0 {
		if more, err := c.needs(p.block); !more {
			return Entry{}, false, err
		}
		if err := c.loadPlain(p.block); err != nil {
			return Entry{}, false, err
		}
	}
	if e, err = p.entry(); err != nil {
		return Entry{}, false, c.corrupt(err)
	}
	return e, true, nil
}

// loadPlain positions c.plain at the beginning of block n.
func (c *Cursor) loadPlain(n int) error {
	p := &c.plain
	b, err := c.x.place(n)
	if err != nil {
		return err
	}
	if c.loaded != uint64(b.at) {
		c.loaded = uint64(b.at) // for corrupt
		if c.content, err = c.cached(c.loaded, func() ([]byte, error) { return c.readPlain(b) }); err != nil {
			c.loaded = noBlock
			return err
		}
	}
	p.block, p.rest, p.key = n+1, c.content, p.key[:0]
	return nil
}

// readPlain returns the content of a block, which is valid until the next call.
func (c *Cursor) readPlain(b blockPlace) ([]byte, error) {
	switch err := c.readAt(c.plain.room(b), uint64(b.at)); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return nil, c.corrupt(errors.New("the file ends within a block"))
	case err != nil:
		return nil, fileError("read", c.x.run, c.x.file, fmt.Errorf("read %d bytes at offset %d: %w", b.size, b.at, err))
	}
	data, err := c.plain.open(b)
	if err != nil {
		return nil, c.corrupt(err)
	}
	return data, nil
}

// skipTo skips the entries at the beginning of a block whose keys are less than lo. It does not
// assemble their keys, and compares only those that may be nearer to lo than the key before them.
func (c *plainCursor) skipTo(lo []byte) error {
	matched := uint64(0) // number of bytes that the last skipped key has in common with lo
	for len(c.rest) > 0 {
		size, common, other, b, ok := shortHeader(c.rest)
		if !ok {
			size, common, other, b, ok = longHeader(c.rest)
		}
		if size >>= 2; !ok || other > uint64(len(b)) || size > uint64(len(b))-other {
			return errEntry
		}
		// With more bytes in common, the key has the byte by which the one before is less than lo.
		if common <= matched {
			own, want := b[:other], lo[common:]
			n := commonPrefix(own, want)
			if n == len(want) || n < len(own) && own[n] > want[n] {
				c.key = append(c.key[:0], lo[:common]...) // all that entry needs of the key before
				return nil
			}
			matched = common + uint64(n)
		}
		c.rest = b[other+size:]
	}
	return nil
}
