package operator

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// namedResult is a named result as Setup.Snapshot uses it.
type namedResult interface {
	result() *metapb.Result
}

// Sum is a named result of the job: a number that is added up over all subtasks. It wraps
// around at 2^64, so it can serve as a checksum. It is part of snapshots and therefore
// exact after failures.
type Sum struct {
	name  string
	value uint64
}

// Add adds n.
func (r *Sum) Add(n uint64) { r.value += n }

// Value returns the sum of this subtask.
func (r *Sum) Value() uint64 { return r.value }

func (r *Sum) result() *metapb.Result {
	return &metapb.Result{Name: r.name, Value: &metapb.Result_Sum{Sum: r.value}}
}

// Text is a named result of the job that is a text, such as a quantile. It is part of
// snapshots.
type Text struct {
	name  string
	value string
}

// Set replaces the text.
func (r *Text) Set(v string) { r.value = v }

// Value returns the text of this subtask.
func (r *Text) Value() string { return r.value }

func (r *Text) result() *metapb.Result {
	return &metapb.Result{Name: r.name, Value: &metapb.Result_Text{Text: r.value}}
}

// Schemas of results in the plan. They make planning fail if a name is a sum in one
// operator and a text in another.
var (
	sumSchema  = codec.NewSchema("sum", 0, "uint64")
	textSchema = codec.NewSchema("text", 0, "string")
)

// Sum declares a named result that is a sum.
func (s *Setup) Sum(name string) *Sum {
	r := &Sum{name: name}
	if was, ok := s.declareResult(name, sumSchema, r); ok && was != nil {
		v, isSum := was.Value.(*metapb.Result_Sum)
		if !isSum {
			s.fail(fmt.Errorf("operator %q: result %q is a sum, in the snapshot it is a text", s.o.UID, name))
			return r
		}
		r.value = v.Sum
	}
	return r
}

// Text declares a named result that is a text.
func (s *Setup) Text(name string) *Text {
	r := &Text{name: name}
	if was, ok := s.declareResult(name, textSchema, r); ok && was != nil {
		v, isText := was.Value.(*metapb.Result_Text)
		if !isText {
			s.fail(fmt.Errorf("operator %q: result %q is a text, in the snapshot it is a sum", s.o.UID, name))
			return r
		}
		r.value = v.Text
	}
	return r
}

// takenResults are names that the job's result or closing line uses for itself.
var takenResults = []string{"ms", "rate", "duration-ms", "closing-line"}

// declareResult declares a result and returns its value in the snapshot, nil if there is
// none.
func (s *Setup) declareResult(name string, schema codec.Schema, r namedResult) (was *metapb.Result, ok bool) {
	if slices.Contains(takenResults, name) {
		s.fail(fmt.Errorf("operator %q: no result can be called %q: the job's own result uses that name", s.o.UID, name))
		return nil, false
	}
	if !s.declare(&metapb.State{Name: name, Kind: metapb.StateKind_STATE_KIND_RESULT, ValueSchema: schema}) {
		return nil, false
	}
	s.results = append(s.results, r)
	for _, r := range s.o.Results {
		if r.Name == name {
			return r, true
		}
	}
	return nil, true
}

// OperatorList is operator state: a list that belongs to the subtask, not to a key. A
// restore distributes the elements again; see Setup.SplitList and Setup.UnionList.
type OperatorList[E any] struct {
	name  string
	kind  metapb.StateKind
	c     elementCodec[E]
	items []E
	// schema is that of c. After a restore it also has the former names that the snapshot knew.
	schema codec.Schema

	mark        metapb.OperatorState_Mark
	publishedBy func(E) stream.CheckpointID // see MarkResults; nil for other marks
}

// elementCodec has the methods of a codec that OperatorList uses.
type elementCodec[E any] interface {
	Append(dst []byte, v E) []byte
	Decode(src []byte) (v E, n int, err error)
	Schema() codec.Schema
	From(writer codec.Schema) (codec.Mover, error)
}

// Get returns the elements: those restored, until Set or Append changes them. The slice
// must not be changed.
func (l *OperatorList[E]) Get() []E { return l.items }

// Set replaces the elements. The list keeps the slice and does not copy it.
func (l *OperatorList[E]) Set(items []E) { l.items = items }

// Append adds elements.
func (l *OperatorList[E]) Append(items ...E) { l.items = append(l.items, items...) }

// MarkResults declares that each element stands for results that the sink has not published yet.
// Weir then refuses a start that would lose them, and keeps a drill from publishing them. It returns l.
//
// publishedBy returns the checkpoint whose Commit publishes the results of an element, usually the
// id of the Prepare that has added it. It returns 0 for results that wait for a later checkpoint;
// a nil function means that all do. It is called for each element at each snapshot.
func (l *OperatorList[E]) MarkResults(publishedBy func(E) stream.CheckpointID) *OperatorList[E] {
	if publishedBy == nil {
		publishedBy = func(E) stream.CheckpointID { return 0 }
	}
	l.mark = metapb.OperatorState_MARK_RESULTS
	l.publishedBy = publishedBy
	return l
}

