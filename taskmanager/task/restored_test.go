package task

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// counting is a store that counts the bytes read.
type counting struct {
	objstore.Store
	read atomic.Int64
}

type countingReader struct {
	objstore.Reader
	s *counting
}

func (s *counting) Open(ctx context.Context, name string) (objstore.Reader, error) {
	r, err := s.Store.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return &countingReader{r, s}, nil
}

func (r *countingReader) ReadAt(b []byte, at int64) (int, error) {
	n, err := r.Reader.ReadAt(b, at)
	r.s.read.Add(int64(n))
	return n, err
}

// floods makes a snapshot of echo at parallelism 2 with n records in flight, and returns the state that its subtasks
// restore at parallelism now. It adds the records to put.
func floods(u *joinRig, n, now int) map[job.SubtaskID][]*weirpb.RestoredOperator {
	u.t.Helper()
	e := keyedEdge(u.t, func(v int) int { return v % echoKeys })
	const old = 2
	values := make([][]int, old)
	for v := range n {
		at := stream.SubtaskOf(stream.GroupOf(e.Hash(v)), old)
		values[at] = append(values[at], v)
		u.put[v%echoKeys]++
	}
	all := map[job.SubtaskID][]*weirpb.RestoredOperator{}
	for i, vs := range values {
		w := must[*exchange.PieceWriter](u.t)(exchange.NewPieceWriter(u.t.Context(), u.store, fmt.Sprintf("old/inflight-%d", i)))
		state := &metapb.ChannelState{FromUid: "a", Distribution: hash}
		if _, err := w.Part(state, func() error {
			for len(vs) > 0 {
				k := min(len(vs), stream.MaxBatch)
				var payload []byte
				for _, v := range vs[:k] {
					payload = binary.LittleEndian.AppendUint64(payload, e.Hash(v))
				}
				if err := w.Write(exchange.AppendPiece(nil, exchange.PieceHashes, k, e.Codec.AppendBatch(payload, vs[:k]))); err != nil {
					return err
				}
				vs = vs[k:]
			}
			return nil
		}); err != nil {
			u.t.Fatal(err)
		}
		if err := w.Commit(u.t.Context()); err != nil {
			u.t.Fatal(err)
		}
		groups := stream.RangeOf(i, old)
		for j, sub := range u.vertex("echo") {
			if _, shared := stream.RangeOf(j, now).Intersect(groups); shared {
				if all[sub] == nil {
					all[sub] = []*weirpb.RestoredOperator{{Uid: "echo"}}
				}
				all[sub][0].Channels = append(all[sub][0].Channels, &weirpb.RestoredChannel{
					State: state, FirstGroup: uint32(groups.First), LastGroup: uint32(groups.Last),
				})
			}
		}
	}
	return all
}

func (r *rig) ackOfSubtask(id stream.CheckpointID, s job.SubtaskID) *weirpb.CheckpointAck {
	for _, a := range r.reports.acked(id) {
		if int(a.Subtask.Vertex) == int(s.Vertex) && int(a.Subtask.Subtask) == s.Index {
			return a
		}
	}
	return nil
}

// TestSourceNames: objects outside of the job's checkpoint folder have absolute names.
func TestSourceNames(t *testing.T) {
	mine, theirs := t.TempDir(), t.TempDir()
	task := &Task{o: Options{Store: must[objstore.Store](t)(objstore.Parse(mine))}}
	for base, want := range map[string]string{
		"": "chk-1/f", mine: "chk-1/f", "file://" + mine: "chk-1/f", theirs + "/": theirs + "/chk-1/f", "file://" + theirs: "file://" + theirs + "/chk-1/f",
	} {
		s := must[exchange.PieceSource](t)(task.sourceOf(&weirpb.RestoredChannel{State: &metapb.ChannelState{File: "chk-1/f"}, BasePath: base}))
		if s.Name != want || (s.Store == task.o.Store) != (want == "chk-1/f") {
			t.Errorf("%q: %q", base, s.Name)
		}
	}
}

