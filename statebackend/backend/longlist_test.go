package backend_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// longLists is a backend with a list and a window's list for each key, driven like that of a task.
type longLists struct {
	*backend.Backend
	tb    testing.TB
	list  *table.List[uint64]
	panes *table.PaneList[uint64]

	records int
	id      stream.CheckpointID
	peak    int64 // of the table's memory after a batch
}

func newLongLists(tb testing.TB, store objstore.Store, attempt string, budget int64) *longLists {
	l := &longLists{tb: tb}
	var err error
	l.Backend, err = backend.New(backend.Options{
		Table: table.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Budget: budget, Fail: func(err error) { tb.Fatal(err) }},
		Runs:  backend.ListOptions{Dir: tb.TempDir(), Store: store, Attempt: attempt, Operator: "op"},
		Cold:  true,
	})
	l.check(err)
	tb.Cleanup(func() { l.check(l.Close()) })
	c, _ := codec.For[uint64]()
	all, _ := codec.For[[]uint64]()
	l.list, err = table.NewList(l.Store(), statebackend.Descriptor{ID: 1, Name: "list", Kind: metapb.StateKind_STATE_KIND_LIST, ValueSchema: c.Schema()}, c)
	l.check(err)
	l.panes, err = table.NewPaneList(l.Store(), statebackend.Descriptor{ID: 2, Name: "panes", Kind: metapb.StateKind_STATE_KIND_MAP, ValueSchema: all.Schema()}, c, all)
	l.check(err)
	return l
}

func (l *longLists) check(err error) {
	if l.tb.Helper(); err != nil {
		l.tb.Fatal(err)
	}
}

// record makes k the current key. The backend advances once for each batch.
func (l *longLists) record(k uint64) {
	if l.records++; l.records%256 == 0 {
		l.Advance(4096)
		l.peak = max(l.peak, l.Store().Memory())
	}
	setKey(l.Backend, k)
}

func (l *longLists) freeze() statebackend.Snapshot {
	l.id++
	s, err := l.Freeze(l.id)
	l.check(err)
	return s
}

func (l *longLists) finish(s statebackend.Snapshot) statebackend.Result {
	for l.Store().Copying() {
		l.Advance(4096)
	}
	res, err := s.Finish(context.Background())
	l.check(err)
	l.Advance(0)
	return res
}

// element returns element i of a list, which does not compress.
func element(i int) uint64 { return codec.HashWord(uint64(i), 8) }

// fill calls add for the elements from … to-1 of each key. After every so many it takes a
// checkpoint, during which more are added. It returns the last one, which has all elements.
func (l *longLists) fill(keys, from, to, every int, add func(i int)) statebackend.Result {
	var open statebackend.Snapshot
	for i := from; i < to; i++ {
		for k := range keys {
			l.record(uint64(k))
			add(i)
		}
		if i%every == every-10 {
			open = l.freeze()
		} else if i%every == every-1 && open != nil {
			l.finish(open)
			open = nil
		}
	}
	if open != nil {
		l.finish(open)
	}
	return l.finish(l.freeze())
}

// checkList compares the list of key k with the first n elements.
func (l *longLists) checkList(k, n int) {
	l.record(uint64(k))
	i := 0
	for e := range l.list.All() {
		if e != element(i) {
			l.tb.Fatalf("element %d of key %d is wrong", i, k)
		}
		i++
	}
	if i != n || l.list.Len() != n {
		l.tb.Fatalf("key %d has %d elements, Len is %d, want %d", k, i, l.list.Len(), n)
	}
}

var stateScale = flag.Int("scale", 1, "multiplies the sizes of BenchmarkLarge and the seeds of TestLongListsModel")

func (l *longLists) restore(from statebackend.Result) {
	l.check(l.Restore(context.Background(), []statebackend.Restored{{Range: stream.AllKeyGroups, Runs: from.Runs, Schemas: from.Schemas}}))
}

