package convert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/windowing"
	"github.com/weirstream/weir/window"
)

// Names of the states of Flink's WindowOperator and its triggers.
const (
	windowContents      = "window-contents"
	windowSessions      = "merging-window-set"
	windowEventTimers   = "_timer_state/event_window-timers"
	windowProcessTimers = "_timer_state/processing_window-timers"
	triggerCount        = "count"
	triggerFireTime     = "fire-time"
)

// Names of the program's timers.
const (
	eventTimers   = "weir.event-timers"
	processTimers = "weir.timers"
)

// convertWindows converts the states of a window operator or an interval join, and passes each to
// p.converted. It does nothing for other operators.
func convertWindows(ctx context.Context, p *pair) error {
	contents := p.flinkState(windowContents)
	switch {
	case p.flinkState(joinEventTimers) != nil && p.flinkState(joinLeft) != nil:
		return convertJoin(ctx, p)
	case contents == nil || !inWindow(contents):
		return nil
	}
	layout, ok, err := windowing.ParseShape(p.to.StateShape)
	if err != nil {
		return err
	}
	if !ok {
		return errors.New("it has windows in Flink, but not in the program: give the uid to the function that follows Window")
	}
	w := &windowConverter{
		pair: p, out: p.output(p.to), layout: layout, contents: contents, targets: map[*checkpoint.State]string{},
		subtasks: map[int]*progress{},
	}
	if err := cmp.Or(w.matchAssigner(), w.matchContents(), w.matchTrigger()); err != nil {
		return err
	}
	wanted := func(s *checkpoint.State) bool { _, ok := w.targets[s]; return ok }
	if err := byKey(ctx, p, wanted, w.add, w.writeKey); err != nil {
		return err
	}
	return w.finish()
}

// inWindow reports whether a keyed state has a value for each window.
func inWindow(s *checkpoint.State) bool {
	return s.Namespace != nil && (s.Namespace.Kind == serializer.Window || strings.Contains(s.Namespace.Class, ".GlobalWindow$"))
}

// byKey groups entries by key. It calls add for each entry, with an S that all entries of the key
// share, and then done once for each key. It buffers one key group in memory, because the entries
// within a group come in any order.
func byKey[S any](ctx context.Context, p *pair, want func(*checkpoint.State) bool,
	add func(*S, *checkpoint.Entry) error, done func(*S, *checkpoint.Entry) error,
) error {
	type key struct {
		decoded any
		raw     string
		state   S
	}
	var keys []*key
	var group checkpoint.Entry // the subtask and the key group of the buffered keys
	index := map[string]*key{}
	flush := func() error {
		for _, k := range keys {
			group.Key, group.RawKey = k.decoded, append(group.RawKey[:0], k.raw...)
			if err := done(&k.state, &group); err != nil {
				return fmt.Errorf("key %s: %w", dynamic.Quote(k.decoded), err)
			}
		}
		keys = nil
		clear(index)
		return nil
	}
	var failed error // an error of flush, which must not be attributed to the current entry
	err := p.keyed(ctx, want, func(e *checkpoint.Entry) error {
		if group.KeyGroup != e.KeyGroup {
			if failed = flush(); failed != nil {
				return failed
			}
			group.KeyGroup = e.KeyGroup
		}
		group.Subtask = e.Subtask
		k := index[string(e.RawKey)]
		if k == nil {
			k = &key{decoded: e.Key, raw: string(e.RawKey)}
			keys, index[k.raw] = append(keys, k), k
		}
		return add(&k.state, e)
	})
	if err != nil {
		return cmp.Or(failed, err)
	}
	return flush()
}

// windowConverter converts the states of one window operator.
type windowConverter struct {
	*pair
	out      output
	layout   windowing.Layout
	contents *checkpoint.State
	// targets maps each Flink state that is converted to the name of the program's state.
	targets map[*checkpoint.State]string
	panes   bool // the program keeps the contents apart from the list of a key's windows
	paired  bool // the program's windows have two streams

	windows  int
	untimed  bool  // some element has no time
	lateness int64 // the longest that Flink's timers show
	adjacent bool  // two sliding windows of a key follow each other
	subtasks map[int]*progress
}

