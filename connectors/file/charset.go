package file

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode/utf32"
	"golang.org/x/text/transform"

	utf16 "golang.org/x/text/encoding/unicode"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// charset describes a text that is not in UTF-8, or whose lines end with a carriage return alone.
// Positions in such a file are byte offsets in the file, as in all others, so that ranges and
// savepoints have the same meaning.
type charset struct {
	encoding encoding.Encoding // nil: UTF-8
	unit     int               // bytes of the smallest character
	order    binary.ByteOrder  // of a unit of several bytes
	returns  bool              // a carriage return ends a line
}

// headSize is how much of a file is examined to detect its charset and line ends.
const headSize = 64 << 10 // bytes

// warnSize is how much of each file is checked for text in a code page. That takes ~1 µs, of the
// ~20 µs for opening a file.
const warnSize = 4 << 10 // bytes

// byteOrderMark starts the files of some programs. It is not part of the text.
const byteOrderMark = "\ufeff"

var (
	utf16le = &charset{encoding: utf16.UTF16(utf16.LittleEndian, utf16.IgnoreBOM), unit: 2, order: binary.LittleEndian}
	utf16be = &charset{encoding: utf16.UTF16(utf16.BigEndian, utf16.IgnoreBOM), unit: 2, order: binary.BigEndian}
	utf32le = &charset{encoding: utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM), unit: 4, order: binary.LittleEndian}
	utf32be = &charset{encoding: utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM), unit: 4, order: binary.BigEndian}
)

// textConfig holds the options for all text files of a source.
type textConfig struct {
	charset *charset // of files without a recognizable one; nil: UTF-8
	bytes   bool     // invalid text is passed on unchanged
}

// Encoding sets the encoding of text files, such as "windows-1252", "shift_jis" or "gbk";
// encoding.spec.whatwg.org lists all. The default is UTF-8. A file that begins with a byte order
// mark, as Windows writes it, is read by that mark.
//
// With "bytes", CSV passes on values that are not valid UTF-8; otherwise they fail the job. Lines
// always passes them on, and logs a warning.
func Encoding(name string) Option {
	return optionFunc(func(c *sourceConfig) {
		c.charset, c.bytes = nil, strings.EqualFold(name, "bytes")
		if c.bytes {
			return
		}
		e, err := htmlindex.Get(name)
		if err != nil || e == encoding.Replacement {
			c.err = fmt.Errorf("there is no encoding %q: give one of encoding.spec.whatwg.org, such as \"windows-1252\"", name)
			return
		}
		switch canonical, _ := htmlindex.Name(e); canonical {
		case "utf-8":
		case "utf-16le":
			c.charset = utf16le
		case "utf-16be":
			c.charset = utf16be
		default:
			c.charset = &charset{encoding: e, unit: 1}
		}
	})
}

// charsetOf returns the charset of a file that begins with head, or nil if it is UTF-8 or unknown.
// named is the charset that Encoding has set for files without a recognizable one.
func charsetOf(head []byte, named *charset) *charset {
	c := marked(head)
	switch {
	case bytes.HasPrefix(head, []byte(byteOrderMark)):
	case c == nil && named != nil:
		c = named
	case c == nil && looksLike(utf16le, head):
		c = utf16le
	case c == nil && looksLike(utf16be, head):
		c = utf16be
	}
	if c == nil {
		if !returnsOnly(head) {
			return nil
		}
		return &charset{unit: 1, returns: true}
	}
	if text, _, _ := transform.Bytes(c.encoding.NewDecoder(), whole(c, head)); returnsOnly(text) {
		c = &charset{c.encoding, c.unit, c.order, true}
	}
	return c
}

// whole returns b without an incomplete unit at its end.
func whole(c *charset, b []byte) []byte { return b[:len(b)-len(b)%c.unit] }

// marked returns the charset of a byte order mark, or nil. Binary data may begin with the same
// bytes, so the following bytes must be valid characters.
func marked(head []byte) *charset {
	for _, m := range []struct {
		mark string
		*charset
	}{{"\xff\xfe\x00\x00", utf32le}, {"\x00\x00\xfe\xff", utf32be}, {"\xff\xfe", utf16le}, {"\xfe\xff", utf16be}} {
		if strings.HasPrefix(string(head[:min(len(head), 4)]), m.mark) && valid(m.charset, head[len(m.mark):]) {
			return m.charset
		}
	}
	return nil
}

// valid reports whether b is valid text in a charset with several bytes in each unit.
func valid(c *charset, b []byte) bool {
	pair := false // the first half of a character has been read
	for b = whole(c, b); len(b) > 0; b = b[c.unit:] {
		u := c.at(b)
		second := u >= 0xdc00 && u < 0xe000
		if u == 0xfffe || u == 0xffff || u > unicode.MaxRune || pair != second || c.unit == 4 && u >= 0xd800 && u < 0xe000 {
			return false
		}
		pair = u >= 0xd800 && u < 0xdc00
	}
	return true
}