// A list that is appended to, counted, iterated and restored stays within a budget far below its size.
func TestLongListSpills(t *testing.T) {
	const n, budget = 1_000_000, 512 << 10
	store := objstore.NewMemory("long")
	l := newLongLists(t, store, "e1.n1", budget)
	last := l.fill(1, 0, n, 100_000, func(i int) {
		if l.list.Append(element(i)); l.list.Len() != i+1 {
			t.Fatalf("Len is %d after %d appends", l.list.Len(), i+1)
		}
	})
	if reads := l.Store().ColdTraffic().Reads; reads > 200 {
		t.Errorf("%d reads of the cold tier", reads)
	}
	l.checkList(0, n)

	restored := newLongLists(t, store, "e1.n2", budget)
	restored.restore(last)
	// Advance loads nothing while files are being downloaded.
	restored.check(restored.WaitCopied())
	for restored.Advance(4096) { // loads all that fits
		restored.peak = max(restored.peak, restored.Store().Memory())
	}
	restored.checkList(0, n)
	if peak := max(l.peak, l.Store().Memory(), restored.peak, restored.Store().Memory()); peak > 2*budget {
		t.Errorf("the table took %d bytes of a budget of %d", peak, budget)
	}
	restored.list.Clear()
	for restored.Advance(4096) {
	}
	if restored.Store().Spilled() {
		t.Error("the state is not loaded although its long list has been cleared")
	}
}

// The list of a window stays within the budget, and a checkpoint has only its new elements.
func TestLongWindowSpills(t *testing.T) {
	const n, budget = 500_000, 512 << 10
	l := newLongLists(t, objstore.NewMemory("long"), "e1.n1", budget)
	add := func(i int) {
		if first := l.panes.Append(7, element(i)); first != (i == 0) {
			t.Fatalf("element %d is the first: %t", i, first)
		}
	}
	if l.fill(1, 0, n, 100_000, add); l.peak > 2*budget {
		t.Errorf("the table took %d bytes of a budget of %d", l.peak, budget)
	}
	for i, e := range l.panes.Get(nil, 7) {
		if e != element(i) {
			t.Fatalf("element %d is wrong", i)
		}
	}
	add(n) // to the list in memory
	s := l.freeze()
	for !l.Store().CopyFrozen(100) {
	}
	if copies := l.Store().Copies(); copies > 1000 || len(l.panes.Get(nil, 7)) != n+1 {
		t.Errorf("a cut of one new element has %d bytes", copies)
	}
	l.finish(s)
}

