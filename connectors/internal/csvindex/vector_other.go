//go:build !amd64

package csvindex

func classify(blocks []block, text []byte, comma byte) (noQuoteOrCR bool) {
	return classifyGeneric(blocks, text, comma)
}

func flatten(ends, newlines []int32, blocks []block) (nEnds, nNewlines int) {
	return flattenGeneric(ends, newlines, blocks)
}

func summarize(text []byte) Summary { return summarizeGeneric(text) }

func skipLines(text []byte, first *Set) int { return skipLinesGeneric(text, first) }
