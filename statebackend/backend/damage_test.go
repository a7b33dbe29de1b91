package backend

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

const restoredKeys = 3000

// restored is a backend that has been restored from the two runs of a checkpoint. The runs are
// neither copied nor verified before resume is called.
type restored struct {
	*Backend
	t      *testing.T
	store  objstore.Store
	cache  *Cache
	v      *table.Value[int64]
	from   statebackend.Result
	resume func()
}

// newRestored returns a backend that has loaded the runs, or with lazy, one whose cold tier reads them.
func newRestored(t *testing.T, lazy bool) *restored {
	r := &restored{t: t, store: live{objstore.NewMemory("test")}, cache: NewCache("")}
	if !lazy { // a remote file would be verified before it is loaded
		folder, err := objstore.OpenFS(t.TempDir())
		r.check(err)
		t.Cleanup(func() { r.check(folder.Close()) })
		r.store = folder
	}
	old := newJob(t, r.store, "e1.n1")
	for range 2 {
		res, err := old.cut(t.Context(), restoredKeys)
		r.check(err)
		r.from = res
	}
	paused := true
	resume := PauseBackgroundReads(r.cache)
	r.resume = func() {
		if paused {
			paused = false
			resume()
		}
	}
	t.Cleanup(r.resume)
	r.start(r.from, "e1.n2", lazy)
	return r
}

func (r *restored) start(from statebackend.Result, attempt string, lazy bool) {
	o := Options{
		Table: table.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Fail: func(error) {}}, Cold: true,
		Runs: ListOptions{Dir: r.t.TempDir(), Store: r.store, Cache: r.cache, Attempt: attempt, Operator: "op"},
	}
	if lazy {
		o.LoadLimit = 1
	}
	b, err := New(o)
	r.check(err)
	r.t.Cleanup(func() { r.check(b.Close()) })
	c, _ := codec.For[int64]()
	r.Backend = b
	r.v, err = table.NewValue(b.Store(), statebackend.Descriptor{ID: 1, Name: "n", Kind: metapb.StateKind_STATE_KIND_VALUE, ValueSchema: c.Schema()}, c)
	r.check(err)
	r.check(b.Restore(r.t.Context(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: from.Runs, Schemas: from.Schemas}}))
	b.LoadWhileCopying()
}

// live is a store whose readers read the object that has the name now, as those of a bucket do.
type live struct{ objstore.Store }

func (s live) Open(ctx context.Context, name string) (objstore.Reader, error) {
	r, err := s.Store.Open(ctx, name)
	return liveReader{r, func() (objstore.Reader, error) { return s.Store.Open(context.Background(), name) }}, err
}

type liveReader struct {
	objstore.Reader
	open func() (objstore.Reader, error)
}

func (r liveReader) ReadAt(p []byte, off int64) (int, error) {
	now, err := r.open()
	if err != nil {
		return 0, err
	}
	defer now.Close()
	return now.ReadAt(p, off)
}

func (r *restored) check(err error) {
	if r.t.Helper(); err != nil {
		r.t.Fatal(err)
	}
}

// newest returns the file of the newest restored run.
func (r *restored) newest() statebackend.Damage {
	run := r.from.Runs[len(r.from.Runs)-1]
	return statebackend.Damage{Run: run.Id, File: run.Files[0].Name}
}

// flip changes a bit in the first block of that file.
func (r *restored) flip() {
	name := r.newest().File
	o, err := r.store.Open(r.t.Context(), name)
	r.check(err)
	b := make([]byte, o.Size())
	r.check(errors.Join(objstore.ReadFull(o, b, 0), o.Close()))
	b[100] ^= 1
	r.remove()
	r.check(objstore.Put(r.t.Context(), r.store, name, bytes.NewReader(b)))
}

func (r *restored) remove() { r.check(r.store.Delete(r.t.Context(), r.newest().File)) }

