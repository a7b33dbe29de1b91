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

// archiveState names the keyed state of an enumerator.
//
// NB: persisted.
const archiveState = "archive"

// archiveSlice is the number of accesses after which the backend may evict. An enumerator can make
// millions within one turn of the loop.
const archiveSlice = 1024

// archiveKeyWidth is the size of a key, in bytes.
const archiveKeyWidth = 8

func archiveKey() operator.KeyInfo {
	keys, _ := codec.ForKey[uint64]() // every integer is a valid key
	return operator.KeyInfoOf(keys)
}

// PlanEnumerator returns the states of an enumerator and the schema of their key, for the plan. The archive
// is declared even if it is not wanted, so that the program can start from a snapshot that has one.
func PlanEnumerator(uid string, e *connector.Enumerator) (states []*metapb.State, key []byte) {
	setup := operator.PlanSetup(uid, archiveKey())
	setup.Splits()
	if len(e.Archivers) == 0 {
		return setup.Declared(), nil
	}
	setup.Value[[]byte](archiveState)
	return setup.Declared(), archiveKey().Schema
}

// linkArchive opens the archive if the enumerator needs it. It must precede other calls of Setup.
func (l *Linker) linkArchive(e *connector.Enumerator) {
	if len(l.in.restored.GetKeyed()) > 0 && !slices.ContainsFunc(l.in.restored.OperatorStates, hasOwnEntries) {
		// Only the list state tells whose the entries are, so no enumerator would ever delete them.
		l.in.restored = proto.CloneOf(l.in.restored)
		l.in.restored.Keyed = nil
	}
	wanted := !l.t.o.AllInline && slices.ContainsFunc(e.Archivers, connector.Archiver.WantsArchive)
	if len(l.in.plan.KeySchema) == 0 || !wanted && len(l.in.restored.GetKeyed()) == 0 {
		return
	}
	values := l.Setup(archiveKey()).Value[[]byte](archiveState)
	shared := NewArchive(l.t.backend, values)
	for _, a := range e.Archivers {
		a.UseArchive(shared)
	}
}

// hasOwnEntries reports whether a restored state has entries that the enumerator has written.
func hasOwnEntries(s *metapb.OperatorState) bool {
	return s.Name != job.AssignedSplits && len(s.Entries) > 0
}

func isEnumerator(op *metapb.Operator) bool {
	return op.Kind == metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR
}

// archive implements connector.Archive.
type archive struct {
	backend  Backend
	values   *table.Value[[]byte]
	accesses int
}

// NewArchive returns an archive in values, a state of b whose keys are of type uint64.
func NewArchive(b Backend, values *table.Value[[]byte]) connector.Archive {
	return &archive{backend: b, values: values}
}

func (a *archive) setKey(key uint64) {
	a.accesses++
	if a.accesses%archiveSlice == 0 {
		a.backend.Advance(copySlice)
	}
	a.backend.Store().SetWord(codec.HashWord(key, archiveKeyWidth), key)
}

// Get implements connector.Archive.
func (a *archive) Get(key uint64) []byte {
	a.setKey(key)
	value, _ := a.values.Get()
	return value
}

// Put implements connector.Archive.
func (a *archive) Put(key uint64, value []byte) {
	a.setKey(key)
	a.values.Set(value)
}

// Delete implements connector.Archive.
func (a *archive) Delete(key uint64) {
	a.setKey(key)
	a.values.Clear()
}

// Each implements connector.Archive.
func (a *archive) Each(f func(key uint64, value []byte)) {
	for bundle := range a.values.Bundles() {
		err := a.values.Each(bundle, func(k table.Key, value []byte) error {
			f(k.Word, value)
			return nil
		})
		if err != nil {
			a.backend.Store().Fail(err)
			return
		}
	}
}

// Err implements connector.Archive.
func (a *archive) Err() error { return a.backend.Store().Err() }