// progress holds the bounds on a Flink subtask's watermark that can be inferred from its windows.
// Each subtask has its own watermark and clock.
type progress struct {
	// fired is the last ms of the latest window that has fired. The watermark was at least fired.
	fired int64
	// due is the earliest pending timer that ends or removes a window. The watermark was less than
	// due.
	due int64
	// For sliding windows, earliest is the start of the earliest window, and lastIsolated the start
	// of the latest window without a neighbor; see checkSlide.
	earliest, lastIsolated int64
}

// progressOf returns the progress of the subtask that has e.
func (w *windowConverter) progressOf(e *checkpoint.Entry) *progress {
	if w.subtasks[e.Subtask] == nil {
		w.subtasks[e.Subtask] = &progress{fired: window.NoTimer, due: window.All.End, earliest: window.All.End, lastIsolated: window.All.Start}
	}
	return w.subtasks[e.Subtask]
}

// windowKey collects the windows of a key.
type windowKey struct {
	windows map[window.Span]*flinkWindow
	// stored maps each session to the window under which Flink keeps its contents.
	stored map[window.Span]window.Span
}

// flinkWindow is what Flink keeps for a key in the namespace of one window.
type flinkWindow struct {
	full           bool
	contents       any // nil if they are written already
	event, process []int64
	trigger        any // the program's window.State, or nil
	values         []windowValue
}

// windowValue is a state that the user's function keeps for a window.
type windowValue struct {
	state string
	value any
}

// matchAssigner compares the kinds of windows.
func (w *windowConverter) matchAssigner() error {
	kind, sessions := window.Aligned, w.flinkState(windowSessions)
	if w.contents.Namespace.Kind != serializer.Window {
		kind = window.Whole
	} else if sessions != nil {
		kind, w.targets[sessions] = window.Sessions, operator.WindowsState
		if w.layout.Sessions {
			w.targets[sessions] = operator.SessionsState
		}
	}
	if a := w.layout.Assigner; kind != a.Kind() {
		names := map[window.Kind]string{window.Aligned: "tumbling or sliding windows", window.Sessions: "sessions", window.Whole: "global or count windows"}
		return fmt.Errorf("it has %s in Flink, but %s in the program: declare the same windows", names[kind], a.Shape())
	}
	if w.layout.Sliced && w.layout.Assigner.Grid().Overlap() > 1 {
		return errors.New("the program keeps its sliding windows in slices, which can't be computed from Flink's accumulators of whole windows: " +
			"use Fold without weir.Merge, or AggregateProcess with a nil merge, which keep each window by itself")
	}
	if s := w.flinkState(windowEventTimers); s != nil {
		w.targets[s] = eventTimers
	}
	if s := w.flinkState(windowProcessTimers); s != nil {
		w.targets[s] = processTimers
	}
	return nil
}

// add adds an entry of one of the states in w.targets to the windows of its key.
func (w *windowConverter) add(k *windowKey, e *checkpoint.Entry) error {
	if k.windows == nil {
		k.windows = map[window.Span]*flinkWindow{}
	}
	if e.State.Name == windowSessions {
		return k.addSessions(e.Value)
	}
	span, ok := window.All, true
	if w.layout.Assigner.Kind() != window.Whole {
		span, ok = spanOf(e.Namespace)
	}
	if !ok {
		return fmt.Errorf("%w: %s is not a window", javaio.ErrDamaged, dynamic.Quote(e.Namespace))
	}
	f := k.windows[span]
	if f == nil {
		f = &flinkWindow{}
		k.windows[span] = f
	}
	switch e.State.Name {
	case windowContents:
		return w.addContents(f, span, e)
	case windowEventTimers:
		f.event = append(f.event, e.Time)
	case windowProcessTimers:
		f.process = append(f.process, e.Time)
	default:
		v := w.value(e)
		if target := w.targets[e.State]; target != operator.TriggersState {
			f.values = append(f.values, windowValue{target, v})
		} else if f.trigger = v; w.layout.Trigger == countTrigger {
			f.trigger = []any{v, int64(0), int64(0), int64(0)}
		}
	}
	return nil
}

// spanOf returns the span of a TimeWindow.
func spanOf(v any) (w window.Span, ok bool) {
	s, _ := v.(dynamic.Struct)
	if len(s.Values) != 2 {
		return w, false
	}
	start, okStart := s.Values[0].(int64)
	end, okEnd := s.Values[1].(int64)
	return window.Span{Start: start, End: end}, okStart && okEnd
}

