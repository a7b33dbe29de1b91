package windowing

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"math/bits"
	"reflect"
	"unsafe"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/window"
)

// Partial is the accumulator of some records with the same key and slice, from one subtask.
type Partial[K, A any] struct {
	Key K
	End int64 // of the slice
	Acc A
}

// Limits of the table of a PreAggregator, and the conditions for turning it off. The ratio
// is partials divided by records.
const (
	// minSlots and maxSlots are the smallest and largest size of the index; at most half
	// of it is used. 32,768 partials of 32 bytes are 1 MiB, which fits into the
	// second-level cache of a core.
	minSlots = 1 << 10
	maxSlots = 1 << 16
	// placeMask selects the bits of a slot that have the place of its partial. The others are
	// bits of the hash, so that a search seldom reads the partial of another key.
	placeMask = maxSlots - 1
	// maxBytes limits the encoded length of all keys in the table, if their lengths vary.
	// Without it, keys of 1 MiB would need too much memory.
	maxBytes = 8 << 20
	// lookAfter is the number of records after which the ratio is checked.
	lookAfter = 1 << 14
	// worstRatio is the highest useful ratio, in percent. The table takes about 15 ns for
	// each record, and sending a record about 50 ns. Above this ratio the table costs more
	// than it saves and is turned off.
	worstRatio = 60
	// restFor is the number of records until the table is tried again. It doubles each
	// time, up to maxRest.
	restFor = 1 << 18
	maxRest = 1 << 24
)

// PreAggregator combines records before the shuffle; see the package comment. It is an
// operator.Receiver, Flusher, WatermarkListener and WatermarkResumer.
type PreAggregator[K comparable, T, A any] struct {
	rt   *operator.Runtime
	op   int32
	plan Plan
	grid window.Grid
	agg  Aggregate[T, A]
	key  func(T) K
	size func(K) int
	seed maphash.Seed
	out  *operator.Collector[Partial[K, A]]

	integers bool      // the keys are integers
	strings  bool      // the keys are strings
	salt     [2]uint64 // random, so that nobody can choose keys whose hashes collide

	watermark int64 // last watermark that was sent to consumers
	slice     window.Span
	early     int64 // last ms of the first window that contains the slice
	inside    bool  // the slice belongs to a window

	index    []uint32        // index in buffered + 1, see placeMask; 0: free
	buffered []Partial[K, A] // in the order of their first records, which does not depend on seed
	bytes    int             // encoded length of the keys in buffered

	records, partials int // since the ratio was last checked
	resting           int // records until the table is used again; 0: it is in use
	rest              int
	off               bool // see TurnOff
}

// NewPreAggregator returns a PreAggregator for p; p.Sliced must be true. op is its number
// in the chain. size returns the encoded length of a key if lengths vary, else 0.
func NewPreAggregator[K comparable, T, A any](rt *operator.Runtime, op int32, p Plan, agg Aggregate[T, A],
	key func(T) K, size func(K) int, out *operator.Collector[Partial[K, A]],
) *PreAggregator[K, T, A] {
	o := &PreAggregator[K, T, A]{
		rt: rt, op: op, plan: p, grid: p.Assigner.Grid(), agg: agg, key: key, size: size, seed: maphash.MakeSeed(), out: out,
		watermark: math.MinInt64, index: make([]uint32, minSlots), buffered: make([]Partial[K, A], 0, minSlots/2), rest: restFor,
	}
	kind := reflect.TypeFor[K]().Kind()
	o.integers = kind >= reflect.Int && kind <= reflect.Uint64
	o.strings, o.salt = kind == reflect.String, [2]uint64{maphash.String(o.seed, "0"), maphash.String(o.seed, "1")}
	if rt.Careful { // each partial has one record, until Flush finds that the replay has ended
		o.resting = math.MaxInt
	}
	return o
}

// TurnOff makes each partial have one record. It is for accumulators with fields that their codec
// omits: the table would keep those fields from record to record, and state does not.
func (o *PreAggregator[K, T, A]) TurnOff() { o.off, o.resting = true, math.MaxInt }

// ResumeWatermark implements operator.WatermarkResumer: consumers may have reached the
// watermark at. The runtime also calls it, after Flush, around each idleness.
func (o *PreAggregator[K, T, A]) ResumeWatermark(at int64) { o.watermark = at }

// OnWatermark implements operator.WatermarkListener: consumers are about to get the
// watermark at.
func (o *PreAggregator[K, T, A]) OnWatermark(at int64) error {
	o.watermark = max(o.watermark, at)
	return nil
}

// Receive implements operator.Receiver.
func (o *PreAggregator[K, T, A]) Receive(v T) { o.ReceiveRef(&v) }

