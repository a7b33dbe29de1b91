package main

import (
	"encoding/binary"
	"math"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/statebackend/backend"
)

// workload is a sequence of records, each of which reads and rewrites the value of its key. The first
// Keys records create the keys. Then come Warmup+Checkpoints intervals, each of which begins with a
// barrier.
type workload struct {
	Keys        int
	Interval    int // records between two barriers
	Warmup      int // intervals before the measurement
	Checkpoints int // intervals that are measured
	Skewed      bool
	Beyond      bool // the state exceeds the memory
}

// entryBytes is the size of a key and its value.
const entryBytes = 8 + len(value{})

// value is the state of a key. About half of it can be compressed.
type value [100]byte

const valueText = "status=open;currency=EUR;channel=web;region=eu-west;"

// update applies a record to v. The result depends on all records of the key, and on their order.
func (v *value) update(record int) {
	h := binary.LittleEndian.Uint64(v[:]) + uint64(record)
	random := len(v) - len(valueText)
	for i := 0; i < random; i += 8 {
		h = hashOf(h)
		binary.LittleEndian.PutUint64(v[i:], h)
	}
	copy(v[random:], valueText)
}

func hashOf(key uint64) uint64 { return codec.HashWord(key, 8) }

// digest is an entry's part of the checksum, which is the sum of all parts.
func digest(key uint64, v []byte) uint64 { return hashOf(key ^ codec.HashBytes(v)) }

// key returns the key of a record. Skewed keys follow Zipf's law with exponent 1: of 500,000
// keys, the first 700 get half of the records.
func (w workload) key(record int) uint64 {
	switch h := hashOf(uint64(record)); {
	case record < w.Keys:
		return uint64(record)
	case w.Skewed:
		u := float64(h>>11) / (1 << 53)
		return min(uint64(math.Exp2(u*math.Log2(float64(w.Keys+1)))), uint64(w.Keys)) - 1
	default:
		return h % uint64(w.Keys)
	}
}

// start returns the first record of an interval.
func (w workload) start(interval int) int { return w.Keys + interval*w.Interval }

// budget returns the memory of Weir's table in bytes: a tenth of the entries' size, or four times it.
func (w workload) budget() int64 {
	if w.Beyond {
		return int64(w.Keys * entryBytes / 10)
	}
	return int64(w.Keys * entryBytes * 4)
}

// memory returns the bytes that a worker reserves for a table with that budget: the table, the copies
// of a cut, and the cache of the cold tier, which gets at least 8 MiB.
func (w workload) memory() int64 {
	const copiesShare = 0.45 // as in taskmanager/worker
	budget := float64(w.budget())
	return int64(budget/(1-copiesShare) + max(8<<20, budget*backend.CacheShare))
}

// expect returns the checksum of the final state, and the bytes that the measured checkpoints must
// store at least: for each, the entries that have changed in the interval before it.
func (w workload) expect() (checksum uint64, changed int64) {
	heads := make([]uint64, w.Keys) // the first bytes of a value decide the next one
	digests := make([]uint64, w.Keys)
	last := make([]int, w.Keys) // the last record of each key
	for record := range w.start(w.Warmup + w.Checkpoints) {
		key := w.key(record)
		var v value
		binary.LittleEndian.PutUint64(v[:], heads[key])
		v.update(record)
		heads[key], digests[key] = binary.LittleEndian.Uint64(v[:]), digest(key, v[:])
		if record >= w.start(w.Warmup-1) && record < w.start(w.Warmup+w.Checkpoints-1) &&
			last[key] < w.start((record-w.Keys)/w.Interval) {
			changed += int64(entryBytes)
		}
		last[key] = record
	}
	for _, d := range digests {
		checksum += d
	}
	return checksum, changed
}
