package taskmanager

import (
	"crypto/sha256"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

func TestStopWhileFetching(t *testing.T) {
	inWorld(t, func(w *world) { w.launch.binary = true }, func(w *world) {
		w.start(1)
		synctest.Wait()
		w.stop(1, time.Second)
		w.exited(1, "because", false)
		w.start(2)
		close(w.jm.objects)
		w.exited(2, "no such object", false)
	})
}

// TestFetchAhead checks that a binary that was fetched ahead is not fetched again when a worker
// starts.
func TestFetchAhead(t *testing.T) {
	inWorld(t, func(w *world) { w.launch.binary, w.jm.object = true, []byte("program") }, func(w *world) {
		close(w.jm.objects)
		sum := sha256.Sum256(w.jm.object)
		w.stream.to <- &weirpb.ToTaskManager{
			Message: &weirpb.ToTaskManager_FetchBinary{FetchBinary: &weirpb.FetchBinary{Sha256: sum[:]}},
		}
		synctest.Wait()
		if n := w.jm.sent.Load(); n != 1 {
			t.Errorf("fetched %d times", n)
		}
		w.stream.to <- &weirpb.ToTaskManager{
			Message: &weirpb.ToTaskManager_StartWorker{StartWorker: &weirpb.StartWorker{
				JobId: jobA, WorkerId: 1, Slots: 1, BinarySha256: sum[:],
			}},
		}
		p := <-w.launch.procs
		if b, err := os.ReadFile(p.spec.Binary); err != nil || string(b) != "program" || w.jm.sent.Load() != 1 {
			t.Errorf("started %q, %v, fetched %d times", b, err, w.jm.sent.Load())
		}
		p.ended <- Exit{Reason: "over"}
		w.exited(1, "over", false)
	})
}

// TestStalledFetch checks that a fetch without bytes ends the start, and gets twice the time when
// that repeats.
func TestStalledFetch(t *testing.T) {
	inWorld(t, func(w *world) { w.launch.binary = true }, func(w *world) {
		for i, want := range []time.Duration{defaultStallTimeout, 2 * defaultStallTimeout} {
			id, began := uint64(i+1), time.Now()
			w.start(id)
			if e := w.exited(id, "no progress for "+want.String(), false); !e.GetStalled() || time.Since(began) != want {
				w.t.Errorf("exit %v after %v", e, time.Since(began))
			}
		}
	})
}
