//go:build !amd64

package csvindex

func classify(blocks []block, text []byte, comma byte) (bare bool) {
	return classifyGeneric(blocks, text, comma)
}

func flatten(ends, newlines []int32, blocks []block) (nEnds, nNewlines int) {
	return flattenGeneric(ends, newlines, blocks)
}

// Summarize returns the summary of text.
func Summarize(text []byte) Summary { return summarizeGeneric(text) }
