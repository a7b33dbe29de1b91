package worker_test

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// bucket has the runs of a checkpoint. Reading the blocks of run i takes i×10 seconds.
type bucket struct {
	*storetest.Remote
	a    *agent
	runs []*metapb.Run
}

const bucketURL = "gs://bucket/job"

// withBucket runs a test with a worker that has built its program, and a bucket with three runs.
func withBucket(t *testing.T, test func(t *testing.T, a *agent, b *bucket)) {
	inBubble(t, nil, func(t *testing.T, a *agent) {
		a.built()
		b := &bucket{a: a, Remote: &storetest.Remote{Store: objstore.NewMemory("bucket")}}
		for i := range 3 {
			b.runs = append(b.runs, b.write(fmt.Sprint("run", i)))
		}
		b.Delay = func(name string, bytes int) time.Duration {
			i := slices.IndexFunc(b.runs, func(r *metapb.Run) bool { return r.Files[0].Name == name })
			if bytes <= int(b.runs[i].Files[0].TailSize) {
				return 0
			}
			return time.Duration(i)*10*time.Second + time.Millisecond
		}
		objstore.Register("gs", func(string) (objstore.Store, error) { return b, nil })
		defer objstore.Register("gs", nil)
		test(t, a, b)
	})
}

// write stores a run with a key in every 16th key group.
func (b *bucket) write(id string) *metapb.Run {
	t, dir := b.a.t, b.a.t.TempDir()
	w, err := run.NewWriter(run.Options{ID: id, Dir: dir, Plain: true})
	for g := 0; g < stream.KeyGroups && err == nil; g += 16 {
		value := make([]byte, 200)
		_, _ = rand.NewChaCha8([32]byte{byte(g), byte(g >> 8)}).Read(value)
		err = w.Set(append(statebackend.GroupStart(stream.KeyGroup(g)), "\x00\x00\x00\x01key"...), value)
	}
	if err != nil {
		t.Fatal(err)
	}
	r, err := w.Finish()
	if err == nil {
		err = objstore.CopyFile(t.Context(), b.Store, objstore.LocalFile{Path: filepath.Join(dir, r.Files[0].Base())}, r.Files[0].Name)
	}
	if err != nil {
		t.Fatal(err)
	}
	return r.Proto()
}

// deploymentWith returns a deployment in which subtask 0 of a parallelism has these runs.
func (a *agent) deploymentWith(parallelism uint32, runs ...*metapb.Run) *weirpb.Deploy {
	d := &weirpb.Deploy{CheckpointDir: bucketURL, Subtasks: []*weirpb.SubtaskDeployment{{
		Subtask:   &weirpb.SubtaskRef{Vertex: uint32(a.graph.Vertices[len(a.graph.Vertices)-1].ID)},
		Operators: []*weirpb.RestoredOperator{{Keyed: []*weirpb.RestoredKeyed{{LastGroup: stream.KeyGroups - 1, Runs: runs}}}},
	}}}
	for _, v := range a.graph.Vertices {
		d.Parallelism = append(d.Parallelism, &metapb.VertexParallelism{Vertex: uint32(v.ID), Parallelism: parallelism})
	}
	return d
}

// preload asks for the files of runs, for subtask 0 of a parallelism.
func (a *agent) preload(id uint64, parallelism uint32, runs ...*metapb.Run) {
	var d *weirpb.Deploy
	if len(runs) > 0 {
		d = a.deploymentWith(parallelism, runs...)
	}
	a.command(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Preload{
		Preload: &weirpb.Preload{Id: id, Deployment: d, FilesOnly: true, ReportsProgress: true},
	}})
}

// preloaded waits for a response, which must be that to Preload id. It also returns the reported progress.
func (a *agent) preloaded(id uint64) (failure string, remaining []uint64) {
	a.t.Helper()
	for f := range a.loading {
		if p := f.GetPreloadProgress(); p.GetId() == id {
			remaining = append(remaining, p.RemainingBytes)
		} else if r := f.GetPreloaded(); r != nil {
			if r.Id != id {
				a.t.Fatalf("the worker has sent %v, want the response to %d", r, id)
			}
			return r.Failure, remaining
		}
	}
	return
}

// files returns the number of files in the worker's cache and in the folders of its state.
func (a *agent) files() (n int) {
	synctest.Wait()
	for _, dir := range []string{"cache", "state"} {
		_ = filepath.WalkDir(filepath.Join(a.dir, dir), func(_ string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				n++
			}
			return nil
		})
	}
	return n
}