// readAll returns the number of keys that have their restored value.
func (r *restored) readAll() (right int) {
	for k := range uint64(restoredKeys) {
		r.Store().SetWord(codec.HashWord(k, 8), k)
		if v, _ := r.v.Get(); v == 1 {
			right++
		}
	}
	return right
}

func (r *restored) verify() {
	r.resume()
	r.list.background.Wait()
	r.Advance(0)
}

func (r *restored) freeze(id stream.CheckpointID) statebackend.Snapshot {
	s, err := r.Freeze(id)
	r.check(err)
	for !r.Store().CopyFrozen(1 << 20) {
	}
	return s
}

// TestDamageAfterRestore: wherever damage is found, the attempt fails and FindDamage names the file.
func TestDamageAfterRestore(t *testing.T) {
	finders := map[string]func(r *restored){
		"record":       func(r *restored) { r.readAll() },
		"verification": (*restored).verify,
		"loading": func(r *restored) {
			for r.Advance(4096) {
			}
		},
		"merge": func(r *restored) {
			r.list.mu.copied = nil // so that the merge does not wait for the copies
			s := r.freeze(1)
			s.MakeFull()
			if _, err := s.Finish(r.t.Context()); err == nil {
				r.t.Error("the checkpoint is acked")
			}
			r.Failed(s)
		},
	}
	for how, harm := range map[string]func(*restored){"flipped": (*restored).flip, "missing": (*restored).remove} {
		for by, find := range finders {
			t.Run(how+"/"+by, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					r := newRestored(t, true)
					harm(r)
					find(r)
					err := r.Store().Err()
					if d, _ := r.FindDamage(t.Context(), err); d != r.newest() {
						t.Errorf("found %+v for the error %v; want %+v", d, err, r.newest())
					}
				})
			})
		}
	}
}

// TestDamagedLocalCopy: the attempt fails, but the checkpoint is intact.
func TestDamagedLocalCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRestored(t, true)
		r.verify()
		path := r.list.copyEntries()[1].cold[0].path
		b, err := os.ReadFile(path)
		r.check(err)
		b[100] ^= 1
		r.check(os.WriteFile(path, b, 0o644))
		r.readAll()
		err = r.Store().Err()
		if d, found := r.FindDamage(t.Context(), err); found || !errors.Is(err, statebackend.ErrCorrupt) {
			t.Errorf("found %+v for the error %v", d, err)
		}
	})
}

// TestDamageIsRepairedFromMemory: if all entries are in memory, nothing is lost. No ack lists the
// damaged run once it is known, and the next cut replaces it.
func TestDamageIsRepairedFromMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRestored(t, false)
		r.flip()
		s := r.freeze(1)
		r.verify()
		if _, err := s.Finish(t.Context()); !errors.Is(err, statebackend.ErrCorrupt) {
			t.Fatalf("a snapshot with the damaged run: %v", err)
		}
		r.Failed(s)
		res, err := r.freeze(2).Finish(t.Context())
		r.check(errors.Join(err, r.Store().Err()))
		r.start(res, "e1.n3", false)
		if n := r.readAll(); n != restoredKeys {
			t.Errorf("%d of %d keys are restored", n, restoredKeys)
		}
	})
}

// TestUnverified: snapshots say so until the runs that a restore has not read are verified.
func TestUnverified(t *testing.T) {
	for _, lazy := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRestored(t, lazy)
			before, err := r.freeze(1).Finish(t.Context())
			r.check(err)
			r.verify()
			after, err := r.freeze(2).Finish(t.Context())
			r.check(err)
			if before.Unverified != lazy || after.Unverified {
				t.Errorf("lazy=%v: unverified is %v, then %v", lazy, before.Unverified, after.Unverified)
			}
		})
	}
}

