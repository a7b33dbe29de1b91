package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
)

// KeyInfo describes the keys of an operator. KeyInfoOf returns one.
type KeyInfo struct {
	Keyed  bool
	Width  int                         // bytes of an encoded key that fits into a word, 1..8; 0: keys are stored as bytes
	Schema []byte                      // codec.Schema of the key
	Len    func(b []byte) (int, error) // length of the encoded key at the beginning of b; needed if Width is 0
}

// KeyInfoOf returns the description of keys of type K.
func KeyInfoOf[K any](c codec.Key[K]) KeyInfo {
	return KeyInfo{Keyed: true, Width: c.WordWidth(), Schema: c.Schema(), Len: codec.Length(c)}
}

// Names of states that the runtime declares. Names of other states can't begin with
// reservedPrefix.
const (
	reservedPrefix = "weir."
	timersName     = "weir.timers"
	eventTimers    = "weir.event-timers"
	splitsName     = "weir.splits"
	requestsName   = "weir.requests"
)

// maxStateName is the longest name of a state, result or metric, in bytes.
const maxStateName = 100

// Setup declares the state, named results and metrics of an operator. The operator's
// factory gets one when the job is planned and again in every subtask, and must declare the
// same each time. The first mistake is kept for Err; the handle returned for it does
// nothing.
//
// When the job is planned there is no state: using a keyed handle then panics.
type Setup struct {
	o        SetupOptions
	planning bool

	declared   []*metapb.State
	lists      []operatorState
	results    []namedResult
	counters   []*Counter
	gauges     []*Gauge
	histograms []*Histogram
	sides      []Side
	shape      string // see SetShape
	// set while a broadcast record is being processed
	broadcasting bool
	timers       table.Timers // of processing time
	events       table.Timers // of event time
	timersEnd    bool         // see TimersEnd
	ignoreTimers bool         // see IgnoreTimers
	timeless     bool         // see Timeless
	owned        *Owned
	cursor       interface{ describe() string } // of a keyed operator, once it is linked
	untilCheck   *int                           // KeyCursor.left of cursor
	watchKeys    func(hash uint64) bool
	err          error

	queryReaders map[string]func(*Answer) // by the name of a queryable state; see query.go

	// For windows; see panes.go.
	perWindow []func(id int64)
	windowID  int64
	merging   bool
}

// SetupOptions connect the declarations of an operator with its subtask.
type SetupOptions struct {
	UID     string
	Key     KeyInfo
	Types   *codec.Types // types registered by the program, or nil
	Runtime *Runtime
	Store   *table.Store // of a keyed operator, else nil
	// Declared are the declarations of the operator when the job was planned.
	Declared []*metapb.State
	// StateID returns the id of a state of this operator, 0 if it has none.
	StateID func(name string) statebackend.StateID
	// States and Results are the restored state of the subtask.
	States  []*metapb.OperatorState
	Results []*metapb.Result
	// Owned are the task-owned files of all subtasks in the snapshot. OwnedStore stores new
	// ones; it is nil if the subtask can't store any.
	Owned      []*metapb.OwnedFile
	OwnedStore OwnedStore
}

// operatorState is an operator state as Setup.Snapshot uses it.
type operatorState interface {
	snapshot() *metapb.OperatorState
}

// PlanSetup returns a Setup that only records declarations, for planning a job.
func PlanSetup(uid string, k KeyInfo) *Setup { return PlanSetupIn(uid, k, nil) }

// PlanSetupIn is PlanSetup for a program that has registered types.
func PlanSetupIn(uid string, k KeyInfo, types *codec.Types) *Setup {
	rt := &Runtime{
		Context: context.Background(), Log: slog.New(slog.DiscardHandler), Now: time.Now, Parallelism: 1,
	}
	return &Setup{o: SetupOptions{UID: uid, Key: k, Types: types, Runtime: rt}, planning: true}
}

// NewSetup returns the Setup of an operator in a subtask.
func NewSetup(o SetupOptions) *Setup { return &Setup{o: o} }

