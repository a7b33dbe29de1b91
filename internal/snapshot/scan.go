package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// Query selects entries of an operator's keyed states.
type Query struct {
	States []*State
	// Keys, if there are any, are the encoded keys to select. Only the blocks with their key groups
	// are read.
	Keys [][]byte
	// MapKey, if it is set, selects one entry in the map of each of Keys.
	MapKey []byte
	// Live leaves out empty lists, and the entries that had expired when the snapshot was taken.
	Live bool
	// Declared leaves out the entries of a state in the subtasks that list no schema for it. The scan
	// then also fails if the order of a state's schemas is damaged.
	Declared bool
	// MaxValue, if it is not 0, is the size in bytes above which a payload is replaced by its SHA-256,
	// so that it need not fit in memory.
	MaxValue int64
}

// state returns the state of a run's key, or nil if q does not select the key.
func (q *Query) state(key []byte) *State {
	id := statebackend.StateOf(key)
	i := slices.IndexFunc(q.States, func(st *State) bool { return st.ID == id })
	switch {
	case i < 0:
		return nil
	case len(q.Keys) == 0:
		return q.States[i]
	}
	st := q.States[i]
	// If the kind of the state is unknown, the key may be that of a timer or not.
	if timer := st.Kind == metapb.StateKind_STATE_KIND_TIMER; q.hasKey(key, timer) || st.Kind == 0 && q.hasKey(key, true) {
		return st
	}
	return nil
}

// hasKey reports whether a run's key belongs to one of q.Keys. Key encodings are self-delimiting, so
// no key is a prefix of another.
func (q *Query) hasKey(key []byte, timer bool) bool {
	k, err := statebackend.ParseKey(key, timer)
	return err == nil && slices.ContainsFunc(q.Keys, func(want []byte) bool {
		rest, ok := bytes.CutPrefix(k.User, want)
		return ok && bytes.HasPrefix(rest, q.MapKey)
	})
}

// ranges returns the key groups of a subtask that q needs, in order.
func (q *Query) ranges(sub *metapb.SubtaskSnapshot) (all []stream.KeyGroupRange) {
	if len(q.States) == 0 || len(sub.Runs) == 0 {
		return nil
	} else if len(q.Keys) == 0 {
		return append(all, GroupsOf(sub))
	}
	for _, key := range q.Keys {
		if g := GroupOf(key); GroupsOf(sub).Contains(g) {
			all = append(all, stream.KeyGroupRange{First: g, Last: g})
		}
	}
	slices.SortFunc(all, func(a, b stream.KeyGroupRange) int { return cmp.Compare(a.First, b.First) })
	return slices.Compact(all)
}

// GroupOf returns the key group of an encoded user's key.
func GroupOf(key []byte) stream.KeyGroup { return stream.GroupOf(codec.HashBytes(key)) }

// GroupsOf returns the key groups of a subtask.
func GroupsOf(sub *metapb.SubtaskSnapshot) stream.KeyGroupRange {
	return stream.KeyGroupRange{First: stream.KeyGroup(sub.FirstGroup), Last: stream.KeyGroup(sub.LastGroup)}
}

// Entry is an entry of a keyed state.
type Entry struct {
	State    *State
	Subtask  int                // index in Operator.Subtasks
	Versions map[uint64]Version // of the state in that subtask, by ordinal

	RunKey  []byte // the encoding of Key
	Key     statebackend.Key
	Head    statebackend.Envelope
	Payload []byte // the value after its envelope
	Size    int64  // bytes of the payload
	Digest  bool   // Size exceeds Query.MaxValue, so Payload is its digest, and Pieces is empty
	// Pieces has the elements of a list. Any other value is one piece with one element.
	Pieces []statebackend.ListPiece
	Count  int64 // elements in all pieces
}

// Version returns the version with that ordinal. If the subtask does not list it, it has no schemas.
func (e *Entry) Version(ordinal uint64) Version { return e.Versions[ordinal] }

