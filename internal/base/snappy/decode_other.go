//go:build !amd64

package snappy

// hasAVX2 reports whether decodeFast decodes any block.
const hasAVX2 = false

func decodeFast(_, _ []byte) ([]byte, bool) { return nil, false }
