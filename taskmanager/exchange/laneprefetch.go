package exchange

import (
	"unsafe"

	"github.com/weirstream/weir/internal/base/host"
)

// laneAhead is the number of records for which a lane is prefetched in one step. With 8-byte hashes
// that is two cache lines, and the steps of 32 lanes of small records fit into the first-level cache.
const laneAhead = 16

// lanePrefetcher loads the memory that the lanes of a wide output are about to fill. They append to
// more slices in turn than the CPU's own prefetcher follows, and the batches of a worker's outputs
// together are too large for its caches. So each new cache line would stall the producer.
type lanePrefetcher struct {
	recordSize uintptr
	lines      [64]uintptr // for host.Prefetch
	n          int         // of lines in use
}

// prefetch loads the memory for the records from the end of b up to index end. That may be beyond the
// capacity of b, because a prefetch accepts any address.
func (p *lanePrefetcher) prefetch(b *batchView, end int) {
	const wordSize = 8
	from, to := uintptr(len(b.Values)), uintptr(end)
	p.n = 0
	p.add(unsafe.Pointer(unsafe.SliceData(b.Hashes)), from*wordSize, to*wordSize)
	if len(b.Times) > 0 {
		p.add(unsafe.Pointer(unsafe.SliceData(b.Times)), from*wordSize, to*wordSize)
	}
	p.add(unsafe.Pointer(unsafe.SliceData(b.Values)), from*p.recordSize, to*p.recordSize)
	host.Prefetch(&p.lines, p.n)
}

// add adds the cache lines that begin between the offsets from and to of an array, as far as there is room.
func (p *lanePrefetcher) add(array unsafe.Pointer, from, to uintptr) {
	const line = 64
	first := (uintptr(array) + from + line - 1) &^ (line - 1)
	for at := first; at < uintptr(array)+to && p.n < len(p.lines); at += line {
		p.lines[p.n] = at
		p.n++
	}
}
