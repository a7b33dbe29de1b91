package weir

import (
	"reflect"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// This file connects an operator with those before it. It works on lists of upstream and not on
// streams, because a job compiles all methods of Stream and Keyed for each record type used with them.

// outputOf returns the main output of the operator with the given index.
//
//go:noinline
func outputOf(index int) []upstream {
	return []upstream{{from: index, dist: metapb.Distribution_DISTRIBUTION_FORWARD}}
}

// distributed returns the same outputs with another distribution.
//
//go:noinline
func distributed(from []upstream, dist metapb.Distribution) []upstream {
	all := make([]upstream, len(from))
	for i, u := range from {
		all[i] = upstream{from: u.from, dist: dist, side: u.side}
	}
	return all
}

// withKey returns the same outputs as those of a Keyed. key is the function of Stream.KeyBy, or nil.
//
//go:noinline
func withKey(from []upstream, key any) []upstream {
	all := distributed(from, metapb.Distribution_DISTRIBUTION_HASH)
	for i := range all {
		all[i].key = key
	}
	return all
}

// hashed returns the same outputs, distributed by hash, which is a func(T) uint64.
//
//go:noinline
func hashed(from []upstream, hash any) []upstream {
	all := distributed(from, metapb.Distribution_DISTRIBUTION_HASH)
	for i := range all {
		all[i].key, all[i].hash = from[i].key, hash
	}
	return all
}

// inputsOf returns the inputs of an operator that gets records of type T.
//
//go:noinline
func inputsOf[T any](from []upstream) []input {
	return newInputs(from, reflect.TypeFor[T](), newEdge[T])
}

// keyedInputs is inputsOf for an operator whose records are distributed by their key.
func keyedInputs[K comparable, T any](from []upstream, keys codec.Key[K], key func(T) K) []input {
	return inputsOf[T](hashed(from, codec.HashBy(keys, key)))
}

//go:noinline
func newInputs(from []upstream, recordType reflect.Type, newEdge edgeFactory) []input {
	all := make([]input, len(from))
	for i, u := range from {
		all[i] = input{upstream: u, recordType: recordType, newEdge: newEdge}
	}
	return all
}

// edgeFactory returns the edge that carries the records of u between subtasks, and their schema.
type edgeFactory func(e *Env, u *upstream) (exchange.AnyEdge, []byte, error)

// newEdge is the edgeFactory for records of type T.
func newEdge[T any](e *Env, u *upstream) (exchange.AnyEdge, []byte, error) {
	c, err := codec.In[T](&e.types)
	if err != nil {
		return nil, nil, err
	}
	hash, _ := u.hash.(func(T) uint64)
	target, _ := u.partition.(func(T, int) int)
	return &exchange.Edge[T]{Codec: c, Hash: hash, Target: target, HasTimes: e.timed[u.from]}, c.Schema(), nil
}
