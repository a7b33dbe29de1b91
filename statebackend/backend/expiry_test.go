package backend_test

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// expiring is a backend with a state of each kind that entries can expire in.
type expiring struct {
	t    *testing.T
	b    Backend
	keys codec.Key[string]
	num  *table.Value[int64]
	text *table.Value[string]
	list *table.List[string]
	dict *table.Map[string, int64]
	id   stream.CheckpointID
}

// lab makes backends that share a checkpoint folder.
type lab struct {
	t     *testing.T
	store objstore.Store
	n     int
}

func newLab(t *testing.T) *lab {
	l := &lab{t: t, store: objstore.NewMemory("expiry")}
	return l
}

// begin starts a backend at a time, in ms, from a snapshot of another or from nothing: "heap",
// "pebble", or "cold" with little memory, of which each restore leaves all below.
func (l *lab) begin(kind string, ttl statebackend.TTL, now int64, from *statebackend.Result) *expiring {
	l.t.Helper()
	l.n++
	dir := filepath.Join(l.t.TempDir(), fmt.Sprint(l.n))
	o := table.Options{Range: stream.AllKeyGroups, Fail: func(err error) { l.t.Fatal(err) }}
	r := backend.ListOptions{Dir: filepath.Join(dir, "runs"), Store: l.store, Attempt: fmt.Sprintf("e1.n%d", l.n), Operator: "op"}
	e := &expiring{t: l.t, keys: must(codec.ForKey[string]())}
	o.KeyLen = codec.Length(e.keys)
	b := backend.Options{Table: o, Runs: r, Cold: kind != "heap"}
	if kind == "cold" {
		b.Table.Budget, b.LoadLimit = 1<<20, 1
	}
	var err error
	e.b, err = backend.New(b)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { e.b.Close() })
	s, nc, tc := e.b.Store(), must(codec.For[int64]()), must(codec.For[string]())
	d := func(id statebackend.StateID, name string, kind metapb.StateKind, schema codec.Schema) statebackend.Descriptor {
		return statebackend.Descriptor{ID: id, Name: name, Kind: kind, ValueSchema: schema, TTL: ttl}
	}
	dict := d(4, "dict", metapb.StateKind_STATE_KIND_MAP, nc.Schema())
	dict.NamespaceSchema = e.keys.Schema()
	e.num = must(table.NewValue(s, d(1, "num", metapb.StateKind_STATE_KIND_VALUE, nc.Schema()), nc))
	e.text = must(table.NewValue(s, d(2, "text", metapb.StateKind_STATE_KIND_REDUCING, tc.Schema()), tc))
	elements := tc
	if ttl.Millis > 0 {
		elements = codec.Dated(tc, s.Time)
	}
	e.list = must(table.NewList(s, d(3, "list", metapb.StateKind_STATE_KIND_LIST, elements.Schema()), elements))
	e.dict = must(table.NewMap(s, dict, e.keys, nc))
	s.SetTime(now)
	if from != nil {
		err := e.b.Restore(l.t.Context(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: from.Runs, Schemas: from.Schemas}})
		if err != nil {
			l.t.Fatal(err)
		}
	}
	return e
}

func (e *expiring) at(k string) { e.b.Store().SetKey(e.keys.Hash(k), e.keys.Append(nil, k)) }

func (e *expiring) write(n int) {
	for i := range n {
		e.at(fmt.Sprint("k", i))
		e.num.Set(int64(i))
		e.text.Set(strings.Repeat("x", 100))
		e.list.Append("a", "b")
		e.dict.Set("m", int64(i))
		if i%100 == 0 {
			e.b.Advance(1000)
		}
	}
}

// seen is how many of the values of n keys there are, of each kind.
func (e *expiring) seen(n int) (all [4]int) {
	e.t.Helper()
	for i := range n {
		e.at(fmt.Sprint("k", i))
		if v, ok := e.num.Get(); ok && v == int64(i) {
			all[0]++
		}
		if v, ok := e.text.Get(); ok && len(v) == 100 {
			all[1]++
		}
		if slices.Equal(slices.Collect(e.list.All()), []string{"a", "b"}) {
			all[2]++
		}
		if maps.Equal(maps.Collect(e.dict.All()), map[string]int64{"m": int64(i)}) {
			all[3]++
		}
	}
	return all
}

