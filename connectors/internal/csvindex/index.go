// Package csvindex finds the rows and values in a piece of CSV text, without copying them.
//
// An [Index] is built in three steps, each for the whole text. classify turns every 64 bytes into
// bitmaps of the special characters. resolveQuotes removes the separators within quotes from them,
// and checks the place of each quote. flatten turns the remaining bits into offsets. So a value
// that nobody asks for costs one offset. The first and the last step use AVX2 if the processor has
// it.
//
// [Summarize] and [SkipLines] answer simpler questions about a text in one pass, without an index.
//
// The package reports no errors. An index ends before the first row that is incomplete or
// malformed, which the caller leaves to package csv.
package csvindex

import (
	"bytes"
	"math/bits"
	"slices"
)

// blockSize is the number of bytes that a bitmap describes.
const blockSize = 64

// block has bitmaps of blockSize bytes of text, with the first byte in the lowest bit.
type block struct {
	ends     uint64 // separators and newlines
	newlines uint64
	quotes   uint64 // after resolveQuotes, the bytes of values that may have to be unescaped
	returns  uint64
}

// Span is the place of a value in Index.Text. Unlike a slice, it is stored without a write barrier.
type Span struct{ From, To int32 }

// Of returns the value.
func (s Span) Of(text []byte) []byte { return text[s.From:s.To] }

// Index has the places of the rows and values of a text. Its zero value is ready for Build.
type Index struct {
	text    []byte
	columns int
	blocks  []block

	// Both lists begin with -1, so that each value and row begins after the previous offset.
	ends     []int32 // offsets of the separators and newlines outside of quotes
	newlines []int32 // offsets of those newlines

	noQuoteOrCR bool   // the text has no quotes and no carriage returns
	malformed   bool   // blocks end at a misplaced character
	multiline   bool   // a value contains a newline
	escaped     bool   // a value contains a quote or a carriage return
	unescaped   []byte // a copy of the text, if escaped
}

// Build indexes text, which begins with a row and is shorter than 2 GiB. It returns the number of
// rows at its beginning that end with a newline, are well-formed, and have that many columns. An
// empty line counts as a row with one value. comma is a character of ASCII that package csv
// accepts. text must not change while the index is in use.
func (x *Index) Build(text []byte, comma byte, columns int) (rows int) {
	x.text, x.columns = text, columns
	x.malformed, x.multiline, x.escaped = false, false, false
	x.classify(comma)
	if !x.noQuoteOrCR {
		x.resolveQuotes()
	}
	if x.escaped {
		x.unescaped = append(x.unescaped[:0], text...)
	}
	x.flatten()
	ends, last := x.ends, columns
	for _, newline := range x.newlines[1:] {
		if last >= len(ends) || ends[last] != newline {
			break
		}
		last += columns
		rows++
	}
	return rows
}

// classify sets x.blocks and x.noQuoteOrCR.
func (x *Index) classify(comma byte) {
	whole := len(x.text) / blockSize
	x.blocks = slices.Grow(x.blocks[:0], whole+1)[:whole+1]
	var tail [blockSize]byte
	copy(tail[:], x.text[whole*blockSize:])
	x.noQuoteOrCR = classify(x.blocks[:whole], x.text, comma)
	x.noQuoteOrCR = classify(x.blocks[whole:], tail[:], comma) && x.noQuoteOrCR
}

