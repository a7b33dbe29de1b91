package csvindex

import (
	"bytes"
	"math/bits"

	"golang.org/x/sys/cpu"
)

// vectorSize is the size of a register of AVX2.
const vectorSize = 32 // bytes

var useAVX2 = cpu.X86.HasAVX2 && cpu.X86.HasBMI1 && cpu.X86.HasPOPCNT

// classify is classifyGeneric for this processor.
func classify(blocks []block, text []byte, comma byte) (noQuoteOrCR bool) {
	if !useAVX2 {
		return classifyGeneric(blocks, text, comma)
	}
	return classifyAVX2(blocks, text[:len(blocks)*blockSize], comma)
}

// flatten is flattenGeneric for this processor. It may overwrite all of ends and newlines.
func flatten(ends, newlines []int32, blocks []block) (nEnds, nNewlines int) {
	if !useAVX2 {
		return flattenGeneric(ends, newlines, blocks)
	}
	room := len(blocks) * blockSize
	return flattenAVX2(ends[:room], newlines[:room], blocks)
}

// summarize is summarizeGeneric for this processor.
func summarize(text []byte) Summary {
	if !useAVX2 || len(text) == 0 {
		return summarizeGeneric(text)
	}
	whole := (len(text) - 1) / vectorSize * vectorSize // one byte has to follow
	quotes, loneReturns, high := summarizeAVX2(text[:whole+1])
	s := summarizeGeneric(text[whole:])
	s.OddQuotes = s.OddQuotes != (bits.OnesCount32(quotes)%2 == 1)
	s.LoneReturn = s.LoneReturn || loneReturns != 0
	s.ASCII = s.ASCII && high == 0
	return s
}

// skipLines is skipLinesGeneric for this processor.
func skipLines(text []byte, first *Set) int {
	if !useAVX2 || len(text) == 0 || !first.Has(text[0]) {
		return skipLinesGeneric(text, first)
	}
	at := bytes.LastIndexByte(text[:skipAVX2(text, first)], '\n') + 1
	return at + skipLinesGeneric(text[at:], first)
}

//go:noescape
func classifyAVX2(blocks []block, text []byte, comma byte) (noQuoteOrCR bool)

//go:noescape
func flattenAVX2(ends, newlines []int32, blocks []block) (nEnds, nNewlines int)

// summarizeAVX2 examines all of text but its last byte, vector by vector. It combines their
// bitmaps: those of quotes by XOR, and the others by OR.
//
//go:noescape
func summarizeAVX2(text []byte) (quotes, loneReturns, high uint32)

// skipAVX2 returns the length of the vectors at the beginning of text in which there is no quote,
// and each newline is followed by a character of first.
//
//go:noescape
func skipAVX2(text []byte, first *Set) int