// addSessions records the list of a key's sessions.
func (k *windowKey) addSessions(v any) error {
	list, _ := v.([]any)
	k.stored = map[window.Span]window.Span{}
	for _, p := range list {
		pair, _ := p.(dynamic.Struct)
		if len(pair.Values) != 2 {
			return fmt.Errorf("%w: %s is not a pair of windows", javaio.ErrDamaged, dynamic.Quote(p))
		}
		session, okSession := spanOf(pair.Values[0])
		stored, okStored := spanOf(pair.Values[1])
		if !okSession || !okStored || session.Cover(stored) != session {
			return fmt.Errorf("%w: %s is not a session with a part of it", javaio.ErrDamaged, dynamic.Quote(p))
		}
		k.stored[session] = stored
	}
	return nil
}

// sessions replaces the windows of a key by its sessions, each with its contents. The timers of
// windows that were merged into another one are dropped, as Flink ignores them.
func (k *windowKey) sessions() error {
	all := map[window.Span]*flinkWindow{}
	for session, stored := range k.stored {
		f := &flinkWindow{}
		if own := k.windows[session]; own != nil {
			f.event, f.process, f.trigger = own.event, own.process, own.trigger
		}
		if from := k.windows[stored]; from != nil {
			f.full, f.contents, from.full = from.full, from.contents, false
		}
		all[session] = f
	}
	for _, f := range k.windows {
		if f.full {
			return fmt.Errorf("%w: state %q has contents that belong to no session", javaio.ErrDamaged, windowContents)
		}
	}
	k.windows = all
	return nil
}

// writeKey writes the parts of a key's windows that have not been written yet.
func (w *windowConverter) writeKey(k *windowKey, e *checkpoint.Entry) error {
	merging := w.layout.Assigner.Kind() == window.Sessions
	if merging {
		if err := k.sessions(); err != nil {
			return err
		}
	}
	var open []windowing.Open
	for _, span := range slices.SortedFunc(maps.Keys(k.windows), func(a, b window.Span) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.End, b.End))
	}) {
		f := k.windows[span]
		if !f.full && len(f.event)+len(f.process) == 0 && span != window.All && !merging {
			continue // Flink has removed the window, and the user's function has not cleared its state
		}
		if err := w.checkSpan(span); err != nil {
			return err
		}
		if merging && len(open) > 0 && open[len(open)-1].Touches(span) {
			return fmt.Errorf("the sessions %v and %v touch, so the program would have merged them: Flink's windows are of another kind", open[len(open)-1].Span, span)
		}
		o, err := w.timers(span, f, w.progressOf(e))
		if err == nil {
			err = w.writeWindow(e, &o, f)
		}
		if err != nil {
			return fmt.Errorf("window %v: %w", span, err)
		}
		open = append(open, o)
	}
	w.windows += len(open)
	w.checkSlide(open, w.progressOf(e))
	return w.writeKeyState(e, w.layout.Key(open, w.panes))
}

// checkSpan refuses a window that the program can't have.
func (w *windowConverter) checkSpan(span window.Span) error {
	if w.layout.Has(span) {
		return nil
	}
	return fmt.Errorf("the window %v of Flink, which lasts %v, is none of the program's %s: declare the same size, slide and offset",
		span, millis(span.End-span.Start), w.layout.Assigner.Shape())
}

// writeWindow writes a window's entries to the program's map states, and sets the accumulator in o
// for programs that keep it in the key's list of windows.
func (w *windowConverter) writeWindow(e *checkpoint.Entry, o *windowing.Open, f *flinkWindow) (err error) {
	switch o.Full, o.Acc = f.full, f.contents; {
	case !f.full:
		o.Acc = dynamic.Zero{}
	case w.panes && !w.writesEarly():
		err = w.writeContents(e, o.Span, f.contents)
	}
	if f.trigger != nil && err == nil {
		err = w.out.put(operator.TriggersState, e, o.Start, f.trigger)
	}
	for i := 0; i < len(f.values) && err == nil; i++ {
		err = w.out.put(f.values[i].state, e, o.Start, f.values[i].value)
	}
	return err
}