// resolveQuotes clears the bits of separators and newlines that are within quotes. It cuts x.blocks
// off at the first misplaced quote, and at a carriage return outside of quotes without a newline.
func (x *Index) resolveQuotes() {
	// These describe the last byte of the previous block: open in all bits, the others in the
	// lowest.
	var open, wasClosing, wasReturn uint64
	wasEnd := uint64(1)
	var quotedNewlines, escapes uint64
	for i := range x.blocks {
		b := &x.blocks[i]
		quoted := prefixXOR(b.quotes) ^ open // includes opening quotes, but not closing ones
		opening, closing := b.quotes&quoted, b.quotes&^quoted
		ends, returns := b.ends&^quoted, b.returns&^quoted
		afterClosing := closing<<1 | wasClosing

		wrong := opening &^ (ends<<1 | wasEnd | afterClosing)
		wrong |= afterClosing &^ (ends | returns | opening)
		wrong |= (returns<<1 | wasReturn) &^ b.newlines

		b.quotes = opening&afterClosing | b.returns&quoted
		escapes |= b.quotes
		quotedNewlines |= b.newlines & quoted
		b.ends = ends
		b.newlines &= ends
		if wrong != 0 {
			b.newlines &= 1<<bits.TrailingZeros64(wrong) - 1
			x.blocks, x.malformed = x.blocks[:i+1], true
			break
		}
		open = -(quoted >> 63)
		wasEnd, wasClosing, wasReturn = ends>>63, closing>>63, returns>>63
	}
	x.multiline, x.escaped = quotedNewlines != 0, escapes != 0
}

// prefixXOR sets each bit to the parity of the bits of b up to it.
func prefixXOR(b uint64) uint64 {
	b ^= b << 1
	b ^= b << 2
	b ^= b << 4
	b ^= b << 8
	b ^= b << 16
	return b ^ b<<32
}

// flatten sets x.ends and x.newlines.
func (x *Index) flatten() {
	room := 1 + len(x.blocks)*blockSize
	x.ends = slices.Grow(x.ends[:0], room)[:room]
	x.newlines = slices.Grow(x.newlines[:0], room)[:room]
	x.ends[0], x.newlines[0] = -1, -1
	ends, newlines := flatten(x.ends[1:], x.newlines[1:], x.blocks)
	x.ends, x.newlines = x.ends[:1+ends], x.newlines[:1+newlines]
}

// Short reports whether the text ends within its first row, so that a longer one may have rows.
func (x *Index) Short() bool { return len(x.newlines) == 1 && !x.malformed }

// Offset returns where a row begins, which is the length of the rows before it.
func (x *Index) Offset(row int) int { return int(x.newlines[row]) + 1 }

// Lines returns the number of lines before a row.
func (x *Index) Lines(row int) int {
	if !x.multiline {
		return row
	}
	return bytes.Count(x.text[:x.Offset(row)], []byte{'\n'})
}

// Text returns the text that the spans of Column refer to. It is the text of Build, or a copy in
// which Column unescapes values.
func (x *Index) Text() []byte {
	if x.escaped {
		return x.unescaped
	}
	return x.text
}

// Column sets dst to the values of a column, from the given row on, as package csv returns them.
func (x *Index) Column(dst []Span, row, column int) {
	ends, columns := x.ends, x.columns
	at := row*columns + column
	for i := range dst {
		dst[i] = Span{ends[at] + 1, ends[at+1]}
		at += columns
	}
	if x.noQuoteOrCR {
		return
	}
	text := x.text
	if column == columns-1 {
		for i, v := range dst {
			if v.To > v.From && text[v.To-1] == '\r' {
				dst[i].To--
			}
		}
	}
	for i, v := range dst {
		if text[v.From] == '"' {
			dst[i] = Span{v.From + 1, v.To - 1}
		}
	}
	if x.escaped {
		for i, v := range dst {
			if x.hasEscapes(v) {
				dst[i].To = x.unescape(v)
			}
		}
	}
}

// hasEscapes reports whether a value contains a quote or a carriage return.
func (x *Index) hasEscapes(v Span) bool {
	for at := uint(v.From); at < uint(v.To); at += blockSize - at%blockSize {
		if rest := x.blocks[at/blockSize].quotes >> (at % blockSize); rest != 0 {
			return at+uint(bits.TrailingZeros64(rest)) < uint(v.To)
		}
	}
	return false
}

// unescape writes a value to x.unescaped with one quote for "" and a newline for "\r\n", and
// returns its new end. The text itself stays unchanged, because package csv may still have to read
// it.
func (x *Index) unescape(v Span) int32 {
	text, unescaped, to := x.text, x.unescaped, v.From
	for i := v.From; i < v.To; i++ {
		if text[i] == '"' || text[i] == '\r' && text[i+1] == '\n' {
			i++
		}
		unescaped[to] = text[i]
		to++
	}
	return to
}
