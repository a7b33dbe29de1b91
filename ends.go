package weir

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"time"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/taskmanager/exchange"
	"github.com/weirstream/weir/taskmanager/task"
)

// enumeratorSuffix is appended to the uid of a source for its hidden enumerator. Uids of
// users can't contain "#".
const enumeratorSuffix = "#splits"

// declareSource declares a source, preceded by its enumerator if it has one.
func declareSource[T any](e *Env, id identity, src operator.Source[T], o options) *Stream[T] {
	if err := notNil(src); err != nil {
		e.fail(fmt.Errorf("%v: %w", id, err))
		return e.streamOf[T](e.declare(declaration{identity: id, opts: o}))
	}
	uid := id.uid
	declared := connector.ResolveSource(src)
	src = standIn(e, id, src, metapb.OperatorKind_OPERATOR_KIND_SOURCE)
	splits := operator.PlanSetup(uid, operator.KeyInfo{})
	splits.Splits()
	d := declaration{identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, opts: o, states: splits.Declared()}
	can := connector.ResolveSource(src)
	d.source = src
	d.slot = can.Slot
	d.bounded = can.Bounded
	d.ends = can.Bounded || declared.Bounded
	d.loads = can.Loads || declared.Loads
	d.reloads = d.loads && !d.ends && can.Reloads
	en, err := connector.NewEnumerator(src, planContext(uid), connector.Uses{})
	if err != nil {
		e.fail(fmt.Errorf("source %q: make its enumerator: %w", uid, err))
	}
	d.connector = cmp.Or(can.Name, position.Unnamed)
	var index int // of the source
	if en != nil {
		d.connector = cmp.Or(can.Name, en.Name, position.Unnamed)
		states, key := task.PlanEnumerator(uid, en)
		from := e.declare(declaration{
			identity: identity{uid + enumeratorSuffix, id.auto, "splits"},
			kind:     metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR, hidden: true, states: states, key: key,
			opts: options{name: "splits of " + uid, parallelism: 1},
			link: func(l *task.Linker) error {
				connector.NoteSources(l.Runtime(), e.sources())
				en, err := task.FromEnumerator(l, src, e.splitsMixed(index))
				if err != nil {
					return err
				}
				e.linkEventTime(l, index, en)
				return nil
			},
		})
		d.inputs = []input{{
			upstream:   upstream{from: from, dist: metapb.Distribution_DISTRIBUTION_DIRECT},
			recordType: reflect.TypeFor[operator.Assignment](),
			edge: func() (exchange.AnyEdge, []byte, error) {
				return edgeOf(e, &exchange.Edge[operator.Assignment]{Target: func(a operator.Assignment, _ int) int { return a.Reader }})
			},
		}}
	}
	d.link = func(l *task.Linker) error { return task.FromReader(l, src) }
	index = e.declare(d)
	return e.streamOf[T](index)
}

// sources returns the sources of the program.
func (e *Env) sources() (all []any) {
	for i := range e.declared {
		if source := e.declared[i].source; source != nil {
			all = append(all, source)
		}
	}
	return all
}

// planContext returns the context for calling NewEnumerator when the job is planned. That
// enumerator is never started.
func planContext(uid string) *operator.SourceContext {
	return &operator.SourceContext{UID: uid, Runtime: &operator.Runtime{
		Context: connector.WithNotes(context.Background()), Log: slog.New(slog.DiscardHandler), Now: time.Now, Parallelism: 1,
	}}
}

// declareSink declares the end of a stream.
func declareSink[T any](s *Stream[T], id identity, sink operator.Sink[T], o options) {
	e := s.env
	if err := notNil(sink); err != nil {
		e.fail(fmt.Errorf("%v: %w", id, err))
		return
	}
	sink = standIn(e, id, sink, metapb.OperatorKind_OPERATOR_KIND_SINK)
	if e.instrument != nil && e.instrument.Record {
		sink = &recordingSink[T]{e.instrument, id.uid}
	}
	planned := planStates(e, id, operator.KeyInfo{}, sink.NewWriter,
		func(_ *Setup, w operator.Writer[T]) error { return checkWriterHooks(w) })
	if planned.transactions {
		o = e.transactionOptions(id, o)
	}
	e.declare(declaration{
		identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_SINK, opts: o, inputs: s.inputs(), planned: planned,
		link: func(l *task.Linker) error {
			w, err := task.NewWriter(l, sink)
			if err != nil {
				return err
			}
			if e.instrument != nil {
				w = &countingWriter[T]{e.instrument, w}
			}
			task.In(l, &writer[T]{chained: chainedIn(l), w: w})
			return nil
		},
	})
}

// discardSink is the sink of Stream.Discard, and its writer.
type discardSink[T any] struct{}

// NewWriter implements Sink.
func (d discardSink[T]) NewWriter(*Setup) (Writer[T], error) { return d, nil }

// Write implements Writer.
func (discardSink[T]) Write(T) error { return nil }

// HandlesDrills implements connector.DrillHandler. The sink has no target.
func (discardSink[T]) HandlesDrills() bool { return true }

// printSink is the sink of Stream.Print.
type printSink[T any] struct{}

// NewWriter implements Sink.
func (printSink[T]) NewWriter(s *Setup) (Writer[T], error) {
	w := &printWriter[T]{}
	if s.Parallelism() > 1 {
		w.prefix = fmt.Sprintf("%d> ", s.Subtask()+1)
	}
	return w, nil
}

type printWriter[T any] struct {
	prefix string
	line   []byte
}

// HandlesDrills implements connector.DrillHandler. The lines go to the output of the drill's own worker.
func (*printWriter[T]) HandlesDrills() bool { return true }

// Write writes each line with one call, so that lines of several subtasks don't mix.
func (w *printWriter[T]) Write(v T) error {
	w.line = append(w.line[:0], w.prefix...)
	w.line = fmt.Append(w.line, v)
	w.line = append(w.line, '\n')
	_, err := os.Stdout.Write(w.line)
	return err
}
