package windowing

import (
	"fmt"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/window"
)

// Contents stores the contents of the current key's windows, in their entries or in panes
// by their ids. It also declares the list of the windows.
type Contents[K comparable, T, U any] interface {
	windows() index
	// add adds a record to the window at index i.
	add(x *index, i int, e *Entry, at int64, v T)
	// merge moves the contents of the window at index from into the window at index to.
	merge(x *index, to, from int)
	// clear removes the contents of a window. drop removes all state of a window that is
	// being removed.
	clear(x *index, i int, e *Entry)
	drop(e *Entry)
	// fire emits the window's result, unless the window is empty.
	fire(c *operator.Ctx[K], x *index, i int, e *Entry, out *operator.Collector[U]) error
}

// NewAggregated returns contents that are aggregated record by record. Accumulators of a
// fixed width are stored in the entries, which are in the cache when a record is added.
func NewAggregated[K comparable, T, A, U any](s *operator.Setup, agg Aggregate[T, A], emits Emitter[K, A, U]) Contents[K, T, U] {
	if fitsEntry[A](s) {
		c, _ := codec.In[A](s.Types()) // fitsEntry has checked the type
		list := s.List[FullEntry[A]](operator.WindowsState)
		return &inEntry[K, T, A, U]{emits, agg, c, index{table.Encoded(list), entrySize + 1 + c.Fixed()}}
	}
	x := index{table.Encoded(s.List[Entry](operator.WindowsState)), entrySize}
	return &inPanes[K, T, A, U]{emits, agg, s.Panes[A](operator.PanesState), x}
}

// maxInEntry is the width of the largest accumulator that is stored in an entry, in bytes.
// The entries of a key are moved when one is inserted, so they should be small.
const maxInEntry = 64

// fitsEntry reports whether accumulators of type A are stored in the list of their key. That decides
// the layout of the state, so it must be the same in all releases: the zones of times don't count.
func fitsEntry[A any](s *operator.Setup) bool {
	c, err := codec.Format1[A](s.Types())
	return err == nil && c.Fixed() > 0 && c.Fixed() <= maxInEntry
}

// inEntry stores an accumulator in each entry: a byte that is 1 if there is one, and its
// encoding.
type inEntry[K comparable, T, A, U any] struct {
	Emitter[K, A, U]
	agg  Aggregate[T, A]
	c    codec.Codec[A]
	list index
}

func (g *inEntry[K, T, A, U]) windows() index { return g.list }

func (g *inEntry[K, T, A, U]) get(x *index, i int) (a A, ok bool) { return g.decode(x.tail(i)) }

// decode returns the accumulator in the tail of an entry.
func (g *inEntry[K, T, A, U]) decode(t []byte) (a A, ok bool) {
	if t[0] == 0 {
		return a, false
	}
	a, _, err := g.c.Decode(t[1:])
	if err != nil {
		g.rt.Fail(fmt.Errorf("decode an accumulator: %w: %w", statebackend.ErrCorrupt, err))
	}
	return a, err == nil
}

func (g *inEntry[K, T, A, U]) encode(t []byte, a A) {
	t[0] = 1
	g.c.Append(t[1:1:len(t)], a) // the width is fixed, so it is written in place
}

func (g *inEntry[K, T, A, U]) add(x *index, i int, _ *Entry, _ int64, v T) {
	t := x.edit(i)[entrySize:]
	if a, ok := g.decode(t); ok {
		g.encode(t, g.agg.Add(a, v))
		return
	}
	g.encode(t, g.agg.First(v))
}

func (g *inEntry[K, T, A, U]) merge(x *index, to, from int) {
	b, ok := g.get(x, from)
	if !ok {
		return
	}
	if a, ok := g.get(x, to); ok {
		b = g.agg.Merge(a, b)
	}
	g.encode(x.edit(to)[entrySize:], b)
}

func (g *inEntry[K, T, A, U]) clear(x *index, i int, _ *Entry) { clear(x.edit(i)[entrySize:]) }
func (g *inEntry[K, T, A, U]) drop(e *Entry)                   { g.clearWindow(e.ID) }

func (g *inEntry[K, T, A, U]) fire(c *operator.Ctx[K], x *index, i int, e *Entry, out *operator.Collector[U]) error {
	if a, ok := g.get(x, i); ok {
		g.emit(c, e.span(), a, out)
	}
	return nil
}

// inPanes stores the accumulator of each window in a pane.
type inPanes[K comparable, T, A, U any] struct {
	Emitter[K, A, U]
	agg   Aggregate[T, A]
	panes *table.Panes[A]
	list  index
}

func (g *inPanes[K, T, A, U]) windows() index { return g.list }