// TestPreloadRounds: the worker reports what remains, immediately and then each second. The next round
// downloads only what is new, and one without subtasks frees all files.
func TestPreloadRounds(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		a.preload(1, 1, b.runs[:2]...)
		failure, remaining := a.preloaded(1)
		if all := b.runs[0].Bytes + b.runs[1].Bytes; failure != "" || len(remaining) != 11 || remaining[0] != all || remaining[1] > all/2 {
			t.Errorf("%d bytes in 10 s: the progress is %v, and the failure %q", all, remaining, failure)
		}
		before := b.Read.Load()
		a.preload(2, 1, b.runs[1:]...)
		failure, remaining = a.preloaded(2)
		if read := uint64(b.Read.Load() - before); failure != "" || read != b.runs[2].Bytes || remaining[0] != read {
			t.Errorf("the second round has read %d bytes; the progress is %v, and the failure %q", read, remaining, failure)
		}
		if n := a.files(); n != 4 {
			t.Errorf("%d files for two runs, want two links to each", n)
		}
		a.preload(3, 1)
		if failure, _ := a.preloaded(3); failure != "" || a.files() > 0 {
			t.Errorf("%d files are left; the failure is %q", a.files(), failure)
		}
	})
}

// TestPreloadEndsTheOneBefore: the next Preload begins immediately, and finds the files that have arrived,
// although it is for another parallelism.
func TestPreloadEndsTheOneBefore(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		a.preload(1, 1, b.runs...)
		<-time.After(15 * time.Second)
		began, before := time.Now(), b.Read.Load()
		a.preload(2, 3, b.runs[:2]...)
		a.preload(3, 3, b.runs[:2]...)
		if synctest.Wait(); b.Waiting.Load() > 0 || b.Read.Load() > before {
			t.Errorf("%d requests are in flight, and %d bytes were read again", b.Waiting.Load(), b.Read.Load()-before)
		}
		for f := range a.loading {
			if r := f.GetPreloaded(); r.GetId() == 1 || r.GetFailure() != "" || time.Since(began) > 0 {
				t.Fatalf("the worker has sent %v after %v of virtual time", f, time.Since(began))
			} else if r.GetId() == 3 {
				break
			}
		}
	})
}

// TestDeployEndsPreload: a restart ends the downloads. The files that have arrived stay for the next round,
// whichever checkpoints complete, but not for ever.
func TestDeployEndsPreload(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		a.preload(1, 2, b.runs...)
		<-time.After(15 * time.Second)
		a.deploy(1)
		if n := a.statuses(1); n[running] != len(a.graph.Subtasks()) || b.Waiting.Load() > 0 {
			t.Errorf("the statuses are %v, and %d requests are in flight", n, b.Waiting.Load())
		}
		if failure, _ := a.preloaded(1); !strings.Contains(failure, "were deployed") {
			t.Errorf("the failure is %q", failure)
		}
		a.command(&weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Completed{Completed: &weirpb.CheckpointCompleted{CheckpointId: 7}}})
		if n := a.files(); n != 4 {
			t.Errorf("%d files for two runs, want two links to each", n)
		}
		if <-time.After(11 * time.Minute); a.files() > 0 {
			t.Errorf("%d files are left that nothing has asked for", a.files())
		}
	})
}

// TestPreloadOfFormerLeader: files stay after a change of leader only if the new one asks for them.
func TestPreloadOfFormerLeader(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		a.preload(1, 1, b.runs[0])
		a.preloaded(1)
		if <-time.After(time.Hour); a.files() == 0 {
			t.Error("the files are dropped under the leader that has asked for them")
		}
		a.commandOf(2, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Adopt{Adopt: &weirpb.Adopt{LeaderEpoch: 2}}})
		if <-time.After(11 * time.Minute); a.files() > 0 {
			t.Errorf("%d files are left", a.files())
		}
	})
}

// TestFailedPreload: a Preload fails if a file is missing, or if the disk has no room, and then it frees
// its files. Running subtasks notice nothing, and the next Preload works.
func TestFailedPreload(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		a.deploy(1)
		a.statuses(1)
		if err := b.Delete(t.Context(), b.runs[1].Files[0].Name); err != nil {
			t.Fatal(err)
		}
		a.preload(1, 1, b.runs[:2]...)
		if failure, _ := a.preloaded(1); !strings.Contains(failure, b.runs[1].Id) {
			t.Errorf("with a missing file the failure is %q", failure)
		}
		a.preload(2, 1, b.runs[0])
		if failure, _ := a.preloaded(2); failure != "" || a.files() == 0 {
			t.Errorf("%d files; the failure is %q", a.files(), failure)
		}
		huge := proto.CloneOf(b.runs[2])
		huge.Bytes, huge.Files[0].Size = 1<<60, 1<<60
		a.preload(3, 1, b.runs[0], huge)
		if failure, _ := a.preloaded(3); !strings.Contains(failure, "a tenth of the disk") || a.files() > 0 {
			t.Errorf("%d files are left; the failure is %q", a.files(), failure)
		}
		if n := a.statuses(1); len(n) > 0 {
			t.Errorf("the subtasks have reported %v", n)
		}
	})
}

// TestPreloadedFilesOutliveWorker: the next worker on the host finds them in the cache.
func TestPreloadedFilesOutliveWorker(t *testing.T) {
	withBucket(t, func(t *testing.T, a *agent, b *bucket) {
		a.preload(1, 1, b.runs...)
		<-time.After(15 * time.Second)
		close(a.to)
		if <-a.ended; a.files() != 2 {
			t.Errorf("%d files are left, want the two that have arrived", a.files())
		}
	})
}
