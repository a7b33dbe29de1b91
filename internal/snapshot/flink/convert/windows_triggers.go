package convert

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/windowing"
	"github.com/weirstream/weir/window"
)

// Triggers, as a windowing.Layout names them.
var (
	eventTrigger             = window.OnEventTime().String()
	processTrigger           = window.OnProcessingTime().String()
	countTrigger             = window.Every(1).String()
	continuousEventTrigger   = window.Continuous(time.Second).String()
	continuousProcessTrigger = window.ContinuousProcessing(time.Second).String()
	userTrigger              = window.By[any](nil).String()
)

// millis returns ms as a duration for a message.
func millis(ms int64) time.Duration {
	const most = math.MaxInt64 / int64(time.Millisecond)
	return time.Duration(min(max(ms, -most), most)) * time.Millisecond
}

// matchTrigger compares the states of Flink's trigger with the program's trigger. Flink registers
// these states only with the first record, so a missing state is no error here; the method timers
// detects it.
func (w *windowConverter) matchTrigger() error {
	trigger := w.layout.Trigger
	if trigger == continuousProcessTrigger && !w.layout.Assigner.InProcessingTime() && w.layout.Assigner.Kind() != window.Whole {
		return fmt.Errorf("%s also fires at the end of windows of event time, and Flink's state does not tell which have ended: write the trigger with window.By", trigger)
	}
	var own []*checkpoint.State
	for _, s := range w.from.States {
		if _, taken := w.targets[s]; taken || !inWindow(s) || s.Kind == checkpoint.Timers {
			continue
		}
		builtIn := s.Kind == checkpoint.Reducing
		switch {
		case trigger == userTrigger:
			own = append(own, s)
		case builtIn && s.Name == triggerCount && trigger == countTrigger:
			w.targets[s] = operator.TriggersState
		case builtIn && s.Name == triggerFireTime && (trigger == continuousEventTrigger || trigger == continuousProcessTrigger):
			w.converted(s, "", "the timers have the same times")
		case builtIn && (s.Name == triggerCount || s.Name == triggerFireTime):
			return fmt.Errorf("state %q belongs to a trigger of Flink that differs from the program's %s: declare the same trigger", s.Name, trigger)
		}
	}
	if len(own) == 1 && own[0].Kind != checkpoint.Map { // otherwise they remain without a counterpart
		w.targets[own[0]] = operator.TriggersState
	}
	return nil
}

// otherTrigger returns the error for a window whose state the program's trigger could not have
// produced.
func (w *windowConverter) otherTrigger(why string) error {
	return fmt.Errorf("%s, so Flink's trigger differs from the program's %s: declare the same trigger", why, w.layout.Trigger)
}

// timers converts the timers of a Flink window to those of the program's window.
//
// Flink deduplicates timers by time. The cleanup timer is at the window's last ms plus the
// lateness, so without lateness it is also the trigger's timer. A window that is kept for lateness
// and has no timer at its last ms has fired.
func (w *windowConverter) timers(span window.Span, f *flinkWindow, p *progress) (windowing.Open, error) {
	o := windowing.Open{Span: span, Event: window.NoTimer, Process: window.NoTimer, Clean: window.NoTimer}
	slices.Sort(f.event)
	slices.Sort(f.process)
	event, process, last := f.event, f.process, span.MaxTime()
	var err error
	switch {
	case span == window.All:
	case w.layout.Assigner.InProcessingTime():
		if !slices.Contains(process, last) {
			return o, errors.New("it is not of processing time in Flink, but it is in the program: leave ProcessingTime out")
		}
		o.Clean = span.End
	default:
		if o.Clean, err = w.cleanTime(span, f); err != nil {
			return o, err
		}
		if p.due = min(p.due, o.Clean); slices.Contains(event, last) {
			p.due = min(p.due, last)
		}
		if o.Clean > last {
			event = event[:len(event)-1]
		}
	}
	if o.Event, o.Process, err = w.triggerTimers(span, event, process); err != nil {
		return o, err
	}
	switch trigger := w.layout.Trigger; {
	case !f.full && (w.layout.Sliced || w.layout.Sessions):
		return o, fmt.Errorf("it is empty, so Flink's trigger purges: declare Trigger(window.Purging(%s()))", trigger)
	case trigger == countTrigger && f.full && w.flinkState(triggerCount) == nil:
		return o, w.otherTrigger("Flink has not counted its records")
	case span == window.All || w.layout.Assigner.InProcessingTime():
	case (trigger == eventTrigger || trigger == continuousEventTrigger) && o.Event == window.NoTimer:
		p.fired = max(p.fired, last)
	}
	return o, nil
}

