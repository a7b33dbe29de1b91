package backend_test

import (
	"context"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// TestFullUntilTheCutIsOnDisk: while a cut is being written, dirty entries cannot leave memory.
// Records wait when copies and table exceed the memory reserved for them, until the cut's run is on
// disk.
func TestFullUntilTheCutIsOnDisk(t *testing.T) {
	const budget = 1 << 20
	b, v := newCold(t, objstore.NewMemory("test"), "e1.n1", budget)
	key := uint64(0)
	add := func() {
		b.Store().SetWord(codec.HashWord(key, 8), key)
		v.Set(int64(key))
		key++
	}
	for b.Store().Memory() < budget*9/10 {
		add()
	}
	s, err := b.Freeze(1)
	if err != nil {
		t.Fatal(err)
	}
	for !b.Store().CopyFrozen(1 << 10) {
	}
	copies := b.Store().Copies()
	if m := b.Store().Memory(); copies < m/4 || copies > m {
		t.Errorf("a copy of all %d bytes takes %d", m, copies)
	}
	if b.Full() {
		t.Errorf("full with %d bytes in the table and %d in copies; there is room for %d of each", b.Store().Memory(), copies, budget)
	}
	for n := 0; !b.Full(); n++ {
		if n == 1<<20 {
			t.Fatalf("never full: %d bytes in the table, %d in copies", b.Store().Memory(), b.Store().Copies())
		}
		add()
		if n%512 == 0 {
			settle(b)
		}
	}
	if total := b.Store().Memory() + b.Store().Copies(); total > 3*budget {
		t.Errorf("%d bytes when full, the budget is %d", total, budget)
	}
	if _, err := s.Finish(context.Background()); err != nil {
		t.Fatal(err)
	}
	settle(b)
	if b.Full() || b.Store().Copies() != 0 || s.(*backend.Snapshot).Cut.Len() != 0 {
		t.Errorf("still full after the cut: %d bytes in copies", b.Store().Copies())
	}
	if m := b.Store().Memory(); m > budget {
		t.Errorf("%d bytes in memory, the budget is %d", m, budget)
	}
}

// TestRoomForTheCollector: tables with few hits leave a quarter of their pool unused, and do not take
// it from each other. With many hits they may use it again.
func TestRoomForTheCollector(t *testing.T) {
	const total, tables = 1 << 20, 4
	var pool table.Pool
	pool.Resize(total, total/tables)
	var backends [tables]*backend.Backend
	var values [tables]*table.Value[int64]
	for i := range backends {
		backends[i], values[i] = newColdWith(t, objstore.NewMemory("test"), "e1.n1", table.Options{Range: stream.AllKeyGroups, Pool: &pool}, 0)
	}
	key := uint64(0)
	peak := func(uses int) (most int64) {
		for round := range 200 {
			sum := int64(0)
			for i, b := range backends {
				for n := range 128 * uses {
					at(b, key+uint64(n%128))
					values[i].Set(1)
				}
				settle(b)
				sum += b.Store().Memory()
			}
			if key += 128; round >= 120 {
				most = max(most, sum)
			}
		}
		return most
	}
	if few, many := peak(1), peak(4); few > total*80/100 || many <= total*80/100 {
		t.Errorf("the tables take %d of %d bytes with few hits, and %d with many", few, total, many)
	}
}
