package backend

import (
	"errors"
	"testing"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// TestVerifyOfDeletedRun: a missing file is damage only while its run is in the list. A run that was merged before its
// turn to be verified is deleted with the last checkpoint that lists it.
func TestVerifyOfDeletedRun(t *testing.T) {
	store, err := objstore.OpenFS(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer objstore.Close(store)
	for _, listed := range []bool{true, false} {
		l, err := newList(ListOptions{Dir: t.TempDir(), Store: store, Range: stream.AllKeyGroups})
		if err != nil {
			t.Fatal(err)
		}
		e := &entry{run: run.Run{ID: "old", Files: []run.File{{Name: "shared/old-0.sst", Size: 1}}}, stored: true}
		l.append(e)
		backgroundReader <- struct{}{} // as if another list had its turn
		l.VerifyInBackground()
		if !listed {
			l.replace([]*entry{e}, nil)
		}
		<-backgroundReader
		l.background.Wait()
		if err := l.Damaged(); (err != nil) != listed || listed && !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("listed=%v: damage is %v", listed, err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}
