package convert

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/window"
)

// matchContents compares what the windows keep: an accumulator, or all elements of one or two
// streams.
func (w *windowConverter) matchContents() error {
	panes := declaredState(w.to, operator.PanesState)
	w.panes, w.paired = panes != nil, declaredState(w.to, operator.RightPanesState) != nil
	switch {
	case w.panes:
		w.targets[w.contents] = operator.PanesState
	case w.layout.Sessions:
		w.targets[w.contents] = operator.SessionsState
	default:
		w.targets[w.contents] = operator.WindowsState
	}
	elements := w.paired || w.panes && !w.layout.Sliced && hasElements(panes)
	switch list := w.contents.Kind == checkpoint.List; {
	case list && !elements:
		return errors.New("its windows keep all elements in Flink, but an accumulator in the program: use Process, or the same evictor")
	case !list && elements:
		return errors.New("its windows keep an accumulator in Flink, but all elements in the program: use Reduce, Aggregate or AggregateProcess, without an evictor")
	}
	for _, s := range w.from.States {
		to := w.declared(s)
		if s != w.contents && inWindow(s) && s.Kind != checkpoint.Map && s.Kind != checkpoint.Timers &&
			to.GetKind() == metapb.StateKind_STATE_KIND_MAP && w.layout.Assigner.Kind() != window.Sessions {
			w.targets[s] = to.Name // a WindowValue
		}
	}
	return nil
}

// hasElements reports whether the values of s are slices of window.Element.
func hasElements(s *metapb.State) bool {
	info, _ := codec.Schema(s.ValueSchema).Parse() // an empty description is an error below
	t, err := layout.Parse(info.Description)
	if err != nil || t.Kind != layout.Slice {
		return false
	}
	f, element := t.Elem.Fields, reflect.TypeFor[window.Element[any]]()
	return len(f) == 2 && f[0].Name == element.Field(0).Name && f[1].Name == element.Field(1).Name
}

// writesEarly reports whether contents are written as they are read, so that they need no memory.
// That is not possible if they are part of the key's list, or if their session is still unknown.
func (w *windowConverter) writesEarly() bool {
	return w.panes && w.layout.Assigner.Kind() != window.Sessions
}

// addContents writes or buffers the accumulator or the elements of a window.
func (w *windowConverter) addContents(f *flinkWindow, span window.Span, e *checkpoint.Entry) error {
	v := w.value(e)
	if f.full = true; !w.writesEarly() {
		f.contents = v
		return nil
	}
	if err := w.checkSpan(span); err != nil {
		return err
	}
	return w.writeContents(e, span, v)
}

// writeContents writes the panes of a window.
func (w *windowConverter) writeContents(e *checkpoint.Entry, span window.Span, v any) (err error) {
	list, ok := v.([]any)
	if w.contents.Kind != checkpoint.List || !ok { // put reports the error for an undecodable value
		return w.out.put(operator.PanesState, e, w.layout.Pane(span), v)
	}
	var panes [2][]any
	for _, v := range list {
		at, timed := span.Start, false
		if record, ok := fieldsOf(v, "StreamRecord"); ok { // in windows with an evictor
			if v = record[1]; record[0] != nil {
				at, timed = record[0].(int64)
			}
		}
		switch union, ok := fieldsOf(v, "TaggedUnion"); {
		case ok != w.paired:
			return errors.New("the windows join two streams in only one of Flink and the program, or their elements can't be decoded")
		case !ok:
			w.untimed = w.untimed || !timed
			panes[0] = append(panes[0], positional(window.Element[any]{At: at, Value: v}))
		case union[1] == nil:
			panes[0] = append(panes[0], union[0])
		default:
			panes[1] = append(panes[1], union[1])
		}
	}
	for i, state := range [...]string{operator.PanesState, operator.RightPanesState} {
		if len(panes[i]) > 0 && err == nil {
			err = w.out.put(state, e, w.layout.Pane(span), panes[i])
		}
	}
	return err
}

// fieldsOf returns the two fields of a value of one of Flink's own classes.
func fieldsOf(v any, class string) ([]any, bool) {
	s, _ := v.(dynamic.Struct)
	return s.Values, s.Names != nil && s.Names.Type == class && len(s.Values) == 2
}

// positional converts a Go struct from the state of a window or a join to a dynamic.Struct.
// Embedded structs are flattened, as in a schema.
func positional(v any) (s dynamic.Struct) {
	for field, value := range reflect.ValueOf(v).Fields() {
		if field.Anonymous {
			s.Values = append(s.Values, positional(value.Interface()).Values...)
		} else {
			s.Values = append(s.Values, value.Interface())
		}
	}
	return s
}

// undecoded returns the error for a value that is not an instance of the expected Flink class.
func undecoded(v any, class string) error {
	if raw, ok := v.(dynamic.Raw); ok {
		return raw.Reason
	}
	return fmt.Errorf("%s is not a %s", dynamic.Quote(v), class)
}