// TestRunWithLinkedAndPackedFiles: a restore fetches a packed file, which verifies it, and only links
// the other files of its run. The run stays unverified until those have been read, too.
func TestRunWithLinkedAndPackedFiles(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newRestored(t, false)
			r.splitNewest()
			files := r.from.Runs[0].Files
			last := files[len(files)-1]
			last.PackSize = last.Size
			if damaged {
				r.flip()
			}
			r.start(r.from, "e1.n3", true)
			synctest.Wait()
			before, err := r.freeze(1).Finish(t.Context())
			if r.check(err); !before.Unverified {
				t.Errorf("damaged=%v: the run counts as verified before its linked files are read", damaged)
			}
			r.verify()
			if damaged {
				if d, _ := r.FindDamage(t.Context(), r.Store().Err()); d != r.newest() {
					t.Errorf("found %+v, want %+v", d, r.newest())
				}
				return
			}
			after, err := r.freeze(2).Finish(t.Context())
			if r.check(err); after.Unverified {
				t.Error("the intact run stays unverified")
			}
		})
	}
}

// splitNewest replaces the runs of r.from by one run of several files, with the entries of the newest.
func (r *restored) splitNewest() {
	ctx, dir := r.t.Context(), r.t.TempDir()
	runs, err := run.FromProto(r.from.Runs)
	r.check(err)
	w, err := run.NewWriter(run.Options{ID: "split", Dir: dir, Folder: folder, TargetSize: 8 << 10, BlockSize: 1 << 10})
	r.check(err)
	it := run.NewIter(ctx, runs[len(runs)-1], r.store.Open, stream.AllKeyGroups)
	r.check(errors.Join(run.Copy(ctx, w, it), it.Close()))
	split, err := w.Finish()
	if r.check(err); len(split.Files) < 2 {
		r.t.Fatal("the run has only one file")
	}
	for _, f := range split.Files {
		r.check(objstore.Import(ctx, r.store, objstore.LocalFile{Path: filepath.Join(dir, f.Base()), Sum: f.Sum}, f.Name))
	}
	r.from.Runs = []*metapb.Run{split.Proto()}
}

// TestFullCutAfterFailedCut: while the cold tier reads restored runs in the store, a cut with every
// entry does not replace them. So it is not valid without the tombstones of the cut before it.
func TestFullCutAfterFailedCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRestored(t, true)
		for r.Advance(4096) {
		}
		for k := range uint64(restoredKeys) {
			r.Store().SetWord(codec.HashWord(k, 8), k)
			r.v.Clear()
		}
		first, second := r.freeze(1), r.freeze(2)
		r.Failed(first)
		if _, err := second.Finish(t.Context()); !errors.Is(err, ErrPrevious) || !second.(*Snapshot).Cut.Full() {
			t.Fatalf("the second cut: %v", err)
		}
		r.Failed(second)
		res, err := r.freeze(3).Finish(t.Context())
		r.check(err)
		r.start(res, "e1.n3", false)
		if n := r.readAll(); n > 0 {
			t.Errorf("%d cleared values are back", n)
		}
	})
}

// failingSync is a store whose next import fails to sync the local file, if fails is set.
type failingSync struct {
	objstore.Store
	fails bool
}

func (s *failingSync) ImportFile(ctx context.Context, f objstore.LocalFile, name string) error {
	if s.fails {
		s.fails = false
		return objstore.ErrNotSynced
	}
	return objstore.CopyFile(ctx, s.Store, f, name)
}

// TestFailedSync (I3): no checkpoint lists a file whose sync has failed once, because a second sync
// succeeds without writing the lost pages.
func TestFailedSync(t *testing.T) {
	store := &failingSync{Store: objstore.NewMemory("test"), fails: true}
	j := newJob(t, store, "e1.n1")
	for id := 1; id <= 2; id++ {
		if _, err := j.cut(t.Context(), restoredKeys); !errors.Is(err, objstore.ErrNotSynced) {
			t.Errorf("checkpoint %d has the error %v", id, err)
		}
	}
	if j.list.Damaged() == nil {
		t.Error("the attempt does not fail")
	}
}
