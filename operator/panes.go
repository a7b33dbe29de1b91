package operator

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
)

// Names of the states that windows use; see operator/windowing.
const (
	// WindowsState lists the windows of a key: table.List.
	WindowsState = reservedPrefix + "windows"
	// SessionsState lists the sessions of a key with their contents: table.List.
	SessionsState = reservedPrefix + "sessions"
	// PanesState has the contents of each window.
	PanesState = reservedPrefix + "panes"
	// RightPanesState has the contents of each window from the second stream, if there are
	// two.
	RightPanesState = reservedPrefix + "right-panes"
	// TriggersState has the state of the trigger for each window.
	TriggersState = reservedPrefix + "triggers"
)

// Names of the states that joins use; see operator/joining.
const (
	// LeftState and RightState have the records of the two streams, in buckets of time.
	// BucketState appends the width of the buckets to these names.
	LeftState, RightState = reservedPrefix + "left", reservedPrefix + "right"
	// PendingState has records that wait for the watermark.
	PendingState = reservedPrefix + "pending"
	// VersionsState has versions that are newer than the watermark. CurrentState has the
	// latest version that is not.
	VersionsState, CurrentState = reservedPrefix + "versions", reservedPrefix + "current"
)

// BucketState returns the name of a state with buckets of width ms. Buckets of another
// width are another state.
func BucketState(name string, width int64) string { return name + "." + strconv.FormatInt(width, 10) }

// runtimeState reports whether a name with the reserved prefix belongs to the runtime.
func runtimeState(name string) bool {
	if i := strings.LastIndexByte(name, '.'); i >= len(reservedPrefix) {
		_, err := strconv.ParseUint(name[i+1:], 10, 63)
		return err == nil && (name[:i] == LeftState || name[:i] == RightState)
	}
	return slices.Contains([]string{
		timersName, eventTimers, splitsName, requestsName, WindowsState, SessionsState, PanesState, RightPanesState, TriggersState,
		PendingState, VersionsState, CurrentState,
	}, name)
}

// SetShape describes the layout of keyed state as far as it depends on the declaration of
// the operator and not on the types of the state ("windows of 1m0s in slices"). A program
// with another shape can't start from a snapshot with this one.
func (s *Setup) SetShape(text string) { s.shape = text }

// Shape returns the text set by SetShape, or "".
func (s *Setup) Shape() string { return s.shape }

// Panes declares keyed state with one value for each key and time. It is used for windows.
func (s *Setup) Panes[V any](name string, opts ...StateOption) *table.Panes[V] {
	c, err := codecOf[V](s, opts)
	d, err := s.panes(name, err)
	if err == nil {
		d.ValueSchema = c.Schema()
	}
	if s.bind(&d, err) {
		p, err := table.NewPanes(s.o.Store, d, c)
		if err == nil {
			return p
		}
		s.fail(err)
	}
	return table.UnboundPanes[V](d)
}

// PaneList declares keyed state with a list for each key and time. It is used for windows.
func (s *Setup) PaneList[E any](name string) *table.PaneList[E] {
	c, err := codec.In[E](s.o.Types)
	all, errAll := codec.In[[]E](s.o.Types)
	d, err := s.panes(name, errors.Join(err, errAll))
	if err == nil {
		d.ValueSchema = all.Schema()
	}
	if s.bind(&d, err) {
		p, err := table.NewPaneList(s.o.Store, d, c, all)
		if err == nil {
			return p
		}
		s.fail(err)
	}
	return table.UnboundPaneList[E](d)
}

func (s *Setup) panes(name string, err error) (statebackend.Descriptor, error) {
	d := statebackend.Descriptor{Name: name, Kind: metapb.StateKind_STATE_KIND_MAP}
	times, errTimes := codec.ForKey[int64]()
	if err = errors.Join(err, errTimes); err == nil {
		d.NamespaceSchema = times.Schema()
	}
	return d, err
}

// WindowValue is a value in the state of each key and window, for functions of windows. Its
// methods use the window that is firing. The value is removed with its window.
type WindowValue[V any] struct {
	panes *table.Panes[V]
	setup *Setup
}

// WindowValue declares a state of this kind. Sessions can't have one, because they merge.
func (s *Setup) WindowValue[V any](name string) *WindowValue[V] {
	if s.merging {
		s.fail(fmt.Errorf("operator %q declares state %q for each window, but sessions can merge: it would not be clear which value to keep; use Setup.Value, or other windows", s.o.UID, name))
	}
	v := &WindowValue[V]{s.Panes[V](name), s}
	s.perWindow = append(s.perWindow, v.panes.Clear)
	return v
}

// Get returns the window's value; ok is false, and the value zero, if none was set.
func (v *WindowValue[V]) Get() (x V, ok bool) { return v.panes.Get(v.setup.windowID) }

// Set sets the window's value.
func (v *WindowValue[V]) Set(x V) { v.panes.Set(v.setup.windowID, x) }

// Clear removes the window's value.
func (v *WindowValue[V]) Clear() { v.panes.Clear(v.setup.windowID) }

// MergingWindows declares that windows of the operator can merge. It is used by
// operator/windowing, like SetWindow and ClearWindow.
func (s *Setup) MergingWindows() { s.merging = true }

// SetWindow selects the window of the WindowValues.
func (s *Setup) SetWindow(id int64) { s.windowID = id }

// ClearWindow clears all WindowValues of a window.
func (s *Setup) ClearWindow(id int64) {
	for _, clear := range s.perWindow {
		clear(id)
	}
}