// TestWrongFolder: if this host does not have the folder of the restored records, the attempt fails. The folder is
// not created, and the checkpoint does not count as damaged: the file system may be mounted later.
func TestWrongFolder(t *testing.T) {
	none := filepath.Join(t.TempDir(), "none")
	task := &Task{o: Options{Store: must[objstore.Store](t)(objstore.Parse(t.TempDir()))}}
	if _, err := task.sourceOf(&weirpb.RestoredChannel{State: &metapb.ChannelState{File: "chk-1/f"}, BasePath: none}); err == nil || isDamaged(err) || !strings.Contains(err.Error(), none) {
		t.Errorf("records in flight: %v", err)
	}
	if _, err := task.ownedStore().Get(t.Context(), &metapb.OwnedFile{Name: "taskowned/f", BasePath: none}); err == nil || errors.Is(err, operator.ErrNotOwned) || !strings.Contains(err.Error(), none) {
		t.Errorf("a task-owned file: %v", err)
	}
	if _, err := os.Stat(none); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the folder: %v", err)
	}
}

// TestRestoredIsNotReadWhole: restored records are read while they are processed, not all up front. A checkpoint that
// is taken meanwhile contains the remaining records of each subtask, and no record is lost or processed twice.
func TestRestoredIsNotReadWhole(t *testing.T) {
	testsize.Large(t)
	synctest.Test(t, func(t *testing.T) {
		u := newJoinRig(t)
		store := &counting{Store: u.store}
		u.store = store
		const n = 600_000 // 10 MB, in blocks of 256 KiB
		u.rescale(3, 2)
		from := floods(u, n, 3)
		sinks := u.vertex("sink")
		u.deploy(1, from, sinks...)
		if read := store.read.Load(); read == 0 || read > 5<<20 {
			t.Errorf("%d bytes were read ahead of who takes them", read)
		}
		u.injectBarrier(stream.Barrier{ID: 2, Kind: stream.CheckpointBarrier, Unaligned: true})
		want := len(u.graph.Subtasks())
		if n := len(u.reports.acked(2)); n != want-len(sinks) {
			t.Fatalf("%d of %d subtasks have acked under back pressure", n, want-len(sinks))
		}
		if records, files := u.inFlight(2); records["echo"] < n/2 || records["echo"] > n || files == 0 {
			t.Errorf("%v records are in flight in %d files, want most of %d", records, files, n)
		}
		for i, s := range u.vertex("echo") { // else the files would be deleted with the restored checkpoint
			want := len(from[s][0].Channels)
			a := u.ackOfSubtask(2, s)
			if still := a.GetStillReads(); a == nil || len(still) == 0 || len(still) > want || still[len(still)-1] != fmt.Sprintf("old/inflight-%d", min(i, 1)) {
				t.Errorf("%v still reads %v, of %d files", s, still, want)
			}
		}
		for _, s := range sinks {
			u.start(s, 1, from[s])
		}
		synctest.Wait()
		u.inject(3, stream.CheckpointBarrier)
		for _, s := range u.vertex("echo") {
			if a := u.ackOfSubtask(3, s); a == nil || len(a.StillReads) > 0 {
				t.Errorf("when all is taken %v acks %v", s, a.GetStillReads())
			}
		}
		u.stop()
		u.rescale(2, 2)
		u.deploy(2, u.divided(2, u.graph, want))
		u.finish(4)
	})
}

// TestRestoredIsDamaged: if the restored records differ from those of the checkpoint, the attempt fails and reports
// the checkpoint as damaged. No later checkpoint completes.
func TestRestoredIsDamaged(t *testing.T) {
	for _, whole := range []bool{false, true} {
		t.Run(fmt.Sprintf("whole pieces %t", whole), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				u := newJoinRig(t)
				u.rescale(2, 2)
				from := floods(u, 600_000, 2)
				sub := u.vertex("echo")[0]
				if whole { // valid pieces of other records: only the digest shows it
					from[sub][0].Channels[0].State.Digest[0] ^= 1
				} else {
					s := storetest.New(u.store)
					s.Add(storetest.Fault{Op: storetest.Read, Kind: storetest.Flip})
					u.store = s
				}
				u.deploy(1, from, u.vertex("sink")...)
				u.injectBarrier(stream.Barrier{ID: 2, Kind: stream.CheckpointBarrier, Unaligned: true})
				for _, a := range u.reports.acked(2) {
					if u.graph.VertexUID(job.VertexID(a.Subtask.Vertex)) == "echo" && a.Subtask.Subtask == uint32(sub.Index) {
						t.Error("a checkpoint was acked that follows from unverified bytes")
					}
				}
				var f *Failure
				u.mu.Lock()
				err := u.results[sub]
				u.mu.Unlock()
				if !errors.As(err, &f) || !f.Damaged || f.Fatal {
					t.Errorf("the attempt ended with %+v", err)
				}
				u.stop()
			})
		})
	}
}