// Scanner reads the entries that a query selects, ordered by key group, state id and key.
type Scanner struct {
	// Entry is the entry at which Next has stopped. Its slices are valid until the next call. After an
	// error, Entry.Subtask is the subtask that has failed.
	Entry Entry

	ctx       context.Context
	op        *Operator
	q         Query
	next, end int                    // the subtasks that have not been begun
	ranges    []stream.KeyGroupRange // of the current subtask, not yet opened
	versions  map[*State]map[uint64]Version
	merged    *run.Merged // nil between ranges
	steps     int
	err       error
}

// Scan returns a scanner for the entries that q selects. Call Close in the end.
func (o *Operator) Scan(ctx context.Context, q Query) *Scanner {
	return &Scanner{ctx: ctx, op: o, q: q, end: len(o.Subtasks)}
}

// ScanSubtask is Scan for Subtasks[i] alone.
func (o *Operator) ScanSubtask(ctx context.Context, i int, q Query) *Scanner {
	return &Scanner{ctx: ctx, op: o, q: q, next: i, end: i + 1}
}

// Next advances to the next entry. It returns false at the end and after an error.
func (s *Scanner) Next() bool {
	for s.err == nil && (s.merged != nil || len(s.ranges) > 0 || s.next < s.end) {
		switch s.steps++; {
		case s.steps%1024 == 1 && s.ctx.Err() != nil:
			s.err = context.Cause(s.ctx)
		case s.merged != nil:
			if s.read() {
				return true
			}
		case len(s.ranges) > 0:
			s.err = s.openRange()
		default:
			s.err = s.beginSubtask()
		}
	}
	return false
}

func (s *Scanner) beginSubtask() error {
	sub := s.op.Subtasks[s.next]
	s.Entry.Subtask, s.next = s.next, s.next+1
	if s.ranges = s.q.ranges(sub); len(s.ranges) == 0 {
		return nil
	}
	s.versions = map[*State]map[uint64]Version{}
	for _, st := range s.q.States {
		var err error
		if s.versions[st], err = st.versions(sub); err != nil && s.q.Declared {
			return err
		}
	}
	return nil
}

func (s *Scanner) openRange() (err error) {
	if s.merged, err = s.op.Snapshot.merge(s.ctx, s.op.Subtasks[s.Entry.Subtask], s.ranges[0]); err != nil {
		return err
	}
	s.ranges = s.ranges[1:]
	// Long values come in chunks if they are skipped or only hashed.
	s.merged.Chunked = func(key []byte, size int64) bool {
		return s.q.MaxValue > 0 && size > 2*s.q.MaxValue || len(key) < statebackend.PrefixLen || s.q.state(key) == nil
	}
	return nil
}

// read reads one entry of the open range, and reports whether the query selects it.
func (s *Scanner) read() bool {
	raw, ok := s.merged.Next()
	if !ok {
		s.err, s.merged = errors.Join(s.merged.Err(), s.merged.Close()), nil
		return false
	}
	if _, s.err = statebackend.ParseKey(raw.Key, false); s.err != nil {
		return false
	}
	st, e := s.q.state(raw.Key), &s.Entry
	if st == nil {
		return false
	}
	if e.State, e.Versions = st, s.versions[st]; s.q.Declared && len(e.Versions) == 0 {
		return false
	}
	if err := e.parse(raw); err != nil {
		s.err = fmt.Errorf("state %q, key %.64x: %w", st.Name, userdata.Of(raw.Key), err)
	} else if s.q.MaxValue > 0 && e.Size > s.q.MaxValue {
		s.err = s.digest(raw)
	}
	return s.err == nil && (!s.q.Live || e.live())
}

// live reports whether Query.Live selects e.
func (e *Entry) live() bool {
	return e.Count > 0 && (!e.Head.HasTime || e.Head.Time > e.State.Expired)
}

