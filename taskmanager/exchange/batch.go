package exchange

import (
	"reflect"
	"unsafe"

	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/internal/base/invariants"
	"github.com/weirstream/weir/stream"
)

// batchView is a stream.Batch of any record type, as code without type parameters sees it. The
// layout is the same for all types, because only a slice depends on them. Values has the length and
// the capacity of the records. It may be shortened at its end, but must not be changed otherwise.
type batchView = stream.Batch[struct{}]

// viewOf returns the view of batch, which is a *stream.Batch.
func viewOf(batch any) *batchView { return (*batchView)(reflect.ValueOf(batch).UnsafePointer()) }

// batchOf is the inverse of viewOf. The records of b must be of type T.
func batchOf[T any](b *batchView) *stream.Batch[T] { return (*stream.Batch[T])(unsafe.Pointer(b)) }

// valuesField is the index of the field Values of a stream.Batch.
const valuesField = 0

// valuesOf returns the field Values of batch, which is a *stream.Batch. Work that is done once for a
// batch, or only after a restore, uses reflection, so that jobs need not compile it for each record type.
func valuesOf(batch any) reflect.Value { return reflect.ValueOf(batch).Elem().Field(valuesField) }

// newBatch returns an empty *stream.Batch of the edge's records.
func (e *edgeCore) newBatch(capacity int) any {
	batch := reflect.New(e.batchType).Interface()
	values := valuesOf(batch)
	values.Set(reflect.MakeSlice(values.Type(), 0, capacity))
	b := viewOf(batch)
	if e.keyed {
		b.Hashes = make([]uint64, 0, capacity)
	}
	if e.timed {
		b.Times = make([]int64, 0, capacity)
	}
	return batch
}

// recycle empties a batch for its next records.
func (e *edgeCore) recycle(batch any) {
	b := viewOf(batch)
	if e.pointers {
		valuesOf(batch).Clear() // for the garbage collector
	} else if invariants.Enabled {
		invariants.Mangle(unsafe.Slice((*byte)(valuesOf(batch).UnsafePointer()), len(b.Values)*int(e.recordType.Size())))
	}
	host.Mangle(b.Hashes)
	host.Mangle(b.Times)
	b.Values, b.Hashes, b.Times, b.Origin = b.Values[:0], b.Hashes[:0], b.Times[:0], ""
	b.Traces = nil
}

// clip removes the records of other key groups from a batch that has hashes.
func (e *edgeCore) clip(batch any, groups stream.KeyGroupRange) {
	b := viewOf(batch)
	clipValues(valuesOf(batch), b.Hashes, groups)
	b.Times = clipColumn(b.Times, b.Hashes, groups)
	b.Traces = clipColumn(b.Traces, b.Hashes, groups)
	b.Hashes = clipColumn(b.Hashes, b.Hashes, groups)
}

// clipColumn keeps the elements of column whose hashes belong to groups.
func clipColumn[E any](column []E, hashes []uint64, groups stream.KeyGroupRange) []E {
	n := 0
	for i := range column {
		if groups.Contains(stream.GroupOf(hashes[i])) {
			column[n] = column[i]
			n++
		}
	}
	clear(column[n:])
	return column[:n]
}

// clipValues is clipColumn for the result of valuesOf.
func clipValues(values reflect.Value, hashes []uint64, groups stream.KeyGroupRange) {
	n := 0
	for i := range values.Len() {
		if groups.Contains(stream.GroupOf(hashes[i])) {
			values.Index(n).Set(values.Index(i))
			n++
		}
	}
	values.Slice(n, values.Len()).Clear()
	values.SetLen(n)
}

// copyValues copies the records of the batch src to the empty batch dst.
func copyValues(dst, src any) {
	to, from := valuesOf(dst), valuesOf(src)
	to.Grow(from.Len())
	to.SetLen(from.Len())
	reflect.Copy(to, from)
}