// cleanTime returns the time at which Flink removes a window of event time.
func (w *windowConverter) cleanTime(span window.Span, f *flinkWindow) (int64, error) {
	last := span.MaxTime()
	if len(f.event) == 0 || f.event[len(f.event)-1] < last {
		if slices.Contains(f.process, last) {
			return 0, errors.New("it is of processing time in Flink, but of event time in the program: add ProcessingTime")
		}
		return 0, errors.New("it has no timer that removes it: give Flink's windows a finite lateness")
	}
	clean := f.event[len(f.event)-1]
	if window.Clamp(clean) != clean {
		return 0, errors.New("it is kept for longer than the program can: give Flink's windows a shorter lateness")
	}
	w.lateness = max(w.lateness, clean-last)
	if (w.layout.Sliced || w.layout.Sessions) && clean-last != w.layout.Lateness {
		return 0, fmt.Errorf("it has a lateness of %v in Flink, but of %v in the program: declare the same with Lateness",
			millis(clean-last), millis(w.layout.Lateness))
	}
	return clean, nil
}

// triggerTimers returns the timers of the program's trigger. event and process are Flink's timers,
// sorted. They include the cleanup timer if it is at the window's last ms.
func (w *windowConverter) triggerTimers(span window.Span, event, process []int64) (onEvent, onProcess int64, err error) {
	last, trigger := span.MaxTime(), w.layout.Trigger
	// early counts the timers that are not at the window's end. Flink's global window ends 1 ms
	// later than Weir's.
	early := func(timers []int64) int {
		n := len(timers)
		if slices.Contains(timers, last) || span == window.All && slices.Contains(timers, span.End) {
			n--
		}
		return n
	}
	first := func(timers []int64) int64 {
		if len(timers) == 0 {
			return window.NoTimer
		}
		return min(timers[0], window.All.MaxTime())
	}
	onEvent, onProcess = window.NoTimer, window.NoTimer
	eventsFit, processesFit := early(event) == 0, early(process) == 0
	switch trigger {
	case eventTrigger:
		onEvent = first(event)
	case continuousEventTrigger:
		onEvent, eventsFit = first(event), true
	case processTrigger:
		onProcess = first(process)
	case continuousProcessTrigger:
		onProcess, processesFit = first(process), true
	case userTrigger: // Flink also calls the trigger for the cleanup timer
		onEvent, onProcess = first(event), first(process)
		if early(event) > 1 || early(process) > 1 || early(event) == 1 && len(event) > 1 && w.lateness > 0 {
			return 0, 0, errors.New("its trigger has several timers of one clock, but a window.Rule has only one: take a savepoint when each window has one")
		}
		return onEvent, onProcess, nil
	}
	processing := w.layout.Assigner.InProcessingTime()
	if !eventsFit || !processesFit || processing && len(event) > 0 && onEvent == window.NoTimer ||
		!processing && len(process) > 0 && onProcess == window.NoTimer {
		return 0, 0, w.otherTrigger(fmt.Sprintf("it has the timers %.100s of event time and %.100s of processing time", fmt.Sprint(event), fmt.Sprint(process)))
	}
	if onProcess == last { // the program's clock must have passed the last ms
		onProcess = span.End
	}
	return onEvent, onProcess, nil
}