// looksLike reports whether a file without a mark is certainly UTF-16 of kind c: three of four
// characters are ASCII, so almost half of the bytes are zero. No UTF-8 text has that.
func looksLike(c *charset, head []byte) bool {
	ascii, units := 0, whole(c, head)
	if len(units) < 4 || bytes.Count(units, []byte{0}) < len(units)*3/8 || !valid(c, units) {
		return false
	}
	for i := 0; i < len(units); i += c.unit {
		switch u := c.at(units[i:]); {
		case u < ' ' && !unicode.IsSpace(rune(u)): // binary data with small numbers
			return false
		case u < utf8.RuneSelf:
			ascii++
		}
	}
	return ascii >= len(units)/c.unit*3/4
}

// returnsOnly reports whether a text has carriage returns and no newlines, as old Mac programs
// write it.
func returnsOnly(head []byte) bool {
	i := bytes.IndexByte(head, '\r')
	if i <= 0 || bytes.IndexByte(head, '\n') >= 0 {
		return false
	}
	for _, b := range head {
		if b < ' ' && b != '\r' && b != '\t' {
			return false
		}
	}
	return utf8.Valid(head[:len(head)-unfinished(head)])
}

// unfinished returns how many bytes at the end of b belong to an incomplete UTF-8 character.
func unfinished(b []byte) int {
	for n := 1; n < utf8.UTFMax && n <= len(b); n++ {
		if c := b[len(b)-n]; utf8.RuneStart(c) {
			if c >= utf8.RuneSelf && !utf8.FullRune(b[len(b)-n:]) {
				return n
			}
			return 0
		}
	}
	return 0
}

// at returns the first unit of b.
func (c *charset) at(b []byte) uint32 {
	switch c.unit {
	case 2:
		return uint32(c.order.Uint16(b))
	case 4:
		return c.order.Uint32(b)
	}
	return uint32(b[0])
}

// decoded decodes a text line by line.
type decoded struct {
	*charset
	r       *bufio.Reader // the bytes of the file from at on
	at      int64         // where the next line begins, in bytes of the file
	returns bool          // a carriage return ends a line
	scout   *scout

	decoder    transform.Transformer
	line, text []byte
	err        error // final: a part of a line may be lost
}

// newDecoded returns a decoder for r, which begins at byte at of the file. It moves to the next
// unit, because the savepoint of an earlier release, which read such files as bytes, may point into
// the middle of one.
func newDecoded(c *charset, r io.Reader, at int64, s *scout) (*decoded, error) {
	d := &decoded{charset: c, r: bufio.NewReaderSize(r, headSize), returns: c.returns, scout: s}
	if c.encoding != nil {
		d.decoder = c.encoding.NewDecoder()
	}
	for ; at%int64(c.unit) != 0; at++ {
		if _, err := d.r.Discard(1); err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
	}
	d.at = at
	return d, nil
}

// next returns the next line in UTF-8, with its line end. The last line may have none. The line is
// valid until the next call.
func (d *decoded) next() ([]byte, error) {
	if d.err != nil {
		return nil, d.err
	}
	if d.line = d.line[:0]; cap(d.line) > longRow {
		d.line, d.text = nil, nil
	}
	for ended := false; !ended; {
		var b []byte
		b, ended, d.err = d.part()
		if n := len(d.line); d.err == nil && n <= longRow && n+len(b) > longRow {
			_, d.err = d.scout.line(d.at, d.charset, d.returns)
		}
		if d.err != nil {
			return nil, d.err
		}
		d.line = append(d.line, b...)
	}
	if len(d.line) == 0 {
		return nil, io.EOF
	}
	d.at += int64(len(d.line))
	if d.encoding == nil {
		return d.line, nil
	}
	text, _, err := transform.Append(d.decoder, d.text[:0], d.line)
	if d.text = text; err == nil && d.unit == 1 && bytes.ContainsRune(text, utf8.RuneError) {
		err = operator.Fatal(fmt.Errorf("the line that ends at byte %d (%.60q) is not in the encoding that file.Encoding gives", d.at, userdata.Of(text)))
	}
	d.err = err // a caller that only looks ahead may drop it
	return text, err
}

// part returns the next bytes of a line, and whether they are its last. They are valid until the next
// call.
func (d *decoded) part() (b []byte, ended bool, err error) {
	b, err = d.r.Peek(max(d.unit, d.r.Buffered()))
	n := 0
	if len(b) < d.unit { // the end
		if !errors.Is(err, io.EOF) {
			return nil, false, err
		}
		n, ended = len(b), true
	}
	for n+d.unit <= len(b) && !ended {
		u := d.charset.at(b[n:])
		ended = u == '\n' || u == '\r' && d.returns
		n += d.unit
	}
	_, _ = d.r.Discard(n) // it is buffered
	return b[:n], ended, nil
}

// skip moves to the next line, unless that begins after byte end. It may begin within a character.
func (d *decoded) skip(end int64) error {
	for {
		b, ended, err := d.part()
		if d.at += int64(len(b)); ended || err != nil || d.at >= end {
			return err
		}
	}
}

