package table

// timerQueues has a timerHeap for each bundle, and finds the earliest timer of all.
type timerQueues struct {
	heaps []timerHeap
	front timerFront
	stale []int // by heap: number of items whose timers are gone
	bytes int64 // memory of all heaps
}

// newTimerQueues returns n empty heaps.
func newTimerQueues(n int) timerQueues {
	return timerQueues{heaps: make([]timerHeap, n), front: newTimerFront(n), stale: make([]int, n)}
}

// Len returns the number of items.
func (q *timerQueues) Len() (n int) {
	for i := range q.heaps {
		n += q.heaps[i].Len()
	}
	return n
}

// Bytes returns the memory of the heaps, including unused room.
func (q *timerQueues) Bytes() int64 { return q.bytes }

// First returns the earliest time of all heaps, and its heap, the lowest of several; ok is false if
// there is none.
func (q *timerQueues) First() (i int, at int64, ok bool) { return q.front.First() }

// Rebuild replaces the items of heap i by those that fill pushes. With reuse, the heap keeps its
// memory unless that is far too much.
func (q *timerQueues) Rebuild(i int, reuse bool, fill func(h *timerHeap)) {
	h := &q.heaps[i]
	was := h.Bytes()
	*h = timerHeap{items: h.items[:0], keys: h.keys[:0]}
	fill(h)
	if !reuse || cap(h.items) > 4*(len(h.items)+minStale) {
		h.items, h.keys = append([]timerItem(nil), h.items...), append([]byte(nil), h.keys...)
	}
	q.bytes += h.Bytes() - was
	q.stale[i] = 0
	q.look(i)
}

// Push adds an item whose key is a word to heap i.
func (q *timerQueues) Push(i int, at int64, word uint64) {
	h := &q.heaps[i]
	was := h.Bytes()
	h.Push(at, word)
	q.bytes += h.Bytes() - was
	q.look(i)
}

// PushBytes is Push for a key of bytes, which is copied.
func (q *timerQueues) PushBytes(i int, at int64, enc []byte) {
	h := &q.heaps[i]
	was := h.Bytes()
	h.PushBytes(at, enc)
	q.bytes += h.Bytes() - was
	q.look(i)
}

// Pop removes and returns the earliest item of heap i, which must not be empty.
func (q *timerQueues) Pop(i int) timerItem {
	h := &q.heaps[i]
	was := h.Bytes()
	it := h.Pop()
	q.bytes += h.Bytes() - was
	q.look(i)
	return it
}

// PopBytes is Pop for keys that are bytes: it appends the key to dst.
func (q *timerQueues) PopBytes(i int, dst []byte) (at int64, key []byte) {
	h := &q.heaps[i]
	was := h.Bytes()
	at, key = h.PopBytes(dst)
	q.bytes += h.Bytes() - was
	q.look(i)
	return at, key
}

// look updates front with the first time of heap i.
func (q *timerQueues) look(i int) {
	if at, ok := q.heaps[i].First(); ok {
		q.front.Set(i, at)
	} else {
		q.front.Clear(i)
	}
}
