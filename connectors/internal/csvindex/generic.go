package csvindex

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

const (
	ones  = 0x0101010101010101
	highs = 0x8080808080808080
)

// classifyGeneric sets blocks to the bitmaps of the beginning of text, and reports whether that
// part has no quotes and no carriage returns.
func classifyGeneric(blocks []block, text []byte, comma byte) (noQuoteOrCR bool) {
	text = text[:len(blocks)*blockSize]
	hasQuotes := bytes.IndexByte(text, '"') >= 0
	hasReturns := bytes.IndexByte(text, '\r') >= 0
	for i := range blocks {
		part := (*[blockSize]byte)(text[i*blockSize:])
		b := block{newlines: match(part, '\n')}
		b.ends = b.newlines | match(part, comma)
		if hasQuotes {
			b.quotes = match(part, '"')
		}
		if hasReturns {
			b.returns = match(part, '\r')
		}
		blocks[i] = b
	}
	return !hasQuotes && !hasReturns
}

// match returns the bitmap of the bytes that equal c.
func match(text *[blockSize]byte, c byte) uint64 {
	pattern := ones * uint64(c)
	return matchWord(text[0:], pattern) | matchWord(text[8:], pattern)<<8 |
		matchWord(text[16:], pattern)<<16 | matchWord(text[24:], pattern)<<24 |
		matchWord(text[32:], pattern)<<32 | matchWord(text[40:], pattern)<<40 |
		matchWord(text[48:], pattern)<<48 | matchWord(text[56:], pattern)<<56
}

// matchWord returns the bitmap of those of the first eight bytes that equal the bytes of pattern.
func matchWord(text []byte, pattern uint64) uint64 {
	const gather = 0x0002040810204081 // moves the upper bit of each byte into the highest byte
	w := binary.LittleEndian.Uint64(text) ^ pattern
	zeros := highs &^ ((w&^highs + ^uint64(highs)) | w)
	return zeros * gather >> 56
}

// flattenGeneric writes the offsets of the bits of blocks to ends and newlines, and returns their
// numbers. Both have room for blockSize offsets for each block.
func flattenGeneric(ends, newlines []int32, blocks []block) (nEnds, nNewlines int) {
	for i := range blocks {
		for b := blocks[i].ends; b != 0; b &= b - 1 {
			ends[nEnds] = int32(i*blockSize + bits.TrailingZeros64(b))
			nEnds++
		}
		for b := blocks[i].newlines; b != 0; b &= b - 1 {
			newlines[nNewlines] = int32(i*blockSize + bits.TrailingZeros64(b))
			nNewlines++
		}
	}
	return nEnds, nNewlines
}

// summarizeGeneric is Summarize in plain Go.
func summarizeGeneric(text []byte) Summary {
	s := Summary{OddQuotes: bytes.Count(text, []byte{'"'})%2 == 1, ASCII: isASCII(text)}
	for !s.LoneReturn {
		i := bytes.IndexByte(text, '\r')
		if i < 0 || i+1 == len(text) {
			break
		}
		text = text[i+1:]
		s.LoneReturn = text[0] != '\n'
	}
	return s
}

func isASCII(text []byte) bool {
	var all uint64
	for ; len(text) >= 32; text = text[32:] {
		all |= binary.LittleEndian.Uint64(text) | binary.LittleEndian.Uint64(text[8:])
		all |= binary.LittleEndian.Uint64(text[16:]) | binary.LittleEndian.Uint64(text[24:])
	}
	for _, c := range text {
		all |= uint64(c)
	}
	return all&highs == 0
}

// skipLinesGeneric is SkipLines in plain Go.
func skipLinesGeneric(text []byte, first *Set) (at int) {
	for {
		line := text[at : at+bytes.IndexByte(text[at:], '\n')+1]
		if len(line) == 0 || !first.Has(line[0]) || bytes.IndexByte(line, '"') >= 0 {
			return at
		}
		at += len(line)
	}
}
