package codec

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/weirstream/weir/internal/base/layout"
)

// Dated returns a codec that stores the time of encoding before each value, as returned by
// now, in ms since 1970. It is used for lists whose elements expire one by one. DateOf and
// SetDate read and change the time. Values of an older snapshot without a time get the
// current one; c ignores the time of values that have one.
func Dated[T any](c Codec[T], now func() int64) Codec[T] {
	info, err := c.Schema().Parse()
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: codec of %T: %v", *new(T), err))
	}
	info.Description = layout.DatedPrefix + info.Description + ")"
	return &dated[T]{c, info.Schema(), now}
}

// DateOf returns the time of the dated value at the front of b, in ms since 1970.
func DateOf(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b)) }

// SetDate sets the time of the dated value at the front of b, in ms since 1970.
func SetDate(b []byte, ms int64) { binary.LittleEndian.PutUint64(b, uint64(ms)) }

type dated[T any] struct {
	c      Codec[T]
	schema Schema
	now    func() int64
}

func (c *dated[T]) Schema() Schema { return c.schema }

func (c *dated[T]) Fixed() int {
	if n := c.c.Fixed(); n > 0 {
		return layout.DateSize + n
	}
	return 0
}

func (c *dated[T]) Append(dst []byte, v T) []byte {
	return c.c.Append(binary.LittleEndian.AppendUint64(dst, uint64(c.now())), v)
}

func (c *dated[T]) AppendBatch(dst []byte, vs []T) []byte {
	for _, v := range vs {
		dst = c.Append(dst, v)
	}
	return dst
}

func (c *dated[T]) Decode(src []byte) (v T, n int, err error) {
	if len(src) < layout.DateSize {
		return v, 0, fmt.Errorf("%w: %d bytes of a time", ErrShort, len(src))
	}
	v, n, err = c.c.Decode(src[layout.DateSize:])
	if err != nil {
		return v, 0, err
	}
	return v, layout.DateSize + n, nil
}

func (c *dated[T]) DecodeBatch(dst []T, src []byte, n int) ([]T, int, error) {
	at := 0
	for range n {
		v, w, err := c.Decode(src[at:])
		if err != nil {
			return dst, at, err
		}
		dst, at = append(dst, v), at+w
	}
	return dst, at, nil
}

// From implements Codec.
func (c *dated[T]) From(writer Schema) (Mover, error) {
	history := writer.history()
	var had bool // the values have a time
	kept := true // all programs since have kept it
	for i, s := range history {
		info, err := s.Parse()
		if err != nil {
			return nil, err
		}
		inner, dated := strings.CutPrefix(info.Description, layout.DatedPrefix)
		if dated {
			info.Description = strings.TrimSuffix(inner, ")")
			history[i] = info.Schema()
		}
		had, kept = had || dated && i == 0, kept && dated
	}
	move, err := c.c.From(History(history[0], history[1:]...))
	if err != nil || kept && move == nil {
		return nil, err
	}
	if move == nil {
		move = c.copy
	}
	return func(dst, src []byte) ([]byte, int, error) {
		at, from := c.now(), 0
		if had {
			if len(src) < layout.DateSize {
				return dst, 0, fmt.Errorf("%w: %d bytes of a time", ErrShort, len(src))
			}
			if from = layout.DateSize; kept {
				at = DateOf(src)
			}
		}
		dst, n, err := move(binary.LittleEndian.AppendUint64(dst, uint64(at)), src[from:])
		return dst, from + n, err
	}, nil
}

// copy copies a value without a time whose layout has not changed.
func (c *dated[T]) copy(dst, src []byte) ([]byte, int, error) {
	_, n, err := c.c.Decode(src)
	if err != nil {
		return dst, 0, err
	}
	return append(dst, src[:n]...), n, nil
}

// dated is from for values that have or had a time. The codec that Dated returns writes a
// new time itself.
func (e *evolution) dated(w, r *layout.Type, path string) (mover, *layout.Type, error) {
	switch {
	case w.Kind != layout.Dated:
		e.note(path, "elements now have a time")
		return e.from(w, r.Elem, path)
	case r.Kind == layout.Dated:
		m, elem, err := e.from(w.Elem, r.Elem, path)
		return &dateMover{m, true}, r.With(elem), err
	}
	e.note(path, "elements no longer have a time")
	m, to, err := e.from(w.Elem, r, path)
	return &dateMover{m, false}, to, err
}

// dateMover moves a value, and keeps or removes the time before it.
type dateMover struct {
	m    mover
	keep bool
}

func (m *dateMover) move(d *decoder, dst []byte) ([]byte, error) {
	date, err := d.take(layout.DateSize)
	if err != nil {
		return dst, err
	}
	if m.keep {
		dst = append(dst, date...)
	}
	return m.m.move(d, dst)
}
