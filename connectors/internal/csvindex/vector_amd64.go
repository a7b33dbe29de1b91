package csvindex

import (
	"math/bits"

	"golang.org/x/sys/cpu"
)

var useAVX2 = cpu.X86.HasAVX2 && cpu.X86.HasBMI1 && cpu.X86.HasPOPCNT

// classify is classifyGeneric for this processor.
func classify(blocks []block, text []byte, comma byte) (bare bool) {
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

// Summarize returns the summary of text.
func Summarize(text []byte) Summary {
	if !useAVX2 || len(text) == 0 {
		return summarizeGeneric(text)
	}
	const vector = 32                          // bytes
	whole := (len(text) - 1) / vector * vector // one byte has to follow
	quotes, loneReturns, high := summarizeAVX2(text[:whole+1])
	s := summarizeGeneric(text[whole:])
	s.OddQuotes = s.OddQuotes != (bits.OnesCount32(quotes)%2 == 1)
	s.LoneReturn = s.LoneReturn || loneReturns != 0
	s.ASCII = s.ASCII && high == 0
	return s
}

//go:noescape
func classifyAVX2(blocks []block, text []byte, comma byte) (bare bool)

//go:noescape
func flattenAVX2(ends, newlines []int32, blocks []block) (nEnds, nNewlines int)

// summarizeAVX2 examines all of text but its last byte, in vectors of 32 bytes. It combines their
// bitmaps: those of quotes by XOR, and the others by OR.
//
//go:noescape
func summarizeAVX2(text []byte) (quotes, loneReturns, high uint32)
