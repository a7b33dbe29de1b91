package weir

import "github.com/weirstream/weir/codec"

// Keyed is a stream whose records are grouped by a key. One subtask processes all records
// of a key, in order, and keeps state for that key.
type Keyed[K comparable, T any] struct {
	env  *Env
	key  func(T) K
	from []upstream
}

// Process runs an operator of your own. factory makes one instance for each subtask; it is
// also called when the job is planned, to find out which state the operator declares.
// Options: Named, Parallelism, DeadLetters.
func (k *Keyed[K, T]) Process[B any, P Processor[K, T, B]](uid string, factory func(*Setup) P, opts ...Option) *Stream[B] {
	id := k.env.identify(uid, "process", k.from)
	o := k.env.options(id, opts, optDeadLetters)
	if !k.env.given(id, factory != nil) {
		return k.env.streamOf[B](k.env.declare(declaration{identity: id, opts: o}))
	}
	return declareKeyed(k, id, o, func(s *Setup) Processor[K, T, B] {
		k.env.noteTime(s, k.from)
		return factory(s)
	})
}

// Reduce combines all records of a key into one with f, which must be associative. It emits
// the result each time it changes or, with AtEnd, once at the end of the input.
// Options: Named, Parallelism, AtEnd, Queryable (the state has the name "value").
func (k *Keyed[K, T]) Reduce(uid string, f func(a, b T) T, opts ...Option) *Stream[T] {
	id := k.env.identify(uid, "reduce", k.from)
	o := k.env.options(id, opts, optAtEnd, optQueryable)
	k.env.given(id, f != nil)
	return declareKeyed(k, id, o, func(s *Setup) Processor[K, T, T] {
		return &reducer[K, T]{value: s.Value[T]("value", o.state...), f: f, atEnd: o.atEnd}
	})
}

// Fold keeps an accumulator of type A for each key. It starts as a copy of init, f adds
// each record to it, and result turns it into an output record. The output is emitted each
// time the accumulator changes or, with AtEnd, once at the end of the input.
// Options: Named, Parallelism, AtEnd, Queryable (the state has the name "value").
func (k *Keyed[K, T]) Fold[A, U any](uid string, init A, f func(A, T) A, result func(K, A) U, opts ...Option) *Stream[U] {
	id := k.env.identify(uid, "fold", k.from)
	o := k.env.options(id, opts, optAtEnd, optQueryable)
	k.env.given(id, f != nil && result != nil)
	return declareKeyed(k, id, o, func(s *Setup) Processor[K, T, U] {
		return &folder[K, T, A, U]{value: s.Value[A]("value", o.state...), init: copier(k.env, init), f: f, result: result, atEnd: o.atEnd}
	})
}

// canonicalKeys returns key as a function whose results are as state and timers return them, so that an
// operator sees the same key in Process and in OnTimer. For most types that is key itself.
//
//go:noinline
func canonicalKeys[K comparable, T any](key func(T) K) func(T) K {
	canonical := codec.Canonical[K]()
	if canonical == nil {
		return key
	}
	return func(v T) K { return canonical(key(v)) }
}

// keyCodec returns the codec of K. If K can't be a key, it notes the mistake and returns
// nil.
func keyCodec[K any](e *Env) codec.Key[K] {
	c, err := codec.ForKey[K]()
	if err != nil {
		e.fail(err)
		return nil
	}
	return c
}
