package backend_test

import (
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
)

// newLarge returns a backend with a budget of 4 MiB whose checkpoints are in a folder.
func newLarge(b *testing.B) *longLists {
	store, err := objstore.OpenFS(b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { store.Close() })
	l := newLongLists(b, store, "e1.n1", 4<<20)
	b.Cleanup(func() { b.Logf("the table took at most %d KiB", l.peak>>10) })
	return l
}

// BenchmarkLarge has the workloads of docs/reference/large-state.md, with a checkpoint for every
// 250,000 records. The flag -scale multiplies their sizes.
func BenchmarkLarge(b *testing.B) {
	const every = 250_000
	lists := func(keys int) func(l *longLists) {
		return func(l *longLists) {
			n := 5_000_000 * *stateScale / keys
			l.fill(keys, 0, n, every/keys, func(i int) { l.list.Append(element(i)) })
			for k := range keys {
				l.checkList(k, n)
			}
		}
	}
	run := func(name string, f func(l *longLists)) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				f(newLarge(b))
			}
		})
	}
	c, _ := codec.For[uint64]()
	run("list", lists(1))
	run("lists", lists(100))
	run("window", func(l *longLists) {
		l.fill(1, 0, 5_000_000**stateScale, every, func(i int) { l.panes.Append(0, element(i)) })
	})
	run("map", func(l *longLists) {
		keys, _ := codec.ForKey[int64]()
		m, err := table.NewMap(l.Store(), statebackend.Descriptor{ID: 3, Name: "map", Kind: metapb.StateKind_STATE_KIND_MAP, ValueSchema: c.Schema()}, keys, c)
		l.check(err)
		l.fill(1, 0, 1_300_000**stateScale, every, func(i int) { m.Set(int64(i), element(i)) })
	})
	run("churn", func(l *longLists) {
		const live = 200_000
		v, err := table.NewValue(l.Store(), statebackend.Descriptor{ID: 3, Name: "value", Kind: metapb.StateKind_STATE_KIND_VALUE, ValueSchema: c.Schema()}, c)
		l.check(err)
		l.fill(1, 0, 1_000_000**stateScale, every, func(i int) {
			setKey(l.Backend, uint64(i))
			if v.Set(element(i)); i >= live {
				setKey(l.Backend, uint64(i-live))
				v.Clear()
			}
		})
	})
}
