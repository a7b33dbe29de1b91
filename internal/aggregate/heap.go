package aggregate

import (
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
)

// heaps has a heap of the distinct values for each minimum and maximum of the current key. So the
// removal of an extreme takes logarithmic time, and a group need not fit into memory.
type heaps struct {
	sizes   *table.Map[int32, int64] // by column
	slots   *table.Map[slotKey, value]
	entries *table.Map[entryKey, entry]
}

// NB: these types and arity are persisted.
type (
	slotKey struct {
		Column int32
		Index  int64
	}
	entryKey struct {
		Column int32
		Value  value
	}
	entry struct{ Rows, Index int64 }
)

// arity is the number of children of a slot. It is more than two, because a level costs two writes, and a child one read.
const arity = 8

func newHeaps(s *operator.Setup) heaps {
	return heaps{s.Map[int32, int64]("heap-sizes"), s.Map[slotKey, value]("heap-slots"), s.Map[entryKey, entry]("heap-entries")}
}

func (all heaps) clear() {
	all.sizes.Clear()
	all.slots.Clear()
	all.entries.Clear()
}

// replace replaces a value of a column, and returns its extreme.
func (all heaps) replace(column int32, largest bool, old, now nullable) nullable {
	h := heap{all, column, largest}
	if old.valid {
		h.remove(old.value)
	}
	if now.valid {
		h.add(now.value)
	}
	top, ok := h.at(0)
	return nullable{top, ok}
}

// heap is the heap of one column.
type heap struct {
	heaps
	column  int32
	largest bool // is at the top
}

func (h heap) at(index int64) (value, bool) { return h.slots.Get(slotKey{h.column, index}) }

func (h heap) above(a, b value) bool { return a.compare(b) > 0 == h.largest }

func (h heap) add(v value) {
	key := entryKey{h.column, v}
	e, known := h.entries.Get(key)
	e.Rows++
	if !known {
		e.Index = h.siftUp(h.resize(1)-1, v)
		h.slots.Set(slotKey{h.column, e.Index}, v)
	}
	h.entries.Set(key, e)
}

func (h heap) remove(v value) {
	key := entryKey{h.column, v}
	e, known := h.entries.Get(key)
	if !known { // the record that added it was skipped
		return
	}
	e.Rows--
	if e.Rows > 0 {
		h.entries.Set(key, e)
		return
	}
	h.entries.Delete(key)
	size := h.resize(-1)
	last, _ := h.at(size)
	h.slots.Delete(slotKey{h.column, size})
	if e.Index < size {
		h.move(last, h.siftDown(h.siftUp(e.Index, last), last, size))
	}
}

// resize changes the number of slots, and returns it.
func (h heap) resize(by int64) int64 {
	size, _ := h.sizes.Get(h.column)
	size += by
	if size == 0 {
		h.sizes.Delete(h.column)
	} else {
		h.sizes.Set(h.column, size)
	}
	return size
}

// siftUp moves a free slot up until its parent is above v, and returns its index.
func (h heap) siftUp(free int64, v value) int64 {
	for free > 0 {
		index := (free - 1) / arity
		parent, _ := h.at(index)
		if h.above(parent, v) {
			break
		}
		h.move(parent, free)
		free = index
	}
	return free
}

// siftDown moves a free slot down until v is above its children, and returns its index.
func (h heap) siftDown(free int64, v value, size int64) int64 {
	for {
		best, index := v, free
		for i := free*arity + 1; i <= free*arity+arity && i < size; i++ {
			if child, _ := h.at(i); h.above(child, best) {
				best, index = child, i
			}
		}
		if index == free {
			return free
		}
		h.move(best, free)
		free = index
	}
}

// move puts a value that has an entry into a free slot.
func (h heap) move(v value, index int64) {
	key := entryKey{h.column, v}
	e, _ := h.entries.Get(key)
	e.Index = index
	h.entries.Set(key, e)
	h.slots.Set(slotKey{h.column, index}, v)
}
