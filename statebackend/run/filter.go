package run

import (
	"encoding/binary"
	"runtime/debug"
	"unsafe"

	"github.com/cockroachdb/pebble/v2/bloom"

	"github.com/weirstream/weir/internal/base/host"
)

// The filter block of an SSTable has the format of RocksDB's full filters: lines of 64 bytes, the
// number of probes (1 byte), and the number of lines (4 bytes). A key sets bits of one line. In an
// Index each line is followed by its lineSum.
const (
	// filterPolicy has 10 bits for each key, so one in a hundred keys that do not exist passes.
	filterPolicy  = bloom.FilterPolicy(10)
	filterProbes  = 6
	filterTrailer = 1 + 4
	lineBytes     = 64
	lineSize      = lineBytes + 8
)

// linesOf returns the number of lines of a filter block. It returns 0, so that the filter is not
// used, if filterPolicy would not have written the block.
func linesOf(filter []byte) uint32 {
	n := len(filter) - filterTrailer
	if n <= 0 || filter[n] != filterProbes || int64(binary.LittleEndian.Uint32(filter[n+1:]))*lineBytes != int64(n) {
		return 0
	}
	return uint32(n / lineBytes)
}

// putLines copies the lines of a filter block to data.
func (x *Index) putLines(filter []byte) {
	for n := range x.lines {
		line := x.line(n)
		copy(line[:lineBytes], filter[n*lineBytes:])
		binary.LittleEndian.PutUint64(line[lineBytes:], lineSum(n, line))
	}
}

func (x *Index) line(n uint32) *[lineSize]byte { return (*[lineSize]byte)(x.data[n*lineSize:]) }

// lineSum is the checksum of line n. It finds any change of one word, and a line that is zeroed or
// misplaced. A CRC would take longer than the probes.
func lineSum(n uint32, line *[lineSize]byte) uint64 {
	word := func(i int) uint64 { return binary.LittleEndian.Uint64(line[8*i:]) }
	return uint64(n) + 1 + word(0) + word(1) + word(2) + word(3) + word(4) + word(5) + word(6) + word(7)
}

// Probe asks the filters of several files for one key. It hashes the key once, and lets the cache
// misses of all filters overlap: call Reset, Add for each file, Prefetch, and then MayBeIn.
type Probe struct {
	hash      uint32
	n         int
	addresses [64]uintptr
}

// Reset sets the key. The format of the filters fixes its hash.
func (p *Probe) Reset(key []byte) {
	const seed, factor = 0xbc9f1d34, 0xc6a4a793
	h := seed ^ uint32(len(key))*factor
	for ; len(key) >= 4; key = key[4:] {
		h = (h + binary.LittleEndian.Uint32(key)) * factor
		h ^= h >> 16
	}
	if len(key) > 0 {
		for i, b := range key {
			h += uint32(int8(b)) << (8 * i)
		}
		h *= factor
		h ^= h >> 24
	}
	p.hash, p.n = h, 0
}

// Add notes the key's line in the filter of x, which may be nil, for Prefetch.
func (p *Probe) Add(x *Index) {
	if x == nil || x.lines == 0 {
		return
	}
	if p.n == len(p.addresses) {
		p.Prefetch()
	}
	line := uintptr(unsafe.Pointer(unsafe.SliceData(x.data))) + uintptr(p.hash%x.lines)*lineSize
	p.addresses[p.n], p.addresses[p.n+1] = line, line+lineBytes
	p.n += 2
}

// Prefetch begins to load the lines that were added into the CPU's cache.
func (p *Probe) Prefetch() {
	host.Prefetch(&p.addresses, p.n)
	p.n = 0
}

// MayBeIn reports whether the file of x may have the key.
func (p *Probe) MayBeIn(x *Index) (may bool, err error) {
	if x.lines == 0 {
		return true, nil
	}
	defer x.catchFault(debug.SetPanicOnFault(true), &err)
	h, n := p.hash, p.hash%x.lines
	line, step, found := x.line(n), h>>17|h<<15, byte(1)
	for range filterProbes {
		found &= line[h>>3%lineBytes] >> (h & 7)
		h += step
	}
	if lineSum(n, line) != binary.LittleEndian.Uint64(line[lineBytes:]) {
		return false, x.unreadable("the filter has changed")
	}
	return found != 0, nil
}
