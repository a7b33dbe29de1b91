package backend_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

const repairKeys = 4000

// repairing is a job of two subtasks whose checkpoints are damaged.
type repairing struct {
	t       *testing.T
	store   objstore.Store
	cold    bool
	budget  int64
	packs   bool
	all     []*backend.Backend
	values  []*table.Value[int64]
	id      stream.CheckpointID
	results []statebackend.Result
	want    map[uint64]int64
}

// start starts n subtasks from the last checkpoint. With a budget, they leave the runs to the cold tier.
func (j *repairing) start(attempt string, n int) {
	var from []statebackend.Restored
	for i, r := range j.results {
		from = append(from, statebackend.Restored{Range: stream.RangeOf(i, len(j.results)), Runs: r.Runs, Schemas: r.Schemas})
	}
	var packer *backend.Packer
	if j.packs {
		packer = backend.NewPacker(j.store, attempt, 1)
	}
	j.all, j.values = nil, nil
	for i := range n {
		b, err := backend.New(backend.Options{
			Table: table.Options{Range: stream.RangeOf(i, n), KeyWidth: 8, Budget: j.budget, Fail: func(err error) { j.t.Error(err) }},
			Runs:  backend.ListOptions{Dir: j.t.TempDir(), Store: j.store, Attempt: attempt, Operator: "op", Subtask: i, Packer: packer},
			Cold:  j.cold,
		})
		j.check(err)
		j.t.Cleanup(func() { j.check(b.Close()) })
		j.all, j.values = append(j.all, b), append(j.values, value[int64](j.t, b))
		j.check(b.Restore(j.t.Context(), from))
	}
	<-time.After(time.Minute) // restored runs are copied and verified meanwhile
}

func (j *repairing) check(err error) {
	if j.t.Helper(); err != nil {
		j.t.Fatal(err)
	}
}

// at selects a key in its subtask.
func (j *repairing) at(k uint64) *table.Value[int64] {
	hash := codec.HashWord(k, 8)
	i := slices.IndexFunc(j.all, func(b *backend.Backend) bool { return b.Store().Owns(hash) })
	j.all[i].Store().SetWord(hash, k)
	return j.values[i]
}

// checkpoint sets the keys from first up to end, and takes a checkpoint.
func (j *repairing) checkpoint(first, end uint64) {
	j.id++
	for k := first; k < end; k++ {
		j.want[k] = int64(k) + int64(j.id)<<32
		j.at(k).Set(j.want[k])
	}
	j.results = cutTogether(j.t, j.all, j.id)
	for _, b := range j.all {
		for b.Advance(4096) {
		}
	}
}

// listing returns the ids of the runs of the last checkpoint that have a part in an object.
func (j *repairing) listing(name string) (runs []string) {
	for _, res := range j.results {
		for _, r := range res.Runs {
			if slices.ContainsFunc(r.Files, func(f *metapb.RunFile) bool { return f.Name == name }) {
				runs = append(runs, r.Id)
			}
		}
	}
	return runs
}

func (j *repairing) repair(name string) {
	for _, b := range j.all {
		b.Repair(j.listing(name))
	}
}

func (j *repairing) checkValues() {
	j.t.Helper()
	for k := range uint64(repairKeys + 100) {
		if got, _ := j.at(k).Get(); got != j.want[k] {
			j.t.Fatalf("key %d has %x, want %x", k, got, j.want[k])
		}
	}
}

// newRepairing returns a job with two checkpoints, and the oldest file of its first subtask.
func newRepairing(t *testing.T, j repairing) (*repairing, string) {
	j.t, j.want = t, map[uint64]int64{}
	j.start("e1.n1", 2)
	j.checkpoint(0, repairKeys)
	for k := range uint64(100) {
		j.at(k).Clear()
		delete(j.want, k)
	}
	j.checkpoint(100, 200)
	name := j.results[0].Runs[0].Files[0].Name
	if strings.HasSuffix(name, ".pack") != j.packs || j.all[0].Store().Spilled() != (j.budget > 0) {
		t.Fatalf("the first file is %s, and Spilled is %v", name, j.all[0].Store().Spilled())
	}
	return &j, name
}

// smallBudget is too small for repairKeys.
const smallBudget = 16 << 10

