package backend_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/weirstream/weir/internal/base/invariants"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// TestRestoreReadsNoState: a restore from a store whose files cannot be linked reads only the tails
// of the files. The state is right immediately, while the files are copied, and afterwards, over
// changes and cuts.
func TestRestoreReadsNoState(t *testing.T) {
	keys, budget := 100_000, int64(1<<19)
	if invariants.Enabled { // under the race detector Pebble takes ten times as long
		keys, budget = keys/10, budget/8
	}
	store := &counted{Store: objstore.NewMemory("test")}
	old, v := newCold(t, store, "e1.n1", 0)
	var res statebackend.Result
	for id := range 4 {
		for k := range uint64(keys) {
			if at(old, k); k%4 >= uint64(id) {
				v.Set(int64(k) + int64(id))
			}
		}
		res = snapshot(t, old, stream.CheckpointID(id+1))
	}
	var bytes int64
	for _, r := range res.Runs {
		bytes += int64(r.Bytes)
	}
	b, w := newColdWith(t, store, "e1.n2", table.Options{Range: stream.AllKeyGroups, Budget: budget}, 1)
	resume := backend.PauseBackgroundReads(b.Cache())
	err := b.Restore(t.Context(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: res.Runs, Schemas: res.Schemas}})
	for b.Advance(4096) {
	}
	read := store.read.Load()
	if resume(); err != nil || read > bytes/4 {
		t.Fatalf("the restore has read %d of %d bytes: %v", read, bytes, err)
	}
	for round := range int64(3) {
		for k := range uint64(keys) {
			if k%7 > 0 {
				continue
			}
			at(b, k)
			if x, ok := w.Get(); !ok || x != int64(k)+int64(k%4)+round {
				t.Fatalf("round %d: key %d is %d, %v", round, k, x, ok)
			}
			if w.Set(int64(k) + int64(k%4) + round + 1); k%1024 == 0 {
				b.Advance(4096)
			}
		}
		snapshot(t, b, stream.CheckpointID(10+round))
	}
}

// cut is a store whose connection fails when an object is read below its tail.
type cut struct{ objstore.Store }

func (s cut) Open(ctx context.Context, name string) (objstore.Reader, error) {
	r, err := s.Store.Open(ctx, name)
	return cutReader{r}, err
}

type cutReader struct{ objstore.Reader }

func (r cutReader) ReadAt(p []byte, off int64) (int, error) {
	if off+int64(len(p)) < r.Size() {
		return 0, fmt.Errorf("the response breaks off: %w", io.ErrUnexpectedEOF)
	}
	return r.Reader.ReadAt(p, off)
}

// TestLostConnectionIsNoDamage: a store that cannot be read when a record needs its state fails the
// attempt, and not the checkpoint.
func TestLostConnectionIsNoDamage(t *testing.T) {
	store := objstore.NewMemory("test")
	old, v := newCold(t, store, "e1.n1", 0)
	for k := range uint64(10_000) {
		at(old, k)
		v.Set(int64(k))
	}
	res := snapshot(t, old, 1)
	var failed error
	n, err := backend.New(backend.Options{
		Table: table.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Budget: 1 << 20, Fail: func(err error) { failed = err }},
		Runs:  backend.ListOptions{Dir: t.TempDir(), Store: cut{store}, Attempt: "e1.n2", Operator: "op"},
		Cold:  true, LoadLimit: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if err := n.Restore(t.Context(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: res.Runs, Schemas: res.Schemas}}); err != nil {
		t.Fatal(err)
	}
	n.LoadWhileCopying()
	for range 100 {
		if n.Advance(0); failed != nil {
			break
		}
	}
	if failed == nil || errors.Is(failed, statebackend.ErrCorrupt) {
		t.Errorf("the attempt fails with %v", failed)
	}
}
