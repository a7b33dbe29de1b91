package operator

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/host"
	"github.com/weirstream/weir/proto/metapb"
)

// BroadcastMap is operator state that is the same in every subtask. Only broadcast records
// may change it, which all subtasks get in the same order; other records can read it. It is
// kept in memory, and stored once in a checkpoint.
//
// As with keyed state, Set keeps a copy of its value, and Get and All return copies.
type BroadcastMap[K comparable, V any] struct {
	s       *Setup
	keys    codec.Key[K]
	values  codec.Codec[V]
	mutable bool // copies of a V would share memory, so each read decodes it
	list    *OperatorList[BroadcastEntry[K, V]]
	entries map[string]*broadcastSlot[K, V] // by encoded key
	order   []*broadcastSlot[K, V]          // sorted by encoded key; nil after a change
	buf     []byte                          // scratch
}

// broadcastSlot is an entry of a BroadcastMap, as it is after a restore.
type broadcastSlot[K comparable, V any] struct {
	key     K
	value   V      // unless values are mutable
	encoded []byte // if they are
}

// BroadcastEntry is an element of a BroadcastMap in a snapshot.
type BroadcastEntry[K comparable, V any] struct {
	Key   K
	Value V
}

// BroadcastMap declares broadcast state.
func (s *Setup) BroadcastMap[K comparable, V any](name string) *BroadcastMap[K, V] {
	b := &BroadcastMap[K, V]{s: s, mutable: host.Mutable(reflect.TypeFor[V]()), entries: map[string]*broadcastSlot[K, V]{}}
	keys, keyErr := codec.ForKey[K]()
	values, valueErr := codec.In[V](s.o.Types)
	if err := errors.Join(keyErr, valueErr); err != nil {
		s.fail(fmt.Errorf("operator %q can't keep state %q: %w", s.o.UID, name, err))
		return b
	}
	b.keys, b.values, b.list = keys, values, listOf[BroadcastEntry[K, V]](s, name, metapb.StateKind_STATE_KIND_BROADCAST)
	for _, e := range b.list.items {
		b.put(e.Key, e.Value)
	}
	b.list.items = nil
	for i, l := range s.lists {
		if l == operatorState(b.list) {
			s.lists[i] = b
		}
	}
	return b
}

// Get returns the value of k; ok is false if there is none.
func (b *BroadcastMap[K, V]) Get(k K) (v V, ok bool) {
	if len(b.entries) == 0 { // also after a mistake in the declaration
		return v, false
	}
	e, ok := b.entries[string(b.encode(k))]
	if !ok {
		return v, false
	}
	return b.read(e), true
}

// encode returns the encoding of k, which is valid until the next call.
func (b *BroadcastMap[K, V]) encode(k K) []byte {
	b.buf = codec.AppendKey(b.keys, b.buf[:0], k)
	return b.buf
}

func (b *BroadcastMap[K, V]) read(e *broadcastSlot[K, V]) V {
	if b.mutable {
		return b.decode(e.encoded)
	}
	return e.value
}

func (b *BroadcastMap[K, V]) decode(encoded []byte) V {
	v, _, err := b.values.Decode(encoded)
	if err != nil {
		b.s.o.Runtime.Fail(Fatal(fmt.Errorf("operator %q: the codec of state %q does not read what it wrote: %w", b.s.o.UID, b.list.name, err)))
	}
	return v
}

// Len returns the number of keys.
func (b *BroadcastMap[K, V]) Len() int { return len(b.entries) }

// All yields keys and values in the same order in every subtask. The map must not be
// changed during the loop.
func (b *BroadcastMap[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, e := range b.sorted() {
			if !yield(e.key, b.read(e)) {
				return
			}
		}
	}
}

// Set sets the value of k.
func (b *BroadcastMap[K, V]) Set(k K, v V) {
	if b.change("Set") {
		b.put(k, v)
	}
}

func (b *BroadcastMap[K, V]) put(k K, v V) {
	encoded := b.values.Append(nil, v)
	e := b.entries[string(b.encode(k))]
	if e == nil {
		e = new(broadcastSlot[K, V])
		e.key, _, _ = b.keys.Decode(b.buf) // can't fail: encode has just written it
		b.entries[string(b.buf)], b.order = e, nil
	}
	if b.mutable {
		e.encoded = encoded
	} else {
		e.value = b.decode(encoded)
	}
}

// Delete removes k.
func (b *BroadcastMap[K, V]) Delete(k K) {
	if b.change("Delete") {
		delete(b.entries, string(b.encode(k)))
		b.order = nil
	}
}

// change reports whether the map may be changed now. If not, it fails the job.
func (b *BroadcastMap[K, V]) change(what string) bool {
	if !b.s.broadcasting {
		b.s.o.Runtime.Fail(Fatal(fmt.Errorf("operator %q: %s of broadcast state %q while processing a record that only this subtask gets: "+
			"it would become different from the state of the other subtasks; change it in OnBroadcast", b.s.o.UID, what, b.list.name)))
	}
	return b.s.broadcasting
}

func (b *BroadcastMap[K, V]) sorted() []*broadcastSlot[K, V] {
	if b.order == nil && len(b.entries) > 0 {
		for _, k := range slices.Sorted(maps.Keys(b.entries)) {
			b.order = append(b.order, b.entries[k])
		}
	}
	return b.order
}

// snapshot implements operatorState. Subtask 0 stores the state for all subtasks.
func (b *BroadcastMap[K, V]) snapshot() *metapb.OperatorState {
	if b.s.o.Runtime.Subtask == 0 {
		for k, v := range b.All() {
			b.list.items = append(b.list.items, BroadcastEntry[K, V]{k, v})
		}
	}
	st := b.list.snapshot()
	b.list.items = nil
	return st
}

// Broadcasting sets whether a broadcast record is being processed. It is used by the
// runtime.
func (s *Setup) Broadcasting(on bool) { s.broadcasting = on }
