package local

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/coordinator/ha/storageha"
	"github.com/weirstream/weir/jobmanager"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
)

// flakyHA keeps the records of the cluster, with faults.
type flakyHA interface {
	jobmanager.HA
	SetFault(ha.Fault)
	Depose()
}

// inStorage are records in an object store. Its faults are those of that store.
type inStorage struct {
	*storageha.Store
	objects *storetest.Store
}

func newInStorage(t *testing.T) *inStorage {
	objects := storetest.New(objstore.NewMemory("records"))
	s, err := storageha.Open(storageha.Options{Objects: objects})
	if err != nil {
		t.Fatal(err)
	}
	return &inStorage{s, objects}
}

// SetFault implements flakyHA: only nil, which ends all faults.
func (s *inStorage) SetFault(ha.Fault) { s.objects.Heal() }

// Depose implements flakyHA: nothing is written until the leader has stepped down.
func (s *inStorage) Depose() {
	s.objects.Add(storetest.Fault{Op: storetest.Commit, Kind: storetest.Fail})
	<-time.After(7 * time.Second)
	s.objects.Heal()
}

// flaky has writes fail for a while: some are not done, some are without an answer. It returns how many.
func (s *inStorage) flaky(r *rand.Rand, sleep func(from, to int)) int {
	before := len(s.objects.Injected())
	for _, kind := range []storetest.Kind{storetest.Applied, storetest.Lost, storetest.Fail, storetest.Applied} {
		s.objects.Add(storetest.Fault{Op: storetest.Commit, Skip: r.IntN(5), Times: 1 + r.IntN(3), Kind: kind})
	}
	sleep(5, 40)
	s.objects.Heal()
	return len(s.objects.Injected()) - before
}
