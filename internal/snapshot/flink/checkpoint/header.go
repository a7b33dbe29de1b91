package checkpoint

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
)

// header describes the states in one handle.
type header struct {
	release    int // for javaio.Reader.Release
	compressed bool
	key        *serializer.Type
	states     []*localState // by their numbers
	// hidden is set if the header can't be read to its end. Serializer snapshots have no length
	// prefix, so nothing after an unknown one can be read.
	hidden error
}

// localState is a state as one subtask describes it.
type localState struct {
	State
	shared *State // in Operator.States
}

type stateName struct {
	name  string
	keyed bool
}

// Backends in the description of a state.
const (
	backendKeyed = iota
	backendList
	backendBroadcast
	backendTimers
	backendAsync
)

var keyedKinds = map[string]Kind{"VALUE": Value, "LIST": List, "MAP": Map, "REDUCING": Reducing, "AGGREGATING": Aggregating}

// refuse makes o Unreadable, and returns err.
func (o *Operator) refuse(err error) error {
	o.Unreadable = cmp.Or(o.Unreadable, err)
	return err
}

// readHeaders finds the states of o. An unsupported feature sets o.Unreadable instead of causing an
// error.
func (o *Operator) readHeaders(ctx context.Context) error {
	o.byName = map[stateName]*State{}
	// read passes a file to f. If f can't read it, *blocked is set to the reason.
	read := func(h *handle, blocked *error, f func(*sequence) error) error {
		err := o.fail(o.files.with(ctx, h, f), h, nil)
		if isUnsupported(err) {
			*blocked = cmp.Or(*blocked, o.refuse(err))
			return nil
		}
		return err
	}
	for _, s := range o.subtasks {
		var errs [3]error
		if h := s.lists; h != nil {
			errs[0] = cmp.Or(read(h.stream, &o.listsErr, h.readHeader), o.add(&h.header, h.stream))
			for i := 0; errs[0] == nil && i < len(h.states); i++ {
				if shared := h.states[i].shared; shared.Kind != Broadcast {
					shared.elements += len(h.lists[i].offsets)
				}
			}
		}
		if h := s.keyed; h != nil {
			errs[1] = cmp.Or(read(h.stream, &o.keyedErr, h.readHeader), o.add(&h.header, h.stream))
			for _, f := range h.filePerFolder() {
				errs[1] = cmp.Or(errs[1], read(f, &o.keyedErr, func(*sequence) error { return nil }))
			}
			o.Layout = cmp.Or(o.Layout, h.layout)
		}
		if h := s.timers; h != nil {
			errs[2] = cmp.Or(read(h.stream, &o.keyedErr, h.readTimersHeader), o.add(&h.header, h.stream))
		}
		if err := cmp.Or(errs[:]...); err != nil {
			return err
		}
	}
	slices.SortFunc(o.States, func(a, b *State) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind)) })
	return nil
}

// add adds the states of a subtask's header to those of o.
func (o *Operator) add(h *header, file *handle) error {
	o.Key = cmp.Or(o.Key, h.key)
	o.refuse(o.fail(h.hidden, file, nil))
	seen := map[string]bool{}
	for _, l := range h.states {
		name := stateName{l.Name, l.Kind.Keyed()}
		if l.shared = o.byName[name]; l.shared == nil {
			l.shared = new(l.State)
			l.shared.versions = map[string]bool{}
			o.byName[name] = l.shared
			o.States = append(o.States, l.shared)
		}
		if seen[l.Name] {
			return o.fail(damaged("the header describes it twice"), file, l.shared)
		}
		seen[l.Name], l.shared.versions[l.typeText()] = true, true
		l.shared.Hidden = cmp.Or(l.shared.Hidden, l.Hidden)
		if l.Kind != l.shared.Kind && l.shared.Hidden == nil {
			return o.fail(damaged("its kind is %s in one subtask and %s in another", l.shared.Kind, l.Kind), file, l.shared)
		}
	}
	return nil
}

// readState reads the description of a state. After an error it has no types.
func readState(r *javaio.Reader) *localState {
	s := State{Name: r.UTF()}
	backend, options, types := r.Int32(), map[string]string{}, map[string]*serializer.Type{}
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		name := r.UTF()
		options[name] = r.UTF()
	}
	switch backend {
	case backendKeyed:
		if s.Kind = keyedKinds[options["KEYED_STATE_TYPE"]]; s.Kind == 0 {
			r.Unsupported("keyed state of the kind %q", options["KEYED_STATE_TYPE"])
		}
	case backendList:
		if s.Kind = SplitList; options["OPERATOR_STATE_DISTRIBUTION_MODE"] == "UNION" {
			s.Kind = UnionList
		}
	case backendBroadcast:
		s.Kind = Broadcast
	case backendTimers:
		s.Kind = Timers
	case backendAsync:
		r.Unsupported("state of the asynchronous backend ForSt")
	default:
		r.Damaged("a state of the unknown kind %d", backend)
	}
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		role := r.UTF()
		types[role] = serializer.Read(r)
	}
	if r.Err() == nil && !s.setTypes(types["NAMESPACE_SERIALIZER"], types["KEY_SERIALIZER"], types["VALUE_SERIALIZER"]) {
		r.Damaged("the serializers are not those of %s state", s.Kind)
	}
	if r.Err() != nil {
		s = State{Name: s.Name, Kind: s.Kind, Hidden: r.Err()}
	}
	return &localState{State: s}
}