// parse takes an entry of e.State apart. raw may be only the first chunk of a long value; then only
// the pieces in that chunk are counted.
func (e *Entry) parse(raw run.Entry) (err error) {
	if e.Head, e.Payload, err = statebackend.DecodeEnvelope(raw.Value); err != nil {
		return err
	}
	kind := cmp.Or(e.State.Kind, metapb.StateKind(e.Head.Kind))
	if e.Key, err = statebackend.ParseKey(raw.Key, kind == metapb.StateKind_STATE_KIND_TIMER); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	e.RunKey, e.Size, e.Digest = raw.Key, int64(len(e.Payload))+raw.Rest, false
	if kind != metapb.StateKind_STATE_KIND_LIST {
		e.Pieces, e.Count = append(e.Pieces[:0], statebackend.ListPiece{Schema: e.Head.Schema, Count: 1, Elements: e.Payload}), 1
		if e.Head.Pieces {
			return fmt.Errorf("value of kind %d is in pieces: %w", e.Head.Kind, ErrDamaged)
		}
		return nil
	}
	e.Pieces, err = statebackend.SplitList(e.Pieces[:0], e.Head, e.Payload)
	e.Count = 0
	for _, p := range e.Pieces {
		e.Count += int64(p.Count)
	}
	if raw.Rest > 0 {
		e.Count, err = max(e.Count, 1), nil
	}
	return err
}

// digest reads the remaining chunks of the current entry, and replaces its payload by their digest.
func (s *Scanner) digest(raw run.Entry) error {
	e, hash := &s.Entry, sha256.New()
	hash.Write(e.Payload)
	e.Digest, e.Pieces = true, e.Pieces[:0]
	for e.cloneKey(); raw.Rest > 0; hash.Write(raw.Value) {
		if raw, _ = s.merged.Next(); s.ctx.Err() != nil {
			return context.Cause(s.ctx)
		}
	}
	e.Payload = hash.Sum(nil)
	return s.merged.Err()
}

func (e *Entry) cloneKey() {
	e.RunKey = bytes.Clone(e.RunKey)
	e.Key.User = e.RunKey[len(e.RunKey)-len(e.Key.User):]
}

// Clone returns a copy of e that stays valid.
func (e *Entry) Clone() *Entry {
	c := *e
	c.cloneKey()
	c.Payload, c.Pieces = bytes.Clone(e.Payload), slices.Clone(e.Pieces)
	for i, p := range c.Pieces {
		c.Pieces[i].Elements = bytes.Clone(p.Elements)
	}
	return &c
}

// NewEntry returns the entry of a state for a key, which mapKey may follow, and a value with its
// envelope. The value must have the schema c.
func (st *State) NewEntry(key, mapKey, value []byte, c *metapb.Schema) (*Entry, error) {
	e := &Entry{State: st, Versions: map[uint64]Version{uint64(c.Ordinal): {Stored: c.Schema, Shown: c.Schema}}}
	k := statebackend.Key{Group: GroupOf(key), State: st.ID, User: slices.Concat(key, mapKey)}
	return e, e.parse(run.Entry{Key: statebackend.AppendKey(nil, k), Value: value})
}

// Err returns the error that has stopped the scan, if any.
func (s *Scanner) Err() error { return s.err }

// Close closes the files, and returns the error that has stopped the scan, if any.
func (s *Scanner) Close() error {
	if s.merged != nil {
		s.err, s.merged = errors.Join(s.err, s.merged.Close()), nil
	}
	return s.err
}

// Each calls f for the remaining entries, and closes the scanner. It returns the first error.
func (s *Scanner) Each(f func(*Entry) error) error {
	for s.Next() {
		if err := f(&s.Entry); err != nil {
			_ = s.Close() // the files were only read
			return err
		}
	}
	return s.Close()
}

// MarkDamage adds ErrDamaged to an error of a scan if it means that data is missing or has changed.
func MarkDamage(err error) error {
	if !errors.Is(err, ErrDamaged) && (errors.Is(err, statebackend.ErrCorrupt) || errors.Is(err, objstore.ErrNotFound)) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// merge merges the runs of a subtask within groups. The result has each key that has a value, once.
func (s *Snapshot) merge(ctx context.Context, sub *metapb.SubtaskSnapshot, groups stream.KeyGroupRange) (*run.Merged, error) {
	list, err := listOf(sub)
	if err != nil {
		return nil, err
	}
	sources := make([]run.Source, len(list))
	for i, r := range list {
		sources[i] = run.NewIter(ctx, r, s.Opener(sub.Runs[i].BasePath), groups)
	}
	return run.Merge(sources, true), nil
}

func listOf(sub *metapb.SubtaskSnapshot) (run.List, error) {
	list, err := run.FromProto(sub.Runs)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return list, nil
}
