package backend

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/statebackend"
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
		l.o.Cache.verifying <- struct{}{} // as if another list had its turn
		l.VerifyInBackground()
		if !listed {
			l.replace([]*entry{e}, nil)
		}
		<-l.o.Cache.verifying
		l.background.Wait()
		if err := l.Damaged(); (err != nil) != listed || listed && !errors.Is(err, objstore.ErrNotFound) {
			t.Errorf("listed=%v: damage is %v", listed, err)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestVerifyInBubble: lists take turns although time is virtual, as in tests of jobs with synctest.
func TestVerifyInBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := objstore.NewMemory("test")
		res, err := newJob(t, store, "e1.n1").cut(t.Context(), 40_000)
		if err != nil || res.NewBytes < verifyPiece {
			t.Fatalf("%d bytes are read without a pause, %v", res.NewBytes, err)
		}
		var lists []*List
		cache := NewCache("")
		for _, attempt := range []string{"e2.n1", "e2.n2"} {
			l := newJob(t, store, attempt).list
			l.o.Cache = cache
			if err := l.Restore([]statebackend.Restored{{Range: stream.AllKeyGroups, Runs: res.Runs, Schemas: res.Schemas}}); err != nil {
				t.Fatal(err)
			}
			l.VerifyInBackground()
			lists = append(lists, l)
		}
		for _, l := range lists {
			if l.background.Wait(); l.Damaged() != nil {
				t.Error(l.Damaged())
			}
		}
	})
}

// TestPaceOnBusyCPUs: reads keep their rate if each pause ends a time slice late.
func TestPaceOnBusyCPUs(t *testing.T) {
	for _, late := range []time.Duration{0, 10 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			const pieces = 100
			b := make([]byte, verifyPiece)
			r := &pacedReader{Reader: objstore.BytesReader(make([]byte, 2*verifyPiece)), ctx: t.Context(),
				after: func(d time.Duration) <-chan time.Time { return time.After(d + late) }}
			begin := time.Now()
			for range pieces {
				if _, err := r.ReadAt(b, 0); err != nil {
					t.Fatal(err)
				}
			}
			if took := time.Since(begin); took != pieces*verifyPause {
				t.Errorf("with pauses %v late, %d pieces take %v of virtual time", late, pieces, took)
			}
		})
	}
}
