package parquetcheck

import (
	"math/bits"
	"sync"
)

// pools[i] has unused buffers of 2^i bytes. They are shared, because a reader may read only a few
// pages before the next file or range gets a new one.
var pools [bits.UintSize]sync.Pool

// buffers is the memory of one page.
type buffers []*[]byte

// get returns size bytes with any content, which are valid until release.
func (b *buffers) get(size int) []byte {
	class := bits.Len(uint(max(size, 1) - 1))
	buffer, _ := pools[class].Get().(*[]byte)
	if buffer == nil {
		buffer = new(make([]byte, 1<<class))
	}
	*b = append(*b, buffer)
	return (*buffer)[:size]
}

func (b *buffers) release() {
	for _, buffer := range *b {
		pools[bits.Len(uint(len(*buffer)-1))].Put(buffer)
	}
	clear(*b)
	*b = (*b)[:0]
}
