package operator

import (
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
)

// Reducing is keyed state with one value for each key, the combination of all values that
// were added. Its methods use the key of the current record; only callbacks of the operator
// may call them.
type Reducing[V any] struct {
	value  *table.Value[V]
	reduce func(a, b V) V
}

// Reducing declares a state of this kind. f combines the old value with an added one.
func (s *Setup) Reducing[V any](name string, f func(a, b V) V, opts ...StateOption) *Reducing[V] {
	s.given(name, f != nil)
	return &Reducing[V]{declareValue[V](s, name, metapb.StateKind_STATE_KIND_REDUCING, opts), f}
}

// Add combines v with the value of the current key. The first v is stored as it is.
func (r *Reducing[V]) Add(v V) {
	if old, ok := r.value.Get(); ok {
		v = r.reduce(old, v)
	}
	r.value.Set(v)
}

// Get returns the value of the current key; ok is false if nothing was added.
func (r *Reducing[V]) Get() (v V, ok bool) { return r.value.Get() }

// Clear removes the value of the current key.
func (r *Reducing[V]) Clear() { r.value.Clear() }

// Aggregating is keyed state with an accumulator of type A for each key. Values of type T
// are added to it, and a result of type R is read. Its methods use the key of the current
// record; only callbacks of the operator may call them.
type Aggregating[T, A, R any] struct {
	value  *table.Value[A]
	init   func() A
	add    func(A, T) A
	result func(A) R
}

// Aggregating declares a state of this kind. init makes an accumulator, add adds a value to
// it, and result computes the result that Get returns. Only the accumulator is stored.
func (s *Setup) Aggregating[T, A, R any](name string, init func() A, add func(A, T) A, result func(A) R, opts ...StateOption) *Aggregating[T, A, R] {
	s.given(name, init != nil && add != nil && result != nil)
	return &Aggregating[T, A, R]{declareValue[A](s, name, metapb.StateKind_STATE_KIND_AGGREGATING, opts), init, add, result}
}

// Add adds v to the accumulator of the current key.
func (g *Aggregating[T, A, R]) Add(v T) {
	a, ok := g.value.Get()
	if !ok {
		a = g.init()
	}
	g.value.Set(g.add(a, v))
}

// Get returns the result for the current key; ok is false if nothing was added.
func (g *Aggregating[T, A, R]) Get() (r R, ok bool) {
	a, ok := g.value.Get()
	if !ok {
		return r, false
	}
	return g.result(a), true
}

// Clear removes the accumulator of the current key.
func (g *Aggregating[T, A, R]) Clear() { g.value.Clear() }
