package file

import (
	"errors"
	"fmt"
	"slices"
	"unsafe"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// maxCounted limits how much of a file is read again for a line number: about a second from a local
// disk.
const maxCounted = 1 << 30 // bytes

// lineCount is the number of lines before byte at of a file.
type lineCount struct {
	file      foundFile
	at, lines int64
}

// SmallBatches is an optional method of operator.Reader.
func (*reader) SmallBatches() bool { return true }

// Poll implements operator.Reader. The lines of a batch are lines of one file, in their order.
func (r *reader) Poll(b *stream.Batch[string]) (operator.Polled, error) {
	first := len(b.Values)
	p, err := r.poll(b)
	if !skipFilterWants(r.c, &r.origin, r.origin.next) {
		return p, err
	}
	lines := b.Values[first:]
	b.Values = b.Values[:first]
	for i, at := range r.locate(lines, r.c.Careful) {
		if !r.c.Screen.Skip(at, bytesOf(lines[i])) {
			b.Values = append(b.Values, lines[i])
		}
	}
	clear(lines[len(b.Values)-first:])
	return p, err
}

// bytesOf returns the bytes of s, which must not be changed.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// locate returns the positions of the lines of the last poll. They are valid until the next call.
func (r *reader) locate(lines []string, numbered bool) []operator.Position {
	if len(lines) == 0 {
		return nil
	}
	at := positionIn(&r.origin, r.unit, r.origin.next)
	if numbered && r.countLines() {
		at.Line = r.counted.lines + 1
		r.counted.at, r.counted.lines = r.to.at, r.counted.lines+int64(len(lines))
	}
	r.located = slices.Grow(r.located[:0], len(lines))
	for i, line := range lines {
		if len(r.starts) > 0 {
			at.Offset = r.starts[i]
		}
		r.located = append(r.located, at)
		if at.Offset == 0 {
			at.Offset = r.mark
		}
		at.Offset += int64(len(line)) + 1
		if at.Line > 0 {
			at.Line++
		}
	}
	return r.located
}

// errorAt adds the place to err, if that is about the length of the line which begins at byte at.
func (r *reader) errorAt(at int64, err error) error {
	if !errors.As(err, new(tooLong)) {
		return err
	}
	defer func(batch fileRange) { r.origin = batch }(r.origin)
	r.origin = r.ranges[0]
	if r.origin.next = at; !r.countLines() {
		return fmt.Errorf("the line at byte %d: %w", at, err)
	}
	return fmt.Errorf("line %d, at byte %d: %w", r.counted.lines+1, at, err)
}

// countLines moves r.counted to the beginning of the last batch, and reports whether it could.
// Ranges begin at byte offsets, so it has to read the lines before the batch.
func (r *reader) countLines() bool {
	rest := r.origin
	if file := rest.listed(); r.counted.file != file || r.counted.at > rest.next {
		r.counted = lineCount{file: file}
	}
	if r.counted.at == rest.next || rest.next-r.counted.at > maxCounted {
		return r.counted.at == rest.next
	}
	rest.next, rest.end, rest.aligned = r.counted.at, rest.size, true
	file := reading{c: r.c, ranges: []fileRange{rest}, locator: r.locator, warned: rest.path}
	counter := &reader{reading: file, config: r.config, lends: true}
	defer counter.close()
	lines, one := r.counted.lines, stream.Batch[string]{Values: make([]string, 0, 1)}
	for len(counter.ranges) > 0 && counter.ranges[0].next < r.origin.next {
		if _, err := counter.poll(&one); err != nil || r.c.Context.Err() != nil {
			return false
		}
		lines += int64(len(one.Values))
		one.Reset()
	}
	r.counted.at, r.counted.lines = r.origin.next, lines
	return true
}
