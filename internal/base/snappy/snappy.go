// Package snappy decodes blocks of the Snappy format, with the results and errors of the library.
//
// Columns of numbers and short strings compress to elements of a few bytes, whose kinds the
// processor can't predict, and which often copy bytes that were just written. With AVX2, this
// package decodes such elements without a branch, and keeps the last bytes of the output in a
// register. That takes a third less time than the library. On other processors, and for each block
// that is invalid, it calls the library.
//
// The package has no state that changes, and starts no goroutine.
package snappy

import "github.com/klauspost/compress/snappy"

// Decode returns the decoded form of src. It uses the memory of dst if the capacity is enough. The
// two must not overlap.
func Decode(dst, src []byte) ([]byte, error) {
	if decoded, ok := decodeFast(dst, src); ok {
		return decoded, nil
	}
	return snappy.Decode(dst, src)
}