// TestRepair: the next checkpoint does without a damaged file, and has all state.
func TestRepair(t *testing.T) {
	harms := []struct {
		name   string
		change func([]byte) []byte
	}{
		{"missing", nil},
		{"truncated", func(b []byte) []byte { return b[:len(b)/2] }},
		{"flipped", func(b []byte) []byte { b[100] ^= 1; return b }},
	}
	for _, c := range []struct {
		name     string
		job      repairing
		restored int // the parallelism of a restart before the damage; 0: none
	}{
		{"heap", repairing{}, 0},
		{"heap, restored", repairing{}, 2},
		{"heap, packs", repairing{packs: true}, 0},
		{"pebble in memory", repairing{cold: true}, 0},
		{"cold tier", repairing{cold: true, budget: smallBudget}, 0},
		{"cold tier, packs", repairing{cold: true, budget: smallBudget, packs: true}, 0},
		{"cold tier, rescaled", repairing{cold: true, budget: smallBudget}, 3},
		{"cold tier, packs, rescaled", repairing{cold: true, budget: smallBudget, packs: true}, 1},
	} {
		for _, harm := range harms {
			t.Run(c.name+"/"+harm.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c.job.store = objstore.NewMemory("test")
					j, name := newRepairing(t, c.job)
					if c.restored > 0 {
						j.start("e1.n2", c.restored)
					}
					b, err := objstore.Get(t.Context(), j.store, name, 1<<30)
					j.check(errors.Join(err, j.store.Delete(t.Context(), name)))
					if harm.change != nil {
						j.check(objstore.Put(t.Context(), j.store, name, bytes.NewReader(harm.change(b))))
					}
					j.repair(name)
					j.checkpoint(repairKeys, repairKeys+100)
					if runs := j.listing(name); len(runs) > 0 {
						t.Fatalf("runs %v are still in %s: %s", runs, name, j.results[0].Unrepaired)
					}
					j.checkValues()
					j.cold, j.budget = false, 0
					j.start("e1.n3", 2)
					j.checkValues()
				})
			})
		}
	}
}

// TestRepairOfHardLink: in a folder, the local file is damaged together with the stored one. If the
// state is on disk, checkpoints say so and continue, and no merge fails the attempt.
func TestRepairOfHardLink(t *testing.T) {
	for _, budget := range []int64{0, smallBudget} {
		synctest.Test(t, func(t *testing.T) {
			j, name := newRepairing(t, repairing{store: folderStore(t), cold: true, budget: budget})
			folder, err := objstore.LocalPath(j.store.URL())
			j.check(err)
			flip := func() {
				b, err := os.ReadFile(filepath.Join(folder, name))
				j.check(err)
				b[100] ^= 1
				j.check(os.WriteFile(filepath.Join(folder, name), b, 0o644))
			}
			flip()
			j.repair(name)
			for range 10 {
				j.checkpoint(repairKeys, repairKeys+100)
				listed, why := len(j.listing(name)) > 0, j.results[0].Unrepaired
				if listed != (budget > 0) || listed != strings.Contains(why, "its local copy can't be used") {
					t.Fatalf("budget %d: the file is listed: %v; the reason: %q", budget, listed, why)
				}
			}
			if budget > 0 {
				// The file that is put back is a new one, so the local file stays damaged.
				b, err := os.ReadFile(filepath.Join(folder, name))
				j.check(errors.Join(err, os.Remove(filepath.Join(folder, name))))
				j.check(os.WriteFile(filepath.Join(folder, name), b, 0o644))
				flip()
				<-time.After(time.Hour)
				j.checkpoint(0, 0)
			}
			if why := j.results[0].Unrepaired; why != "" || len(j.listing(name)) > 0 {
				t.Fatalf("the file has been put back, and its run is not written again: %s", why)
			}
			j.checkValues()
		})
	}
}

// TestFullWithoutSnapshot: a full checkpoint has all state although the snapshot that the job was started
// from has been deleted, whether the state is in memory or in hard links of the snapshot's files.
func TestFullWithoutSnapshot(t *testing.T) {
	for _, job := range []repairing{{}, {cold: true}, {cold: true, budget: smallBudget}} {
		synctest.Test(t, func(t *testing.T) {
			job.store = folderStore(t)
			j, _ := newRepairing(t, job)
			folder, err := objstore.LocalPath(j.store.URL())
			j.check(err)
			for _, res := range j.results {
				for _, r := range res.Runs {
					r.BasePath = folder
				}
			}
			j.store = folderStore(t)
			j.start("e1.n2", 3)
			j.check(os.RemoveAll(folder))
			j.results = nil
			for _, b := range j.all {
				b.Repair(nil)
				s, err := b.Freeze(j.id + 1)
				j.check(err)
				for !b.Store().CopyFrozen(4096) {
				}
				s.MakeFull()
				res, err := s.Finish(t.Context())
				j.check(err)
				j.results = append(j.results, res)
			}
			j.cold, j.budget = false, 0
			j.start("e1.n3", 2)
			j.checkValues()
		})
	}
}