func (g *inPanes[K, T, A, U]) add(_ *index, _ int, e *Entry, _ int64, v T) {
	a, ok := g.panes.Get(e.ID)
	if ok {
		a = g.agg.Add(a, v)
	} else {
		a = g.agg.First(v)
	}
	g.panes.Set(e.ID, a)
}

func (g *inPanes[K, T, A, U]) merge(x *index, to, from int) {
	into, gone := x.get(to).ID, x.get(from).ID
	b, ok := g.panes.Get(gone)
	if !ok {
		return
	}
	g.panes.Clear(gone)
	if a, ok := g.panes.Get(into); ok {
		b = g.agg.Merge(a, b)
	}
	g.panes.Set(into, b)
}

func (g *inPanes[K, T, A, U]) clear(_ *index, _ int, e *Entry) { g.panes.Clear(e.ID) }

func (g *inPanes[K, T, A, U]) drop(e *Entry) {
	g.panes.Clear(e.ID)
	g.clearWindow(e.ID)
}

func (g *inPanes[K, T, A, U]) fire(c *operator.Ctx[K], _ *index, _ int, e *Entry, out *operator.Collector[U]) error {
	if a, ok := g.panes.Get(e.ID); ok {
		g.emit(c, e.span(), a, out)
	}
	return nil
}

// Function computes the results of a window from all of its elements. elements is valid
// during the call only.
type Function[K comparable, T, U any] func(c *operator.Ctx[K], w window.Span, elements []window.Element[T], out *operator.Collector[U]) error

// collected stores all elements of each window.
type collected[K comparable, T, U any] struct {
	rt      *operator.Runtime
	setup   *operator.Setup
	evictor window.Evictor
	f       Function[K, T, U]
	panes   *table.PaneList[window.Element[T]]
	list    index
	scratch []window.Element[T]
}

// NewCollected returns contents that store all elements.
func NewCollected[K comparable, T, U any](s *operator.Setup, e window.Evictor, f Function[K, T, U]) Contents[K, T, U] {
	return &collected[K, T, U]{
		rt: s.Runtime(), setup: s, evictor: e, f: f, panes: s.PaneList[window.Element[T]](operator.PanesState),
		list: index{table.Encoded(s.List[Entry](operator.WindowsState)), entrySize},
	}
}

// Folding returns a Function that aggregates the elements.
func Folding[K comparable, T, A, U any](agg Aggregate[T, A], emits Emitter[K, A, U]) Function[K, T, U] {
	return func(c *operator.Ctx[K], w window.Span, elements []window.Element[T], out *operator.Collector[U]) error {
		a := agg.First(elements[0].Value)
		for _, e := range elements[1:] {
			a = agg.Add(a, e.Value)
		}
		emits.emit(c, w, a, out)
		return nil
	}
}

func (g *collected[K, T, U]) windows() index { return g.list }

func (g *collected[K, T, U]) add(_ *index, _ int, e *Entry, at int64, v T) {
	g.panes.Append(e.ID, window.Element[T]{At: at, Value: v})
}

func (g *collected[K, T, U]) merge(x *index, to, from int) {
	g.panes.Move(x.get(to).ID, x.get(from).ID)
}

func (g *collected[K, T, U]) clear(_ *index, _ int, e *Entry) { g.panes.Clear(e.ID) }

func (g *collected[K, T, U]) drop(e *Entry) {
	g.panes.Clear(e.ID)
	g.setup.ClearWindow(e.ID)
}

func (g *collected[K, T, U]) fire(c *operator.Ctx[K], _ *index, _ int, e *Entry, out *operator.Collector[U]) error {
	all := g.panes.Get(g.scratch[:0], e.ID)
	g.scratch = all
	defer func() { clear(g.scratch) }()
	if g.evictor.Evicts() && !g.evictor.IsAfter() {
		all = g.evict(e, all)
	}
	if len(all) > 0 {
		w := e.span()
		setTime(g.rt, w)
		g.setup.SetWindow(e.ID)
		if err := g.f(c, w, all, out); err != nil {
			return err
		}
	}
	if g.evictor.Evicts() && g.evictor.IsAfter() {
		g.scratch = g.panes.Get(g.scratch[:0], e.ID) // f may have sorted its argument
		g.evict(e, g.scratch)
	}
	return nil
}

// evict removes elements from the window and returns the remaining ones.
func (g *collected[K, T, U]) evict(e *Entry, all []window.Element[T]) []window.Element[T] {
	left := window.Evict(g.evictor, all)
	if len(left) < len(all) {
		g.panes.Set(e.ID, left)
	}
	return left
}
