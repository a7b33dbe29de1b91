package task

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/table"
)

// enumeratorStateName names the keyed state of an enumerator.
//
// NB: persisted.
const enumeratorStateName = "archive"

// accessesPerEviction is the number of accesses after which the backend may evict. An enumerator
// can make millions within one turn of the loop.
const accessesPerEviction = 1024

// enumeratorKeyWidth is the size of a key, in bytes.
const enumeratorKeyWidth = 8

func enumeratorKey() operator.KeyInfo {
	keys, _ := codec.ForKey[uint64]() // every integer is a valid key
	return operator.KeyInfoOf(keys)
}

// PlanEnumerator returns the states of an enumerator and the schema of their key, for the plan. The
// keyed state is declared even if it is not wanted, so that the program can start from a snapshot
// that has it.
func PlanEnumerator(uid string, e *connector.Enumerator) (states []*metapb.State, key []byte) {
	setup := operator.PlanSetup(uid, enumeratorKey())
	setup.Splits()
	if len(e.KeyedStateUsers) == 0 {
		return setup.Declared(), nil
	}
	setup.Value[[]byte](enumeratorStateName)
	return setup.Declared(), enumeratorKey().Schema
}

// linkEnumeratorState opens the keyed state if the enumerator needs it. It must precede other calls
// of Setup.
func (l *Linker) linkEnumeratorState(e *connector.Enumerator) {
	if len(l.in.restored.GetKeyed()) > 0 && !slices.ContainsFunc(l.in.restored.OperatorStates, hasOwnEntries) {
		// Only the list state tells whose the entries are, so no enumerator would ever delete them.
		l.in.restored = proto.CloneOf(l.in.restored)
		l.in.restored.Keyed = nil
	}
	wanted := !l.t.o.AllInline && slices.ContainsFunc(e.KeyedStateUsers, connector.KeyedStateUser.WantsKeyedState)
	if len(l.in.plan.KeySchema) == 0 || !wanted && len(l.in.restored.GetKeyed()) == 0 {
		return
	}
	values := l.Setup(enumeratorKey()).Value[[]byte](enumeratorStateName)
	shared := NewKeyedState(l.t.backend, values)
	for _, a := range e.KeyedStateUsers {
		a.UseKeyedState(shared)
	}
}

// hasOwnEntries reports whether a restored state has entries that the enumerator has written.
func hasOwnEntries(s *metapb.OperatorState) bool {
	return s.Name != job.AssignedSplits && len(s.Entries) > 0
}

func isEnumerator(op *metapb.Operator) bool {
	return op.Kind == metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR
}

// enumeratorState implements connector.KeyedState.
type enumeratorState struct {
	backend  Backend
	values   *table.Value[[]byte]
	accesses int
}

// NewKeyedState returns an enumerator's keyed state, which is stored in values, a state of b whose
// keys are of type uint64.
func NewKeyedState(b Backend, values *table.Value[[]byte]) connector.KeyedState {
	return &enumeratorState{backend: b, values: values}
}

func (s *enumeratorState) setKey(key uint64) {
	s.accesses++
	if s.accesses%accessesPerEviction == 0 {
		s.backend.Advance(copySlice)
	}
	s.backend.Store().SetWord(codec.HashWord(key, enumeratorKeyWidth), key)
}

// Get implements connector.KeyedState.
func (s *enumeratorState) Get(key uint64) []byte {
	s.setKey(key)
	value, _ := s.values.Get()
	return value
}

// Put implements connector.KeyedState.
func (s *enumeratorState) Put(key uint64, value []byte) {
	s.setKey(key)
	s.values.Set(value)
}

// Delete implements connector.KeyedState.
func (s *enumeratorState) Delete(key uint64) {
	s.setKey(key)
	s.values.Clear()
}

// Each implements connector.KeyedState.
func (s *enumeratorState) Each(f func(key uint64, value []byte)) {
	for bundle := range s.values.Bundles() {
		err := s.values.Each(bundle, func(k table.Key, value []byte) error {
			f(k.Word, value)
			return nil
		})
		if err != nil {
			s.backend.Store().Fail(err)
			return
		}
	}
}

// Err implements connector.KeyedState.
func (s *enumeratorState) Err() error { return s.backend.Store().Err() }
