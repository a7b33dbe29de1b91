package worker_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// keepCopies asks for standby copies of a job with one subtask for each of runs.
func (a *agent) keepCopies(id uint64, runs ...*metapb.Run) {
	var d *weirpb.Deploy
	for i, r := range runs {
		one := a.deploymentWith(uint32(len(runs)), r)
		if one.Subtasks[0].Subtask.Subtask = uint32(i); d == nil {
			d = one
		} else {
			d.Subtasks = append(d.Subtasks, one.Subtasks...)
		}
	}
	a.command(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Preload{
		Preload: &weirpb.Preload{Id: id, Deployment: d, FilesOnly: true, Copies: true},
	}})
}

// response returns the next response to a Preload.
func (a *agent) response() *weirpb.Preloaded {
	for f := range a.loading {
		if r := f.GetPreloaded(); r != nil {
			return r
		}
	}
	return nil
}

// TestCopiesBesideMove: the rounds of copies and of a move do not end each other, and a file that both need is
// downloaded once. Copies outlast deployments, checkpoints and a change of leader, until they are dropped.
func TestCopiesBesideMove(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		a.keepCopies(1, b.runs[0], b.runs[1])
		a.preload(2, 1, b.runs[2])
		if first, second := a.response(), a.response(); first.Id != 1 || second.Id != 2 || first.Failure+second.Failure != "" {
			t.Fatalf("the responses are %v and %v", first, second)
		}
		before := b.Read.Load()
		a.preload(3, 2, b.runs[0])
		if failure, _ := a.preloaded(3); failure != "" || b.Read.Load() > before {
			t.Errorf("a move has read %d bytes of a copy; the failure is %q", b.Read.Load()-before, failure)
		}
		a.preload(4, 1)
		a.preloaded(4)
		a.deploy(1)
		a.statuses(1)
		a.commandOf(2, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Completed{Completed: &weirpb.CheckpointCompleted{CheckpointId: 7}}})
		if <-time.After(time.Hour); a.files() != 4 {
			t.Errorf("%d files for two runs, want two links to each", a.files())
		}
		a.commandOf(2, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Preload{Preload: &weirpb.Preload{FilesOnly: true, Copies: true}}})
		close(a.to)
		if <-a.ended; a.files() > 0 {
			t.Errorf("%d files are left of copies that were dropped just before the worker's end", a.files())
		}
	})
}

// TestDeployInterruptsCopies: subtasks that start get the link to the store.
func TestDeployInterruptsCopies(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		a.keepCopies(1, b.runs[0], b.runs[2])
		<-time.After(5 * time.Second)
		a.deploy(1)
		if r := a.response(); !strings.Contains(r.Failure, "were deployed") || b.Waiting.Load() > 0 {
			t.Errorf("the response is %v, and %d requests are in flight", r, b.Waiting.Load())
		}
		a.statuses(1)
	})
}

// TestCopyThatDoesNotFit: the worker gives up only the copies that the disk has no room for, and takes them
// again when it has.
func TestCopyThatDoesNotFit(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		huge := proto.CloneOf(b.runs[2])
		huge.Id, huge.Bytes, huge.Files[0].Size = "huge", 1<<60, 1<<60
		a.keepCopies(1, b.runs[0], huge, b.runs[1])
		if r := a.response(); r.Failure != "" || !slices.Equal(r.NoDisk, []uint32{1}) || a.files() != 4 {
			t.Errorf("the response is %v, with %d files", r, a.files())
		}
		a.keepCopies(2, b.runs[0], b.runs[2], b.runs[1])
		if r := a.response(); r.Failure != "" || len(r.NoDisk) > 0 || a.files() != 6 {
			t.Errorf("the response is %v, with %d files", r, a.files())
		}
	})
}