// Neither a loop that ends early nor the keys around it copy a long list in memory.
func TestLongListIsNotCopied(t *testing.T) {
	const n = 500_000
	l := newLongLists(t, objstore.NewMemory("long"), "e1.n1", 0)
	l.record(0)
	for i := range n {
		l.list.Append(element(i))
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for k := range uint64(20_000) {
		l.record(k + 1)
		l.list.Append(1)
		l.list.Clear()
		if l.record(0); k%100 == 0 {
			for range l.list.All() {
				break
			}
		}
	}
	runtime.ReadMemStats(&after)
	if bytes := after.TotalAlloc - before.TotalAlloc; bytes > 8*8*n {
		t.Errorf("%d bytes were allocated beside a list of %d", bytes, 8*n)
	}
	l.checkList(0, n)
}

// longModel compares lists of long strings, which straddle chunks, with slices.
type longModel[E any] struct {
	*longLists
	list  *table.List[E]
	panes *table.PaneList[E]
	wrap  func(string) E
	text  func(E) string
}

type longContent struct{ lists, panes [3][]string }

func (c longContent) clone() longContent {
	for k := range c.lists {
		c.lists[k], c.panes[k] = slices.Clone(c.lists[k]), slices.Clone(c.panes[k])
	}
	return c
}

// runLongModel restores from, which has want, takes random steps, and returns its last checkpoint.
func runLongModel[E any](t *testing.T, r *rand.Rand, store objstore.Store, attempt string, from statebackend.Result, want longContent, wrap func(string) E, text func(E) string) (statebackend.Result, longContent) {
	m := longModel[E]{longLists: newLongLists(t, store, attempt, []int64{0, 200 << 10, 1 << 20}[r.IntN(3)]), wrap: wrap, text: text}
	c, _ := codec.For[E]()
	all, _ := codec.For[[]E]()
	var err error
	m.list, err = table.NewList(m.Store(), statebackend.Descriptor{ID: 3, Name: "texts", Kind: metapb.StateKind_STATE_KIND_LIST, ValueSchema: c.Schema()}, c)
	m.check(err)
	m.panes, err = table.NewPaneList(m.Store(), statebackend.Descriptor{ID: 4, Name: "text-panes", Kind: metapb.StateKind_STATE_KIND_MAP, ValueSchema: all.Schema()}, c, all)
	m.check(err)
	m.restore(from)
	restored := want.clone()
	var open []statebackend.Snapshot
	var states []longContent
	for step := 0; step < 300 || len(open) > 0; step++ {
		switch op := r.IntN(20); {
		case op < 1 && len(open) < 3 && step < 300:
			open, states = append(open, m.freeze()), append(states, want.clone())
		case op < 4 && len(open) > 0:
			for !m.Store().CopyFrozen(100) {
			}
			if r.IntN(5) == 0 {
				m.Failed(open[0])
			} else if res, err := open[0].Finish(context.Background()); err == nil {
				from, restored = res, states[0]
			} else if !errors.Is(err, backend.ErrPrevious) {
				t.Fatal(err)
			}
			open, states = open[1:], states[1:]
		case op < 9:
			m.Advance(r.IntN(3))
		default:
			m.step(r, &want)
		}
	}
	for k := range want.lists {
		setKey(m.Backend, uint64(k))
		m.compare("list", slices.Collect(m.list.All()), want.lists[k])
		m.compare("pane", m.panes.Get(nil, 7), want.panes[k])
	}
	return from, restored
}

func (m longModel[E]) compare(what string, got []E, want []string) {
	if !slices.EqualFunc(got, want, func(e E, s string) bool { return m.text(e) == s }) {
		m.tb.Fatalf("the %s has %d elements, want %d or others", what, len(got), len(want))
	}
}

func (m longModel[E]) step(r *rand.Rand, want *longContent) {
	k := r.IntN(len(want.lists))
	setKey(m.Backend, uint64(k))
	list, pane := &want.lists[k], &want.panes[k]
	s := strings.Repeat(fmt.Sprint(r.IntN(10_000), " "), 1+r.IntN(1<<r.IntN(17)))
	switch op := r.IntN(100); {
	case op < 38:
		m.list.Append(m.wrap(s))
		*list = append(*list, s)
	case op < 72:
		if first := m.panes.Append(7, m.wrap(s)); first != (len(*pane) == 0) {
			m.tb.Fatalf("an element after %d is the first: %t", len(*pane), first)
		}
		*pane = append(*pane, s)
	case op < 84:
		if n := m.list.Len(); n != len(*list) {
			m.tb.Fatalf("Len is %d, want %d", n, len(*list))
		}
	case op < 95: // the loop changes the list
		var got []E
		before, change := slices.Clone(*list), r.IntN(12)
		for e := range m.list.All() {
			if got = append(got, e); len(got) == 1 && change == 0 {
				m.list.Replace([]E{m.wrap(s)})
				*list = []string{s}
			} else if len(got) == 1 && change < 6 {
				m.list.Append(m.wrap(s))
				*list = append(*list, s)
			}
		}
		m.compare("list", got, before)
	case op < 98:
		m.compare("pane", m.panes.Get(nil, 7), *pane)
	case op < 99:
		m.list.Clear()
		*list = nil
	default:
		m.panes.Clear(7)
		*pane = nil
	}
}

// Long lists keep their elements through evictions, overlapping and failing cuts, merges, restores
// and a change of their type.
func TestLongListsModel(t *testing.T) {
	type v1 struct{ Text string }
	type v2 struct {
		Added int8
		Text  string
	}
	for seed := range testsize.Seeds(uint64(*stateScale * 6)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r, store := rand.New(rand.NewPCG(seed, 1)), objstore.NewMemory("long")
			var from statebackend.Result
			var want longContent
			for n := range 4 {
				if attempt := fmt.Sprint("e1.n", n+1); n < 2 {
					from, want = runLongModel(t, r, store, attempt, from, want, func(s string) v1 { return v1{s} }, func(e v1) string { return e.Text })
				} else {
					from, want = runLongModel(t, r, store, attempt, from, want, func(s string) v2 { return v2{1, s} }, func(e v2) string { return e.Text })
				}
			}
		})
	}
}