// detect finds out the charset of the first range's file. If the range begins at the start of the
// file, the bytes read are kept.
func (r *reader) detect() error {
	cur := &r.ranges[0]
	var head []byte
	var err error
	if r.packed != nil {
		head, err = r.packed.head()
	} else {
		n := headSize
		if cur.next == 0 {
			n = len(r.buf)
		}
		n, err = r.f.ReadAt(r.buf[:min(int64(n), cur.size)], 0)
		if head = r.buf[:n]; errors.Is(err, io.EOF) {
			err = nil // the next read returns it again
		}
	}
	if err != nil {
		return err
	}
	if c := charsetOf(head[:min(len(head), headSize)], r.config.charset); c != nil {
		return r.decode(c)
	}
	first := head[:min(len(head), warnSize)]
	if cur.next == 0 && !r.config.bytes && !utf8.Valid(first[:len(first)-unfinished(first)]) && isText(string(first)) {
		r.config.bytes = true // warn only once
		r.c.Log.Warn("file is not in UTF-8: its bytes are passed on unchanged; set file.Encoding to decode it", "file", cur.path)
	}
	switch {
	case r.packed != nil || cur.next > 0:
	case cur.size == int64(len(byteOrderMark)) && string(head) == byteOrderMark: // no line
		r.finish()
	default:
		r.w = len(head)
	}
	return nil
}

// takeDecoded moves lines from r.decoded into b, and returns their length in bytes of the file.
func (r *reader) takeDecoded(b *stream.Batch[string]) (int, error) {
	begin := r.ranges[0].next
	for len(b.Values) < cap(b.Values) && r.decoded.at < r.end && r.decoded.at-begin < chunkSize {
		at := r.decoded.at
		line, err := r.decoded.next()
		if errors.Is(err, io.EOF) {
			if r.packed == nil && r.decoded.at < r.size {
				r.took(at)
				return 0, changed("it had %d bytes when it was opened and ends at byte %d now", r.size, r.decoded.at)
			}
			r.end = r.decoded.at
			break
		}
		if err != nil {
			r.took(at)
			return 0, r.errorAt(at, err)
		}
		r.ranges[0].sum.add(r.decoded.line)
		text := string(line)
		if at == 0 {
			if text = strings.TrimPrefix(text, byteOrderMark); text == "" {
				continue // the file has only a mark
			}
		}
		text = strings.TrimSuffix(text, "\n")
		if r.decoded.returns {
			text = strings.TrimSuffix(text, "\r")
		}
		b.Values, r.starts = append(b.Values, text), append(r.starts, at)
	}
	next := r.decoded.at
	r.took(next)
	if next >= r.end {
		r.finish()
	}
	return int(next - begin), nil
}

// decode starts decoding the first range's file at the beginning of the range.
func (r *reader) decode(c *charset) error {
	cur := &r.ranges[0]
	at, skip := cur.next, !cur.aligned
	if skip { // the line that begins before the range belongs to the previous one
		unit := int64(c.unit)
		at = max(0, (at-1)/unit*unit)
	}
	var text io.Reader = io.NewSectionReader(r.f, at, r.size-at)
	if r.packed != nil {
		text = r.packed.r
		if _, err := io.CopyN(io.Discard, text, at); err != nil {
			return damaged(err)
		}
	}
	d, err := newDecoded(c, text, at, &r.scout)
	if err == nil && skip {
		err, cur.aligned = d.skip(r.end), true
	}
	if err != nil {
		return err
	}
	cur.next, r.decoded = d.at, d
	if cur.next >= r.end {
		r.finish()
	}
	return nil
}

// decodedReader is a decoded text as a stream. It maps the ends of its lines to offsets in the
// file.
type decodedReader struct {
	*decoded
	rest []byte // of the line that is being read
	read int64  // bytes of text up to the end of that line
	ends []lineEnd
}

// lineEnd is the end of a line, as an offset in the decoded text and in the file.
type lineEnd struct{ text, file int64 }

func newDecodedReader(c *charset, r io.Reader, at int64, s *scout) (*decodedReader, error) {
	d, err := newDecoded(c, r, at, s)
	if err != nil {
		return nil, err
	}
	d.returns = true // a row may end there
	return &decodedReader{decoded: d, ends: []lineEnd{{0, d.at}}}, nil
}

// Read implements io.Reader.
func (d *decodedReader) Read(p []byte) (int, error) {
	if len(d.rest) == 0 {
		text, err := d.next()
		if err != nil {
			return 0, err
		}
		d.rest = text
		d.read += int64(len(text))
		d.ends = append(d.ends, lineEnd{d.read, d.at})
	}
	n := copy(p, d.rest)
	d.rest = d.rest[n:]
	return n, nil
}

// place returns the offset in the file for the line end at offset text of the decoded text. Earlier
// line ends are forgotten.
func (d *decodedReader) place(text int64) int64 {
	i, found := slices.BinarySearchFunc(d.ends, text, func(e lineEnd, text int64) int { return int(e.text - text) })
	if !found {
		i = max(0, i-1)
	}
	d.ends = slices.Delete(d.ends, 0, i)
	return d.ends[0].file
}