// ReceiveRef is Receive for a record that stays in the caller's memory. It does not keep ref.
func (o *PreAggregator[K, T, A]) ReceiveRef(ref *T) {
	rt := o.rt
	rt.Operator = o.op
	at := rt.Time
	if at == operator.NoTime {
		rt.Fail(noTime(o.plan.Assigner))
		return
	}
	if !o.slice.Contains(at) {
		o.slice = o.grid.Slice(window.Clamp(at))
		o.early = o.grid.FirstEnd(o.slice.End) - 1
		_, o.inside = o.grid.LastEnd(o.slice.End)
	}
	if !o.inside {
		return
	}
	v := *ref // *ref as an argument would be copied twice for each call
	key := o.key(v)
	if o.early <= o.watermark || o.resting > 0 { // the record may be late, or the table is turned off
		o.resting = max(0, o.resting-1)
		o.out.Emit(Partial[K, A]{key, o.slice.End, o.agg.First(v)})
		return
	}
	o.records++
	hash, mask := o.hash(key, o.slice.End), uint32(len(o.index)-1)
	i := hash & mask
	for ; o.index[i] != 0; i = (i + 1) & mask {
		if place := o.index[i] ^ hash&^placeMask; place <= placeMask {
			if p := &o.buffered[place-1]; p.End == o.slice.End && p.Key == key {
				p.Acc = o.agg.Add(p.Acc, v)
				return
			}
		}
	}
	o.buffered = append(o.buffered, Partial[K, A]{key, o.slice.End, o.agg.First(v)})
	o.index[i] = hash&^placeMask | uint32(len(o.buffered))
	if o.bytes += o.size(key); len(o.buffered) >= len(o.index)/2 || o.bytes > maxBytes {
		o.full()
	}
}

// hash returns the hash of a key and a slice. It never leaves the table, so it need not be that
// of the encoded key, which takes longer. Integers and short strings spare the three calls that
// maphash needs for a key of any type.
func (o *PreAggregator[K, T, A]) hash(key K, end int64) uint32 {
	var first, last uint64 // together they have all bits of the key, or of its hash
	switch p := unsafe.Pointer(&key); {
	case unsafe.Sizeof(key) == 1 && o.integers:
		first = uint64(*(*uint8)(p))
	case unsafe.Sizeof(key) == 8 && o.integers:
		first = *(*uint64)(p)
	case unsafe.Sizeof(key) == unsafe.Sizeof("") && o.strings && len(*(*string)(p)) <= 16:
		s := *(*string)(p)
		b, n := unsafe.Slice(unsafe.StringData(s), len(s)), len(s)
		switch {
		case n >= 8:
			first, last = binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[n-8:])
		case n >= 4:
			first, last = uint64(binary.LittleEndian.Uint32(b)), uint64(binary.LittleEndian.Uint32(b[n-4:]))
		case n > 0:
			first, last = uint64(b[0])|uint64(b[n/2])<<8, uint64(b[n-1])
		}
	default:
		first = maphash.Comparable(o.seed, key)
	}
	const odd = 0x9E3779B97F4A7C15
	high, low := bits.Mul64(first^o.salt[0], last^o.salt[1]^uint64(end)*odd)
	return uint32((high ^ low) * odd >> 32)
}

// full makes room in the table: it enlarges the index or, at the largest size, emits all
// partials.
func (o *PreAggregator[K, T, A]) full() {
	if len(o.index) < maxSlots && o.bytes <= maxBytes {
		o.index = make([]uint32, 2*len(o.index))
		mask := uint32(len(o.index) - 1)
		for n := range o.buffered {
			hash := o.hash(o.buffered[n].Key, o.buffered[n].End)
			i := hash & mask
			for o.index[i] != 0 {
				i = (i + 1) & mask
			}
			o.index[i] = hash&^placeMask | uint32(n+1)
		}
		return
	}
	o.rt.Fail(o.Flush())
}

// Flush implements operator.Flusher.
func (o *PreAggregator[K, T, A]) Flush() error {
	if o.resting > maxRest && !o.rt.Careful && !o.off {
		o.resting = 0
	}
	if len(o.buffered) == 0 {
		return nil
	}
	rt := o.rt
	was := rt.Time
	for i := range o.buffered {
		rt.Time = o.buffered[i].End - 1
		o.out.Emit(o.buffered[i])
	}
	rt.Time, rt.Operator = was, o.op
	o.partials += len(o.buffered)
	clear(o.buffered)
	clear(o.index)
	o.buffered, o.bytes = o.buffered[:0], 0
	o.judge()
	return nil
}

// judge turns the table off if it does not reduce the number of records enough.
func (o *PreAggregator[K, T, A]) judge() {
	if o.records < lookAfter {
		return
	}
	if o.partials*100 > o.records*worstRatio {
		o.resting, o.rest = o.rest, min(2*o.rest, maxRest)
	} else {
		o.rest = restFor
	}
	o.records, o.partials = 0, 0
}