func (e *expiring) snapshot(full bool) *statebackend.Result {
	e.t.Helper()
	e.id++
	s, err := e.b.Freeze(e.id)
	if err != nil {
		e.t.Fatal(err)
	}
	for e.b.Store().Copying() {
		e.b.Advance(1 << 20)
	}
	if full {
		s.MakeFull()
	}
	r, err := s.Finish(context.Background())
	if err != nil {
		e.t.Fatal(err)
	}
	e.b.Advance(0)
	return &r
}

// size is the bytes and entries of a snapshot.
func size(r *statebackend.Result) (bytes, entries uint64) {
	for _, run := range r.Runs {
		bytes, entries = bytes+run.Bytes, entries+run.Entries
	}
	return bytes, entries
}

// TestSwitchTTL: a state gets a TTL, another one, and none, each over a restore and with another
// backend.
func TestSwitchTTL(t *testing.T) {
	const n = 40
	all, none := [4]int{n, n, n, n}, [4]int{}
	for _, b := range [][2]string{{"heap", "heap"}, {"heap", "cold"}, {"cold", "heap"}, {"pebble", "cold"}} {
		t.Run(b[0]+" to "+b[1], func(t *testing.T) {
			l := newLab(t)
			check := func(e *expiring, now int64, want [4]int) {
				t.Helper()
				e.b.Store().SetTime(now)
				if got := e.seen(n); got != want {
					t.Errorf("at %d there are %v, want %v", now, got, want)
				}
			}
			e := l.begin(b[0], statebackend.TTL{}, 1000, nil)
			e.write(n)
			old := e.snapshot(false)

			e = l.begin(b[1], statebackend.TTL{Millis: 100}, 5000, old) // on: counted from now
			check(e, 5000, all)
			check(e, 5099, all)
			timed := e.snapshot(false)
			check(e, 5100, none)
			gone := e.snapshot(false)

			e = l.begin(b[0], statebackend.TTL{Millis: 200}, 5150, timed) // longer: so were they written
			check(e, 5199, all)
			check(e, 5200, none)

			e = l.begin(b[1], statebackend.TTL{}, 9000, timed) // off: what is there stays
			check(e, 1<<40, all)
			e.write(n)
			e = l.begin(b[0], statebackend.TTL{Millis: 100}, 9000, e.snapshot(false)) // and on again
			check(e, 9000, [4]int{n, n, 0, n})                                        // lists have four elements
			check(e, 9099, [4]int{n, n, 0, n})
			check(e, 9100, none)

			e = l.begin(b[0], statebackend.TTL{}, 9000, gone) // what was found to have expired stays gone
			check(e, 9000, none)
		})
	}
}

// TestExpiredLeaves: expired entries are removed from memory, the cold tier and snapshots, even if
// no record reads them.
func TestExpiredLeaves(t *testing.T) {
	const n = 3000
	for _, backend := range []string{"heap", "pebble", "cold"} {
		t.Run(backend, func(t *testing.T) {
			l := newLab(t)
			e := l.begin(backend, statebackend.TTL{Millis: 1000}, 1000, nil)
			e.write(n)
			for e.b.Advance(1000) {
			}
			before, entries := size(e.snapshot(true))
			if entries != 4*n {
				t.Fatalf("%d entries, want %d", entries, 4*n)
			}
			memory, now := e.b.Store().Memory(), int64(2000)
			var after uint64
			for range 300 { // the search in the cold tier is paced by time
				now += 50
				e.b.Store().SetTime(now)
				for e.b.Advance(1000) {
				}
				if now%1000 == 0 {
					if after, entries = size(e.snapshot(true)); entries == 0 && now > 4000 {
						break
					}
				}
			}
			if entries > 0 || after > before/20 {
				t.Errorf("%d entries of %d bytes are left in snapshots, of %d bytes", entries, after, before)
			}
			if e.b.Store().Entries() > 0 || backend != "cold" && e.b.Store().Memory() > memory/4 {
				t.Errorf("%d entries are left in memory, %d bytes of %d", e.b.Store().Entries(), e.b.Store().Memory(), memory)
			}
			if got := e.seen(n); got != ([4]int{}) {
				t.Errorf("there are %v", got)
			}
		})
	}
}
