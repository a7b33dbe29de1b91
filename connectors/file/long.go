package file

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/transform"

	"github.com/weirstream/weir/operator"
)

// A reader buffers a line or row up to longRow. Before it buffers more, a scout reads ahead to the
// end of the row and keeps nothing. So a row that is too long, or that an unmatched quote never
// lets end, is refused in constant memory.

const (
	// longRow is so long that ordinary files are read only once, and so short that the ten bytes which
	// package csv allocates for each byte of a row do not matter.
	longRow = 4 << 20 // bytes
	// rowShare is the inverse of the share of the worker's memory that a row may have. While a row is
	// decoded, up to four copies of it exist.
	rowShare = 4
	// minRowLimit is the limit in small workers, whose memory is rarely a hard limit.
	minRowLimit = 16 << 20 // bytes
	// defaultMemory is assumed if the runtime does not know the worker's memory.
	defaultMemory = 2 << 30 // bytes
	// maxBatchBytes ends a batch of rows early. It is reached by rows of more than 2 KiB.
	maxBatchBytes = 1 << 20
	// valueBytes is the memory that package csv needs for each value of a row, however short.
	valueBytes = 16
)

// rowLimit returns the length of the longest line or row, in bytes.
func rowLimit(c *operator.SourceContext) int64 {
	return max(minRowLimit, cmp.Or(c.Memory, defaultMemory)/rowShare)
}

// tooLong is the error for a line or row that exceeds this limit.
type tooLong int64

func (e tooLong) Error() string {
	return fmt.Sprintf("it is longer than %d MiB, the limit for the memory of this worker: "+
		"correct the file, or raise taskmanager.memory.process.size (in one process: WEIR_TASKMANAGER_MEMORY_PROCESS_SIZE) "+
		"until the worker has %d times the length", e>>20, rowShare)
}

// scout reads ahead in the open file of a reader. It keeps its place in a compressed file, which is
// therefore decompressed only once more, however many long rows it has.
type scout struct {
	file *reading
	text *unpacked // nil before the first scan
}

// scan passes the text from byte at on to see, in UTF-8, until see returns false or the text ends. c
// is the charset of the text, or nil.
func (s *scout) scan(at int64, c *charset, see func(text []byte) (more bool)) error {
	if err := s.seek(at); err != nil {
		return err
	}
	var decoder transform.Transformer = transform.Nop
	if c != nil && c.encoding != nil {
		decoder = c.encoding.NewDecoder()
	}
	text := make([]byte, headSize)
	for {
		if err := s.file.c.Context.Err(); err != nil {
			return storeError{err}
		}
		raw, err := s.text.r.Peek(headSize)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		n, used, _ := decoder.Transform(text, raw, err != nil) // it only asks for more input or room
		// The last block is not consumed, because the next long row may begin in it.
		if used == 0 || !see(text[:n]) {
			return nil
		}
		_, _ = s.text.r.Discard(used) // it is buffered
		s.text.at += int64(used)
	}
}

// seek moves s.text to byte at.
func (s *scout) seek(at int64) (err error) {
	packing := compressionOf(s.file.ranges[0].path)
	if packing == Plain {
		s.text, err = packing.unpack(io.NewSectionReader(s.file.f, at, s.file.length-at))
		return err
	}
	if s.text == nil || s.text.at > at {
		s.close()
		if s.text, err = packing.unpack(s.file.listed()); err != nil {
			return err
		}
	}
	for s.text.at < at {
		if err := s.file.c.Context.Err(); err != nil {
			return storeError{err}
		}
		n, err := s.text.r.Discard(int(min(at-s.text.at, longRow)))
		if s.text.at += int64(n); err != nil {
			return damaged(err)
		}
	}
	return nil
}

func (s *scout) close() {
	if s.text != nil {
		s.text.close()
		s.text = nil
	}
}

// line returns the length in UTF-8 of the line that begins at byte at, without its end. With returns,
// a carriage return ends it, too.
func (s *scout) line(at int64, c *charset, returns bool) (length int64, err error) {
	limit := rowLimit(s.file.c)
	err = s.scan(at, c, func(text []byte) bool {
		line, _, ended := bytes.Cut(text, []byte{'\n'})
		if i := bytes.IndexByte(line, '\r'); returns && i >= 0 {
			line, ended = line[:i], true
		}
		length += int64(len(line))
		return !ended && length <= limit
	})
	if err == nil && length > limit {
		err = operator.Fatal(tooLong(limit))
	}
	return length, err
}

// row returns an error if the CSV row that follows byte at is too long, or has a quote that is not
// closed properly.
func (s *scout) row(at int64, c *charset, comma rune) error {
	limit, m := rowLimit(s.file.c), rowMeasure{comma: utf8.AppendRune(nil, comma)[0]}
	err := s.scan(at, c, func(text []byte) bool {
		if at == 0 && m.bytes == 0 {
			text = bytes.TrimPrefix(text, []byte(byteOrderMark))
		}
		return m.add(text) && m.bytes <= limit
	})
	switch {
	case err != nil:
		return err
	case m.state == misquoted:
		return fmt.Errorf("%d bytes later, a quote is in the middle of a value; %s", m.bytes, unmatchedQuote)
	case m.bytes > limit && m.state == inQuotes && m.lines:
		return fmt.Errorf("a quote is still open many lines later, so it may be a stray quote; %w", tooLong(limit))
	case m.bytes > limit:
		return tooLong(limit)
	case m.state == inQuotes:
		return fmt.Errorf("a quote is not closed before the end of the file; %s", unmatchedQuote)
	}
	return nil
}

// quoting is the state of a rowMeasure.
//
//	beforeRow → beforeValue ⇄ inValue
//	beforeValue → inQuotes ⇄ afterQuote → beforeValue
//	inValue, afterQuote → misquoted
type quoting uint8

const (
	beforeRow quoting = iota // package csv skips empty lines
	beforeValue
	inValue
	inQuotes
	afterQuote // it closes the value, unless another one follows
	misquoted
)

// rowMeasure finds the end of a CSV row. It accepts some rows that package csv refuses, and refuses
// none that it accepts.
type rowMeasure struct {
	comma byte // the first byte of the separator
	state quoting
	bytes int64 // length so far, and valueBytes for each value after the first longRow
	lines bool  // a value has a line end
}

// add continues the row with text, and reports whether the row continues after that.
func (m *rowMeasure) add(text []byte) bool {
	for i := 0; i < len(text); i++ {
		b := text[i]
		switch {
		case m.state == inQuotes:
			value, _, closed := bytes.Cut(text[i:], []byte{'"'})
			m.lines = m.lines || bytes.ContainsAny(value, "\n\r")
			if m.bytes, i = m.bytes+int64(len(value)), i+len(value); !closed {
				return true
			}
			m.state = afterQuote
		case (b == '\n' || b == '\r') && m.state == beforeRow:
			continue
		case b == '\n' || b == '\r':
			return false
		case b == m.comma:
			if m.state = beforeValue; m.bytes > longRow && b < utf8.RuneSelf {
				m.bytes += valueBytes
			}
		case m.state == inValue && b == '"', m.state == afterQuote && b != '"':
			m.state = misquoted
			return false
		case b == '"':
			m.state = inQuotes
		case m.state != inValue && (b >= utf8.RuneSelf || unicode.IsSpace(rune(b))):
			m.state = beforeValue // a space before a quote, or the rest of the separator
		default:
			m.state = inValue
		}
		m.bytes++
	}
	return true
}
