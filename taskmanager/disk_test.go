package taskmanager

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

// TestWritable checks that the test of a disk leaves no file, and fails for a missing folder.
func TestWritable(t *testing.T) {
	dir := t.TempDir()
	if err := writable(dir, testSize); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("there are %v, %v", left, err)
	}
	if writable(filepath.Join(dir, "gone"), testSize) == nil {
		t.Error("a folder that is not there can be written to")
	}
}

// TestFullDisk lets a subtask or a checkpoint fail for lack of space, after which the test of the
// disk succeeds. The leader must be notified of the full disk before the failure, and the disk must
// count as full for fullFor.
func TestFullDisk(t *testing.T) {
	subtask := &weirpb.SubtaskRef{Vertex: 1}
	for name, report := range map[string]func(cause string) *weirpb.FromSubtasks{
		"subtask": func(cause string) *weirpb.FromSubtasks {
			status := &weirpb.SubtaskStatus{Subtask: subtask, State: weirpb.SubtaskStatus_STATE_FAILED, Failure: cause}
			return &weirpb.FromSubtasks{JobId: jobA, Event: &weirpb.FromSubtasks_Status{Status: status}}
		},
		"checkpoint": func(cause string) *weirpb.FromSubtasks {
			decline := &weirpb.CheckpointDecline{Subtask: subtask, Reason: cause}
			return &weirpb.FromSubtasks{JobId: jobA, Event: &weirpb.FromSubtasks_Decline{Decline: decline}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, nil, func(w *world) {
				p, a := w.ready(1)
				w.subtasks(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Deploy{Deploy: &weirpb.Deploy{
					Subtasks: []*weirpb.SubtaskDeployment{{Subtask: subtask}},
				}}})
				synctest.Wait()
				w.tm.do(func(*TaskManager) { w.launch.binary = true }) // local mode does not look at its disk
				fail := func(dir string) {
					cause := fmt.Sprintf("write %s: %v", filepath.Join(dir, "run"), syscall.ENOSPC)
					a.say(w.t, &weirpb.FromWorker{
						Message: &weirpb.FromWorker_FromSubtasks{FromSubtasks: report(cause)},
					})
					<-w.stream.from
				}
				expect := func(when, want string) {
					if got, _ := w.jm.problem.Load().(string); got != want {
						t.Errorf("%s the problem is %q, want %q", when, got, want)
					}
				}
				fail("/checkpoints")
				expect("after a failure of another disk", "")
				fail(p.spec.Dir)
				expect("with the failure", diskFull)
				<-time.After(fullFor - time.Second)
				expect("after successful tests", diskFull)
				<-time.After(2 * testPause)
				expect("in the end", "")
				w.ended(p, 1, "signal: killed", false)
			})
		})
	}
}