func (w *windowConverter) writeKeyState(e *checkpoint.Entry, s windowing.KeyState) (err error) {
	for i := range s.List {
		s.List[i] = positional(s.List[i])
	}
	if s.ListState != "" {
		err = w.out.put(s.ListState, e, nil, s.List)
	}
	for i := 0; i < len(s.Event) && err == nil; i++ {
		err = w.out.timer(eventTimers, e, s.Event[i])
	}
	for i := 0; i < len(s.Process) && err == nil; i++ {
		err = w.out.timer(processTimers, e, s.Process[i])
	}
	return err
}

// checkSlide records the windows of a key that have no neighbor. If windows overlap by half or
// more, each record is in two consecutive windows, so only the earliest window of a subtask can be
// isolated. finish refuses any other isolated window, because it shows that Flink's slide differs.
func (w *windowConverter) checkSlide(open []windowing.Open, p *progress) {
	if !w.overlaps() {
		return
	}
	g := w.layout.Assigner.Grid()
	for i, o := range open {
		p.earliest = min(p.earliest, o.Start)
		if i > 0 && g.NextEnd(open[i-1].End) == o.End || i+1 < len(open) && g.NextEnd(o.End) == open[i+1].End {
			w.adjacent = true
		} else {
			p.lastIsolated = max(p.lastIsolated, o.Start)
		}
	}
}

func (w *windowConverter) overlaps() bool {
	g := w.layout.Assigner.Grid()
	return w.layout.Assigner.Kind() == window.Aligned && g.Size >= 2*g.Slide
}

// writeWatermark gives the operator the watermark of Flink's most advanced subtask. All subtasks
// get the same watermark, because keys move between them. A lower one would not be safer: the
// program would treat a window that has fired as still waiting for its timer, and would not emit
// its updates.
func (w *windowConverter) writeWatermark() error {
	at, due, reached := window.NoTimer, window.All.End, 0
	for _, p := range w.subtasks {
		if p.fired > at {
			at, reached = p.fired, 0
		}
		if due = min(due, p.due); p.fired == at {
			reached++
		}
	}
	switch {
	case at == window.NoTimer:
		return nil
	case due <= at:
		return fmt.Errorf("one window has fired at %d, but another still waits for %d, so the watermarks of Flink's subtasks differ, and the program "+
			"would drop records that Flink takes: take a savepoint with flink stop when all subtasks have the same watermark", at, due)
	case reached < w.from.Parallelism:
		w.warn("operator %q starts with the watermark %v, which only %d of Flink's %d subtasks are known to have reached: "+
			"if another was behind, records that it would have taken may be late; Windowed.LateTo shows them",
			w.to.Uid, dynamic.Show(time.UnixMilli(at).UTC()), reached, w.from.Parallelism)
	}
	w.out.watermark(at)
	return nil
}

// finish makes the checks that need all keys, and reports the states.
func (w *windowConverter) finish() error {
	a := w.layout.Assigner
	for _, p := range w.subtasks {
		if p.lastIsolated > p.earliest {
			return fmt.Errorf("records of Flink are missing in some of the program's %s, so its windows begin less often: declare the same slide", a.Shape())
		}
	}
	if w.overlaps() && w.windows > 0 && !w.adjacent {
		w.warn("no two windows of Flink overlap, so it can't be checked that they are %s", a.Shape())
	}
	if w.untimed {
		w.warn("Flink keeps no times of the elements of windows: Element.At is the start of the window for those that are imported")
	}
	if err := w.writeWatermark(); err != nil {
		return err
	}
	detail := counted(w.windows, "window")
	var unchecked []string
	if a.Kind() == window.Sessions {
		unchecked = append(unchecked, "Flink's gap")
	}
	if w.layout.Trigger == countTrigger {
		unchecked = append(unchecked, "Flink's count")
	}
	if !w.layout.Sliced && !w.layout.Sessions && a.Kind() != window.Whole && !a.InProcessingTime() && w.windows > 0 {
		unchecked = append(unchecked, fmt.Sprintf("a lateness of %v", millis(w.lateness)))
		if w.lateness > 0 {
			w.warn("Flink's windows have a lateness of %v: the program needs the same, which can't be checked", millis(w.lateness))
		}
	}
	if len(unchecked) > 0 {
		detail += "; not checked: that the program has " + strings.Join(unchecked, " and ")
	}
	for _, s := range w.from.States {
		if target, ok := w.targets[s]; s == w.contents {
			w.converted(s, target, detail)
		} else if ok {
			w.converted(s, target, "")
		}
	}
	return nil
}