// setTypes reports whether the serializers fit the kind of s.
func (s *State) setTypes(namespace, key, value *serializer.Type) bool {
	if value == nil {
		return false
	}
	s.Namespace, s.Value = namespace, value
	switch s.Kind {
	case List:
		s.Value = value.Elem
		return namespace != nil && value.Kind == serializer.List
	case Map:
		s.MapKey, s.Value = value.Key, value.Elem
		return namespace != nil && value.Kind == serializer.Map
	case Timers:
		s.Namespace, s.Value = value.Elem, nil
		return value.Kind == serializer.Timer
	case Broadcast:
		s.MapKey = key
		return key != nil
	}
	return namespace != nil || !s.Kind.Keyed()
}

// readStates reads a count and that many descriptions. It returns the number of descriptions that
// an error has left unread.
func (h *header) readStates(r *javaio.Reader, keyed bool) (unread int) {
	for unread = int(r.Uint16()); unread > 0 && r.Err() == nil; unread-- {
		l := readState(r)
		if l.Hidden == nil && l.Kind.Keyed() != keyed {
			r.Damaged("%s state does not belong in this file", l.Kind)
		}
		if r.Err() != nil {
			h.hidden = fmt.Errorf("state %q: %w", l.Name, r.Err())
		}
		h.states = append(h.states, l)
	}
	return unread
}

// readHeader reads the header of keyed state, and finds its layout.
func (h *keyedHandle) readHeader(s *sequence) error {
	// Key groups follow the header and each other without a gap. An empty one may have the offset 0.
	begin := s.size
	for _, at := range slices.Backward(h.offsets) {
		if at < 0 || at >= begin {
			return damaged("_metadata has a key group at byte %d, which is not before byte %d", at, begin)
		} else if at != 0 {
			begin = at
		}
	}
	r := javaio.FromStream(s.part(0, begin, false)) // the limit marks the end of a trailing unknown serializer
	r.Release = h.release
	if version := r.Int32(); version != 6 {
		r.Unsupported("version %d of keyed state", version)
	}
	h.compressed = r.Bool()
	key := serializer.Read(r)
	if r.Err() != nil {
		return fmt.Errorf("the keys: %w", r.Err())
	}
	h.key = key
	for range h.readStates(r, true) {
		h.states = append(h.states, &localState{State: State{Name: fmt.Sprintf("#%d", len(h.states)), Hidden: h.hidden}})
	}
	if r.Err() != nil && !isUnsupported(r.Err()) {
		return cmp.Or(h.hidden, r.Err())
	}
	if h.hidden == nil && r.Offset() != begin {
		return damaged("the header ends at byte %d instead of %d", r.Offset(), begin)
	}
	if h.layout == "" {
		h.layout = h.findLayout(s)
	}
	if h.layout != Canonical {
		return h.hidden // only canonical entries can be delimited without their serializers
	}
	return nil
}

// headerLimit returns the offset at which the data begins. It marks the end of a trailing unknown
// serializer.
func (h *listsHandle) headerLimit(s *sequence) int64 {
	begin := s.size
	for _, l := range h.lists {
		if len(l.offsets) > 0 && l.offsets[0] >= 0 { // checkOffsets refuses the others
			begin = min(begin, l.offsets[0])
		}
	}
	before := max(0, begin-int64(len(snappyIdentifier)))
	if string(javaio.FromStream(s.part(before, begin, false)).Peek(len(snappyIdentifier))) == snappyIdentifier {
		return before
	}
	return begin
}

// readHeader reads the header of operator state. If it can't be read to its end, _metadata still
// has the names of the states and the bounds of their elements.
func (h *listsHandle) readHeader(s *sequence) error {
	r := javaio.FromStream(s.part(0, h.headerLimit(s), false))
	r.Release = h.release
	version := r.Int32()
	if version != 5 && version != 6 {
		r.Unsupported("version %d of operator state", version)
	}
	if h.compressed = version == 6 && r.Bool(); r.Err() != nil {
		return r.Err()
	}
	if len(h.lists) > 2*math.MaxUint16 {
		return damaged("_metadata has %d states, more than a header can describe", len(h.lists))
	}
	h.readStates(r, false) // the lists
	h.readStates(r, false) // the broadcast states
	if r.Err() != nil && !isUnsupported(r.Err()) {
		return cmp.Or(h.hidden, r.Err())
	}
	described := map[string]*localState{}
	for _, l := range h.states {
		described[l.Name] = l
	}
	if h.hidden == nil && len(h.states) != len(h.lists) {
		return damaged("the header has %d states, and _metadata %d", len(h.states), len(h.lists))
	}
	var states []*localState
	for _, list := range h.lists {
		l := described[list.name]
		if h.hidden != nil && (l == nil || l.Hidden != nil) {
			l = &localState{State: State{Name: list.name, Kind: list.kind, Hidden: h.hidden}}
		}
		if l == nil || l.Kind != list.kind || l.Kind == Broadcast && len(list.offsets) != 1 {
			return damaged("the header and _metadata disagree about state %q", list.name)
		}
		states = append(states, l)
	}
	h.states = states // in the order of h.lists
	return h.checkOffsets(s, r.Offset())
}
