package weir

import (
	"reflect"
	"unsafe"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// walk is a position in the keys of a state. Each step handles one bundle of key groups. Fold and Reduce
// go through all their keys at the end of the input. They do so in steps, so that their output can wait for
// free buffers in between.
type walk struct {
	bundle int
	skips  func(hash uint64) bool // of keys that are left out; may be nil
}

// everyKey calls f for each key of the next bundle that has a value.
func everyKey[V any](w *walk, v *Value[V], f func(table.Key, V) error) (done bool, err error) {
	if w.bundle < v.Bundles() {
		visit := f
		if w.skips != nil {
			visit = func(k table.Key, x V) error {
				if w.skips(k.Hash) {
					return nil
				}
				return f(k, x)
			}
		}
		err = v.Each(w.bundle, visit)
		w.bundle++
	}
	return w.bundle == v.Bundles(), err
}

// reducer runs Keyed.Reduce in a subtask.
type reducer[K comparable, T any] struct {
	value *Value[T]
	f     func(a, b T) T
	atEnd bool
	walk  walk
}

// Process implements Processor.
func (r *reducer[K, T]) Process(_ *Ctx[K], v T, out *Collector[T]) error {
	if old, ok := r.value.Get(); ok {
		v = r.f(old, v)
	}
	r.value.Set(v)
	if !r.atEnd {
		out.Emit(v)
	}
	return nil
}

// WalkAtEnd emits the value of each key, if AtEnd was given. It is exported for weirtest.
func (r *reducer[K, T]) WalkAtEnd(_ *operator.KeyCursor[K], out *Collector[T]) (bool, error) {
	if !r.atEnd {
		return true, nil
	}
	return everyKey(&r.walk, r.value, func(_ table.Key, v T) error {
		out.Emit(v)
		return nil
	})
}

// link implements linkExtender.
func (r *reducer[K, T]) link(l *task.Linker, cursor *operator.KeyCursor[K], out *Collector[T]) {
	r.walk.skips = l.AtEnd(func() (bool, error) { return r.WalkAtEnd(cursor, out) })
}

// folder runs Keyed.Fold in a subtask.
type folder[K comparable, T, A, U any] struct {
	value  *Value[A]
	init   func() A
	f      func(A, T) A
	result func(K, A) U
	atEnd  bool
	walk   walk
	find   func(hash uint64, key string) unsafe.Pointer // of value; see table.InPlace
}

// Process implements Processor.
func (f *folder[K, T, A, U]) Process(c *Ctx[K], v T, out *Collector[U]) error {
	a, ok := f.value.Get()
	if !ok {
		a = f.init()
	}
	a = f.f(a, v)
	f.value.Set(a)
	if !f.atEnd {
		out.Emit(f.result(c.Key(), a))
	}
	return nil
}

// updatesInPlace implements inPlaceUpdater. It is true for keys that are strings and accumulators
// without pointers.
func (f *folder[K, T, A, U]) updatesInPlace() bool {
	if reflect.TypeFor[K]().Kind() == reflect.String {
		f.find = table.InPlace(f.value)
	}
	return f.find != nil
}

// updateInPlace implements inPlaceUpdater.
func (f *folder[K, T, A, U]) updateInPlace(r *keyedProcessor[K, T, U], b *stream.Batch[T], from, to int) int {
	if unsafe.Sizeof(*new(K)) != unsafe.Sizeof("") {
		return from // the compiler then leaves the rest out for most other keys
	}
	for i := from; i < to; i++ {
		enter(&r.chained)
		if b.Times != nil {
			r.rt.Time = b.Times[i]
		}
		v, hash := &b.Values[i], b.Hashes[i]
		k := r.key(*v)
		if !r.cursor.Note(hash, k) {
			return i
		}
		a := (*A)(f.find(hash, *(*string)(unsafe.Pointer(&k))))
		if a == nil {
			return i
		}
		*a = f.f(*a, *v)
		if !f.atEnd {
			r.out.Emit(f.result(k, *a))
		}
		if r.rt.Attention.Load() {
			return i + 1
		}
	}
	return to
}

// WalkAtEnd emits the result of each key, if AtEnd was given. It is exported for weirtest.
func (f *folder[K, T, A, U]) WalkAtEnd(cursor *operator.KeyCursor[K], out *Collector[U]) (bool, error) {
	if !f.atEnd {
		return true, nil
	}
	return everyKey(&f.walk, f.value, func(k table.Key, a A) error {
		if err := cursor.SetKey(k); err != nil {
			return err
		}
		out.Emit(f.result(cursor.Ctx().Key(), a))
		return nil
	})
}

// link implements linkExtender.
func (f *folder[K, T, A, U]) link(l *task.Linker, cursor *operator.KeyCursor[K], out *Collector[U]) {
	f.walk.skips = l.AtEnd(func() (bool, error) { return f.WalkAtEnd(cursor, out) })
}