// Declared returns the states and results declared so far, sorted by name.
func (s *Setup) Declared() []*metapb.State {
	all := slices.Clone(s.declared)
	slices.SortFunc(all, func(a, b *metapb.State) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Err returns the first mistake in the declarations.
func (s *Setup) Err() error { return s.err }

// UID returns the uid of the operator.
func (s *Setup) UID() string { return s.o.UID }

// Runtime returns the data that the operator shares with the loop of its subtask.
func (s *Setup) Runtime() *Runtime { return s.o.Runtime }

// Types returns the types that the program has registered, or nil. Connectors that encode
// records themselves need them.
func (s *Setup) Types() *codec.Types { return s.o.Types }

// Log returns the log of the job. Its lines contain job, uid and subtask.
func (s *Setup) Log() *slog.Logger { return s.o.Runtime.Log }

// Subtask returns the number of this instance of the operator, 0 … Parallelism−1.
func (s *Setup) Subtask() int { return s.o.Runtime.Subtask }

// Parallelism returns the number of subtasks. It is 1 when the job is planned.
func (s *Setup) Parallelism() int { return s.o.Runtime.Parallelism }

// Restored reports whether the subtask starts from a snapshot.
func (s *Setup) Restored() bool { return s.o.Runtime.Restored }

// Value declares keyed state with one value for each key.
func (s *Setup) Value[V any](name string, opts ...StateOption) *table.Value[V] {
	return declareValue[V](s, name, metapb.StateKind_STATE_KIND_VALUE, opts)
}

// declareValue declares a state of the given kind with one V for each key.
func declareValue[V any](s *Setup, name string, kind metapb.StateKind, opts []StateOption) *table.Value[V] {
	c, err := codecOf[V](s, opts)
	d := statebackend.Descriptor{Name: name, Kind: kind}
	if err == nil {
		d.ValueSchema = c.Schema()
	}
	if s.bind(&d, err, opts...) {
		v, err := table.NewValue(s.o.Store, d, c)
		if err == nil {
			s.serveQueries(name, func(a *Answer) {
				if x, ok := v.Get(); ok {
					a.add(nil, c.Append(nil, x))
				}
			})
			return v
		}
		s.fail(err)
	}
	return table.UnboundValue[V](d)
}

// List declares keyed state with a list for each key.
func (s *Setup) List[E any](name string, opts ...StateOption) *table.List[E] {
	c, err := codec.In[E](s.o.Types)
	if err == nil && expires(opts) {
		c = codec.Dated(c, func() int64 { return s.o.Store.Time() })
	}
	d := statebackend.Descriptor{Name: name, Kind: metapb.StateKind_STATE_KIND_LIST}
	if err == nil {
		d.ValueSchema = c.Schema()
	}
	if s.bind(&d, err, opts...) {
		l, err := table.NewList(s.o.Store, d, c)
		if err == nil {
			if t := s.listTracer(); t != nil {
				table.Watch(l, t.ReadList)
			}
			s.serveQueries(name, func(a *Answer) {
				if l.Len() > a.left { // an element takes more than a byte of the response
					a.left = -1
					return
				}
				for e := range l.All() {
					if !a.add(nil, c.Append(nil, e)) {
						return
					}
				}
			})
			return l
		}
		s.fail(err)
	}
	return table.UnboundList[E](d)
}

// Map declares keyed state with a map for each key.
func (s *Setup) Map[K comparable, V any](name string, opts ...StateOption) *table.Map[K, V] {
	d := statebackend.Descriptor{Name: name, Kind: metapb.StateKind_STATE_KIND_MAP}
	kc, kerr := codec.ForKey[K]()
	vc, verr := codecOf[V](s, opts)
	err := errors.Join(kerr, verr)
	if err == nil {
		d.NamespaceSchema, d.ValueSchema = kc.Schema(), vc.Schema()
	}
	if s.bind(&d, err, opts...) {
		m, err := table.NewMap(s.o.Store, d, kc, vc)
		if err == nil {
			s.serveQueries(name, func(a *Answer) {
				if m.Count() > maxQueryEntries {
					a.left = -1
					return
				}
				for k, v := range m.All() {
					if !a.add(kc.Append(nil, k), vc.Append(nil, v)) {
						return
					}
				}
			})
			return m
		}
		s.fail(err)
	}
	return table.UnboundMap[K, V](d)
}

// Timers declares the processing-time timers of an operator with a timer callback. It is
// used by the runtime; users set timers with their Ctx.
func (s *Setup) Timers() table.Timers { return s.declareTimers(&s.timers, timersName) }

// EventTimers is Timers for event time.
func (s *Setup) EventTimers() table.Timers { return s.declareTimers(&s.events, eventTimers) }

// TimersEnd declares that the timers of the operator don't set new ones for ever, so all of
// them may fire at the end of the input. It is used by operators of the runtime that emit
// their state by timers.
func (s *Setup) TimersEnd() { s.timersEnd = true }

// IgnoreTimers makes the methods of Ctx that set and delete timers do nothing, or work again.
// Windows and joins call it around a user's function, because the timers of the key are theirs.
func (s *Setup) IgnoreTimers(ignore bool) { s.ignoreTimers = ignore }

// WatchKeys makes the operator's KeyCursor call f with the hash of each record's key, until it is
// called with nil. If f returns false, the record is not processed. It is used by the runtime.
func (s *Setup) WatchKeys(f func(hash uint64) bool) {
	if s.watchKeys = f; f != nil && s.untilCheck != nil {
		*s.untilCheck = 0
	}
}

// Timeless declares that the operator's input has no event time. Setting an event-time
// timer is then an error, because it would not fire before the end of the input. Call it
// before NewKeyCursor.
func (s *Setup) Timeless() { s.timeless = true }

func (s *Setup) declareTimers(at *table.Timers, name string) table.Timers {
	if *at != nil {
		return *at
	}
	d := statebackend.Descriptor{Name: name, Kind: metapb.StateKind_STATE_KIND_TIMER}
	*at = table.UnboundTimers(d)
	if s.bind(&d, nil) {
		t, err := table.NewTimers(s.o.Store, d)
		if err != nil {
			s.fail(err)
			return *at
		}
		*at = t
	}
	return *at
}

// bind declares a keyed state. It reports whether there is a store for it, and then
// completes d.
func (s *Setup) bind(d *statebackend.Descriptor, codecErr error, opts ...StateOption) bool {
	if codecErr != nil {
		s.fail(fmt.Errorf("operator %q can't keep state %q: %w", s.o.UID, d.Name, codecErr))
		return false
	}
	if !s.o.Key.Keyed {
		s.fail(fmt.Errorf("operator %q declares state %q for each key, but its input has no key; use KeyBy before it, or a SplitList", s.o.UID, d.Name))
		return false
	}
	st := &metapb.State{Name: d.Name, Kind: d.Kind, ValueSchema: d.ValueSchema, NamespaceSchema: d.NamespaceSchema}
	for _, o := range opts {
		if err := o.apply(st); err != nil {
			s.fail(fmt.Errorf("operator %q, state %q: %w", s.o.UID, d.Name, err))
			return false
		}
	}
	d.TTL = ttlOf(st)
	ok := s.declare(st)
	if !ok || s.planning {
		return false
	}
	if d.ID = s.o.StateID(d.Name); d.ID == 0 || s.o.Store == nil {
		s.fail(fmt.Errorf("operator %q: no id was allocated for state %q: it was not declared when the job was planned", s.o.UID, d.Name))
		return false
	}
	return true
}

// declare checks the name of a state and records its declaration. It reports whether there
// was no mistake.
func (s *Setup) declare(st *metapb.State) bool {
	reserved := runtimeState(st.Name)
	switch {
	case st.Name == "" || len(st.Name) > maxStateName:
		s.fail(fmt.Errorf("operator %q: the name of a state must have 1 to %d bytes, %q has %d", s.o.UID, maxStateName, st.Name, len(st.Name)))
		return false
	case strings.HasPrefix(st.Name, reservedPrefix) && !reserved:
		s.fail(fmt.Errorf("operator %q: state %q: names that begin with %q are reserved for the runtime", s.o.UID, st.Name, reservedPrefix))
		return false
	}
	for _, d := range s.declared {
		if d.Name == st.Name {
			s.fail(fmt.Errorf("operator %q declares %q twice", s.o.UID, st.Name))
			return false
		}
	}
	s.declared = append(s.declared, st)
	if s.planning {
		return true
	}
	if !slices.ContainsFunc(s.o.Declared, func(p *metapb.State) bool { return p.Name == st.Name && p.Kind == st.Kind }) {
		s.fail(fmt.Errorf("operator %q declares %q now, but did not when the job was planned: its factory must declare the same each time", s.o.UID, st.Name))
		return false
	}
	return true
}

// MayDeclare reports whether the job is being planned, or its plan has the state. A connector that is
// made only at run time can then do without optional state.
func (s *Setup) MayDeclare(name string) bool {
	return s.planning || slices.ContainsFunc(s.o.Declared, func(p *metapb.State) bool { return p.Name == name })
}

// given notes the mistake of a state without a function that it needs.
func (s *Setup) given(name string, ok bool) {
	if !ok {
		s.fail(fmt.Errorf("operator %q, state %q: a function that it needs is nil", s.o.UID, name))
	}
}

func (s *Setup) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// Snapshot adds the operator states and named results to into. It is used by the runtime.
func (s *Setup) Snapshot(into *metapb.SubtaskSnapshot) {
	for _, l := range s.lists {
		into.OperatorStates = append(into.OperatorStates, l.snapshot())
	}
	for _, r := range s.results {
		into.Results = append(into.Results, r.result())
	}
	if s.owned != nil {
		into.Owned = s.owned.list()
	}
}

// CurrentKey returns the key of the current record as text, "" if the operator is not
// keyed. It is used for reports of failures.
func (s *Setup) CurrentKey() string {
	if s.cursor == nil {
		return ""
	}
	return s.cursor.describe()
}
