package taskmanager

import (
	"crypto/sha256"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

func (w *world) removeData() {
	synctest.Wait()
	if err := os.RemoveAll(w.dir); err != nil {
		w.t.Fatal(err)
	}
}

// TestEmptiedFolder checks that a worker starts right after the data folder was removed.
func TestEmptiedFolder(t *testing.T) {
	inWorld(t, func(w *world) { w.launch.binary, w.jm.object = true, []byte("program") }, func(w *world) {
		close(w.jm.objects)
		w.removeData()
		sum := sha256.Sum256(w.jm.object)
		w.stream.to <- &weirpb.ToTaskManager{Message: &weirpb.ToTaskManager_StartWorker{StartWorker: &weirpb.StartWorker{
			JobId: jobA, WorkerId: 1, BinarySha256: sum[:],
		}}}
		select {
		case p := <-w.launch.procs:
			w.ended(p, 1, "signal: killed", false)
		case m := <-w.stream.from:
			w.t.Errorf("the worker does not start: %v", m)
		}
	})
}

// TestWorkerWithoutFolder checks that a worker is replaced at its first failure after it has lost its
// files, and that the leader hears of one failure.
func TestWorkerWithoutFolder(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		p, a := w.ready(1)
		subtask := &weirpb.SubtaskRef{}
		w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: &weirpb.Deploy{
			Subtasks: []*weirpb.SubtaskDeployment{{Subtask: subtask}},
		}}})
		w.removeData()
		a.say(w.t, &weirpb.FromWorker{Message: &weirpb.FromWorker_FromSubtasks{FromSubtasks: &weirpb.FromSubtasks{
			JobId: jobA, Event: &weirpb.FromSubtasks_Status{
				Status: &weirpb.SubtaskStatus{Subtask: subtask, State: weirpb.SubtaskStatus_STATE_FAILED},
			},
		}}})
		synctest.Wait()
		w.ended(p, 1, "were deleted", false)
		p, _ = w.ready(2)
		w.ended(p, 2, "signal: killed", false)
	})
}

// TestSickFolder checks that a folder that hangs, or can't be made again, is reported without a
// failure of a subtask, until it works.
func TestSickFolder(t *testing.T) {
	var sick atomic.Bool
	var result chan error
	inWorld(t, func(w *world) {
		result = make(chan error)
		w.relock = func() error {
			if sick.Load() {
				return <-result
			}
			return nil
		}
	}, func(w *world) {
		p, _ := w.ready(1)
		w.tm.do(func(*TaskManager) { w.launch.binary = true }) // local mode does not look at its disk
		expect := func(after time.Duration, want string) {
			<-time.After(after)
			synctest.Wait()
			if got, _ := w.jm.problem.Load().(string); !strings.Contains(got, want) || want == "" && got != "" {
				w.t.Errorf("the problem is %q, want %q", got, want)
			}
		}
		sick.Store(true)
		expect(defaultStallTimeout, "")
		expect(testPause, "no progress for 30s (jobmanager.stall-timeout)")
		w.ended(p, 1, "a write to the data folder", false)
		sick.Store(false)
		result <- errors.New("it is in use")
		expect(0, "it is in use")
		expect(testPause, "")
	})
}