// MarkBookkeeping declares that no results are lost if the list is dropped, so a program that lacks the
// list starts without -n. Weir warns when it drops a list of a committing sink that has neither this
// mark nor that of MarkResults. It returns l.
func (l *OperatorList[E]) MarkBookkeeping() *OperatorList[E] {
	l.mark = metapb.OperatorState_MARK_BOOKKEEPING
	l.publishedBy = nil
	return l
}

func (l *OperatorList[E]) snapshot() *metapb.OperatorState {
	st := &metapb.OperatorState{Name: l.name, Kind: l.kind, Schema: l.schema, Mark: l.mark}
	for _, v := range l.items {
		st.Entries = append(st.Entries, l.c.Append(nil, v))
		if l.publishedBy != nil {
			st.PublishedBy = append(st.PublishedBy, uint64(l.publishedBy(v)))
		}
	}
	return st
}

// SplitList declares operator state whose elements are divided over the subtasks at a
// restore. Each element goes to exactly one subtask.
func (s *Setup) SplitList[E any](name string) *OperatorList[E] {
	return listOf[E](s, name, metapb.StateKind_STATE_KIND_SPLIT_LIST)
}

// UnionList declares operator state whose elements all go to every subtask at a restore. A
// subtask must then call Set with the elements that it keeps; otherwise they multiply with
// each restore.
func (s *Setup) UnionList[E any](name string) *OperatorList[E] {
	return listOf[E](s, name, metapb.StateKind_STATE_KIND_UNION_LIST)
}

// Splits declares the state of a source's readers or of its enumerator: opaque bytes,
// divided over the subtasks at a restore. It is used by the runtime.
func (s *Setup) Splits() *OperatorList[[]byte] {
	l := &OperatorList[[]byte]{name: splitsName, kind: metapb.StateKind_STATE_KIND_SPLIT_LIST, c: rawBytes{}}
	l.restore(s)
	return l
}

func listOf[E any](s *Setup, name string, kind metapb.StateKind, opts ...StateOption) *OperatorList[E] {
	l := &OperatorList[E]{name: name, kind: kind}
	c, err := codecOf[E](s, opts)
	if err != nil {
		s.fail(fmt.Errorf("operator %q can't keep state %q: %w", s.o.UID, name, err))
		return l
	}
	l.c = c
	l.restore(s)
	if t := s.listTracer(); t != nil {
		t.WatchList(s.o.UID, func() int { return len(l.items) })
	}
	return l
}

// restore declares l and fills it from the snapshot.
func (l *OperatorList[E]) restore(s *Setup) {
	l.schema = l.c.Schema()
	if !s.declare(&metapb.State{Name: l.name, Kind: l.kind, ValueSchema: l.schema}) {
		return
	}
	s.lists = append(s.lists, l)
	for _, st := range s.o.States {
		if st.Name != l.name {
			continue
		}
		if st.Kind != l.kind {
			s.fail(fmt.Errorf("operator %q: state %q is a %v in the snapshot but a %v in the program", s.o.UID, l.name, st.Kind, l.kind))
			return
		}
		if err := l.load(st); err != nil {
			s.fail(fmt.Errorf("operator %q: restore state %q: %w", s.o.UID, l.name, err))
			return
		}
	}
}

func (l *OperatorList[E]) load(st *metapb.OperatorState) error {
	var move codec.Mover
	if len(st.Schema) > 0 {
		var err error
		if move, err = l.c.From(st.Schema); err != nil {
			return fmt.Errorf("%w: %w", statebackend.ErrSchema, err)
		}
		l.schema = statebackend.Inherit(st.Schema, l.c.Schema())
	}
	for i, b := range st.Entries {
		v, err := l.element(b, move)
		if err != nil {
			return fmt.Errorf("decode element %d of %d: %w: %w", i, len(st.Entries), statebackend.ErrCorrupt, err)
		}
		l.items = append(l.items, v)
	}
	return nil
}

// element decodes b. move converts it from the layout of the snapshot; nil means that the
// layout is the same.
func (l *OperatorList[E]) element(b []byte, move codec.Mover) (v E, err error) {
	whole := func(n int, err error) error {
		if err == nil && n != len(b) {
			return fmt.Errorf("the element ends after %d of %d bytes", n, len(b))
		}
		return err
	}
	if move != nil {
		moved, n, err := move(nil, b)
		if err := whole(n, err); err != nil {
			return v, err
		}
		b = moved
	}
	v, n, err := l.c.Decode(b)
	return v, whole(n, err)
}

// rawBytes stores elements unchanged. It has no schema, because only the connector knows
// their layout.
type rawBytes struct{}

func (rawBytes) Append(dst, v []byte) []byte { return append(dst, v...) }
func (rawBytes) Decode(src []byte) ([]byte, int, error) {
	return append([]byte(nil), src...), len(src), nil
}

func (rawBytes) Schema() codec.Schema                   { return nil }
func (rawBytes) From(codec.Schema) (codec.Mover, error) { return nil, nil }
