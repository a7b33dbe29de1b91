package weir

import (
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// Generic code of the runtime is compiled with the program that uses it. There the compiler can inline a function
// only if a package that the program imports has declared or inlined it. Every program imports this package, so
// inlined calls the small functions that each record needs. Nothing calls inlined; TestInlined of
// integration/cluster checks the effect.
//
//lint:ignore U1000 it is only compiled
func inlined(s *table.Store, sum *operator.Sum, counter *operator.Counter, hash uint64) (bool, int) {
	s.SetWord(hash, 0)
	s.SetKey(hash, nil)
	sum.Add(1)
	counter.Add(1)
	return s.Owns(hash), stream.SubtaskOf(stream.GroupOf(hash), 1)
}
