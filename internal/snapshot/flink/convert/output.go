package convert

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/extsort"
	"github.com/weirstream/weir/internal/snapshot/flink/checkpoint"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/internal/snapshot/statecheck"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

// originMemory is the memory budget of writer.origins in bytes. Only one operator uses it at a
// time.
const originMemory = 24 << 20

// hashLen is the length of the hash that prefixes each key in writer.origins. The sorter is fastest
// if keys differ in their first bytes.
const hashLen = 4

// writer implements output for one operator of the program.
type writer struct {
	im          *importer
	from        *checkpoint.Operator
	to          *metapb.Operator
	parallelism int
	out         *savepoint.OperatorWriter // nil if nothing is written
	keys        *dynamic.Encoder          // nil until the first keyed entry
	keyHook     *hook                     // nil without a ConvertKeys
	keyProblems dynamic.Problems
	states      map[string]*encoders

	// origins is used to detect distinct Flink keys that convert to the same key. It has one record
	// for each keyed entry. The record's key consists of a hash of the converted key, that key, the
	// index of the state (4 bytes) and the map key. Its value is the length of the converted key as
	// a uvarint, followed by the key as Flink serialized it. Keys are prefix-free, so sorting makes
	// the records of a key adjacent.
	origins extsort.Sorter

	key, mapKey, value, record []byte // scratch
	badKey                     bool   // key or mapKey could not be encoded
}

// encoders has the encoders of a state.
type encoders struct {
	*metapb.State
	index           uint32           // in the operator's states
	mapKeys, values *dynamic.Encoder // nil if the state has none
	written         bool

	keyProblems, problems dynamic.Problems // of the map's keys, and of the values
}

// writer returns the writer of an operator, and adds the operator to the savepoint.
func (c *conversion) writer(to *metapb.Operator) *writer {
	im := c.im
	for _, w := range slices.Backward(im.outputs) {
		if w.to == to {
			return w
		}
	}
	w := &writer{
		im: im, from: c.from, to: to, states: map[string]*encoders{}, origins: extsort.Sorter{Memory: originMemory},
		parallelism: cmp.Or(int(to.Parallelism), c.from.Parallelism, 1), keyHook: c.keyHooks[""],
	}
	if im.w != nil {
		w.out = im.w.Planned(to, w.parallelism)
	}
	im.outputs = append(im.outputs, w)
	return w
}

// encoder returns an encoder for s, or nil if s is empty.
func (w *writer) encoder(s codec.Schema) (*dynamic.Encoder, error) {
	if len(s) == 0 {
		return nil, nil
	}
	e, err := dynamic.NewEncoder(s)
	if err == nil {
		e.AllowDrop, e.ZeroInKeys, e.Now = w.im.AllowNonRestored, true, w.im.now
	}
	return e, err
}

// state returns the encoders of the state with that name.
func (w *writer) state(name string) (*encoders, error) {
	if s := w.states[name]; s != nil {
		return s, nil
	}
	declared := declaredState(w.to, name)
	if declared == nil {
		return nil, fmt.Errorf("operator %q of the program declares no state %q", w.to.Uid, name)
	}
	mapKeys, keysErr := w.encoder(declared.NamespaceSchema)
	values, err := w.encoder(declared.ValueSchema)
	if err := cmp.Or(keysErr, err); err != nil {
		return nil, err
	}
	w.states[name] = &encoders{State: declared, index: uint32(slices.Index(w.to.States, declared)), mapKeys: mapKeys, values: values}
	return w.states[name], nil
}

// begin returns the encoders of a keyed state, and encodes the key of e.
func (w *writer) begin(state string, e *checkpoint.Entry) (s *encoders, err error) {
	if w.keys == nil {
		if w.keys, err = w.encoder(w.to.KeySchema); w.keys == nil {
			return nil, cmp.Or(err, errors.New("the operator has no key in the program"))
		}
	}
	w.key, err = w.keys.Append(w.key[:0], w.keyHook.convertKey(e.Key, e.RawKey))
	w.im.table.collect(&w.keyProblems, "the key", e.Key, err)
	w.badKey = err != nil
	w.mapKey, w.value = w.mapKey[:0], w.value[:0]
	return w.state(state)
}

func (w *writer) put(state string, e *checkpoint.Entry, mapKey, value any) error {
	s, err := w.begin(state, e)
	if err != nil {
		return err
	}
	if s.mapKeys != nil {
		if w.mapKey, err = s.mapKeys.Append(w.mapKey, mapKey); err != nil {
			w.badKey, err = true, within("the map's key "+dynamic.Quote(e.MapKey), err)
			w.im.table.collect(&s.keyProblems, "key", e.Key, err)
		}
	}
	at := w.lastAccess(value)
	if list, isList := value.([]any); isList && s.Kind == metapb.StateKind_STATE_KIND_LIST {
		if len(list) == 0 {
			return nil
		}
		at, w.value = math.MinInt64, binary.AppendUvarint(w.value, uint64(len(list)))
		for _, v := range list {
			at = max(at, w.lastAccess(v))
			w.value, err = s.values.Append(w.value, v)
			w.im.table.collect(&s.problems, "key", e.Key, err)
		}
	} else if raw, isRaw := value.(dynamic.Raw); isRaw {
		err = raw.Reason
	} else if s.Kind == metapb.StateKind_STATE_KIND_LIST || s.values == nil {
		return fmt.Errorf("%s does not fit into a %s", dynamic.Quote(value), statecheck.KindOf(s.Kind))
	} else {
		w.value, err = s.values.Append(w.value, value)
	}
	w.im.table.collect(&s.problems, "key", e.Key, err)
	return w.add(s, e, at)
}

// lastAccess returns the time from which the TTL of v counts.
func (w *writer) lastAccess(v any) int64 {
	if x, ok := v.(dynamic.Expiring); ok {
		return x.LastAccess
	}
	return w.im.now
}

func (w *writer) timer(state string, e *checkpoint.Entry, at int64) error {
	s, err := w.begin(state, e)
	if err != nil {
		return err
	}
	return w.add(s, e, at)
}

func (w *writer) watermark(at int64) {
	if w.out != nil {
		w.out.SetWatermark(at)
	}
}

// add writes the entry that has been encoded.
func (w *writer) add(s *encoders, e *checkpoint.Entry, at int64) error {
	if s.written = true; w.badKey {
		return nil
	}
	b := append(binary.BigEndian.AppendUint32(w.record[:0], uint32(codec.HashBytes(w.key))), w.key...)
	b = append(binary.BigEndian.AppendUint32(b, s.index), w.mapKey...)
	n := len(b)
	w.record = append(binary.AppendUvarint(b, uint64(len(w.key))), e.RawKey...)
	err := w.origins.Add(w.im.ctx, w.record[:n], w.record[n:])
	if err == nil && w.out != nil && !w.im.table.refused {
		err = w.out.PutEncoded(s.Name, w.key, w.mapKey, w.value, at)
	}
	return w.im.recordFatal(err)
}

// tellApart is the advice for keys that become equal.
const tellApart = "tell them apart by the program's type, or with flink.ConvertKeys"

// checkKeys returns an error if two Flink keys have converted to the same key, even in different
// states, or if a state has received the same entry twice. It checks the entries that were added
// since the last call.
func (w *writer) checkKeys() (err error) {
	w.key, w.mapKey, w.value, w.record = nil, nil, nil, nil // a long list may have made them large
	var previous, origin []byte
	it := w.origins.Sorted(w.im.ctx)
	for err == nil && it.Next() {
		keyLen, n := binary.Uvarint(it.Value)
		end := hashLen + int(keyLen)
		s := w.to.States[binary.BigEndian.Uint32(it.Key[end:])]
		switch {
		case !bytes.HasPrefix(previous, it.Key[:end]):
		case !bytes.Equal(origin, it.Value[n:]):
			err = fmt.Errorf("the keys %s and %s become equal, as %s: %s",
				w.flinkKey(origin), w.flinkKey(it.Value[n:]), shownKey(w.to.KeySchema, it.Key[hashLen:]), tellApart)
		case s.Kind == metapb.StateKind_STATE_KIND_TIMER || !bytes.Equal(previous, it.Key):
		case len(s.NamespaceSchema) > 0:
			err = fmt.Errorf("state %q, key %s: two keys of the map become equal, as %s: %s",
				s.Name, w.flinkKey(origin), shownKey(s.NamespaceSchema, it.Key[end+4:]), tellApart)
		default:
			err = fmt.Errorf("state %q would get two entries for the key %s", s.Name, w.flinkKey(origin))
		}
		previous, origin = append(previous[:0], it.Key...), append(origin[:0], it.Value[n:]...)
	}
	return cmp.Or(w.im.recordFatal(errors.Join(it.Err(), w.origins.Close())), err)
}

// flinkKey returns a serialized key of Flink for a message.
func (w *writer) flinkKey(raw []byte) string {
	if r := javaio.FromBytes(raw); w.from.Key != nil {
		if key := w.from.Key.Decode(r); r.Err() == nil {
			return dynamic.Quote(key)
		}
	}
	return fmt.Sprintf("%.40x", raw)
}

// shownKey returns the key at the front of b for a message.
func shownKey(s codec.Schema, b []byte) string {
	key, _, _ := s.Show(b) // can't fail: b was encoded with s
	return dynamic.Quote(key)
}

func (w *writer) entries(state string, entries [][]byte) error {
	return w.distribute(state, entries, nil)
}

// distribute writes an operator state. Entry i goes to the subtask subtasks[i], where it stays if
// the job starts with the same parallelism. If subtasks is nil, the entries are distributed
// round-robin.
func (w *writer) distribute(state string, entries [][]byte, subtasks []int) error {
	s, err := w.state(state)
	if err != nil {
		return err
	}
	if s.written {
		return fmt.Errorf("state %q would get the entries of two states of Flink: change --map-state", state)
	}
	if s.written = true; w.out == nil {
		return nil
	}
	shares := make([][][]byte, w.parallelism)
	for i, e := range entries {
		switch {
		case s.Kind == metapb.StateKind_STATE_KIND_BROADCAST:
			i = 0
		case subtasks != nil:
			i = max(subtasks[i], 0)
		}
		shares[i%len(shares)] = append(shares[i%len(shares)], e)
	}
	for i, share := range shares {
		if err := w.out.Entries(i, state, s.Kind, share...); err != nil {
			return w.im.recordFatal(err)
		}
	}
	return nil
}

// written returns the states that have got entries, in the order of the program.
func (w *writer) written() (all []*encoders) {
	for _, declared := range w.to.States {
		if s := w.states[declared.Name]; s != nil && (s.written || s.problems != nil) {
			all = append(all, s)
		}
	}
	return all
}

// describe adds the states that were written to the report, with their problems and the changes to
// their keys and fields.
func (w *writer) describe() {
	t, uid := w.im.table, w.to.Uid
	row := t.rowFor(w.from, w.to)
	t.refuseEntries(&row.Verdict, &row.Detail, w.keyProblems, convertKeys)
	keyNotes := w.describeKeys()
	for _, s := range w.written() {
		r := namedRow(row, s.Name)
		note(r, statecheck.Mapped, "")
		for _, text := range keyNotes {
			if stateIsKeyed(s.Kind) {
				note(r, statecheck.Migrated, text)
			}
		}
		t.noteFields(uid, r, mapKeyPath, s.mapKeys)
		t.noteFields(uid, r, "", s.values)
		t.refuseEntries(&r.Verdict, &r.Detail, s.keyProblems, convertKeys)
		t.refuseEntries(&r.Verdict, &r.Detail, s.problems, convertValues)
		if s.Name == operator.TriggersState && s.problems != nil {
			t.hint("flink.Convert can make a window.State of the state of a trigger")
		}
	}
}

// describeKeys warns of what the operator's keys have lost, and returns notes for its keyed states.
func (w *writer) describeKeys() (notes []string) {
	keys := w.keys
	if w.keyHook != nil {
		keys, notes = w.keyHook.old, []string{"keys by ConvertKeys"}
	}
	if keys == nil {
		return nil
	}
	if dropped := keys.Dropped(); len(dropped) > 0 {
		w.im.table.warn("the keys of operator %q lose what they have in %s: the program's key has no such field",
			w.to.Uid, strings.Join(dropped, ", "))
	}
	for _, l := range keys.Lost() {
		what := "the key's " + lossText("value", l.Path, l.What)
		w.im.table.warn("operator %q: %s; the program's key function must return the same", w.to.Uid, what)
		notes = append(notes, what)
	}
	return notes
}

func stateIsKeyed(kind metapb.StateKind) bool {
	return kind != metapb.StateKind_STATE_KIND_SPLIT_LIST && kind != metapb.StateKind_STATE_KIND_UNION_LIST &&
		kind != metapb.StateKind_STATE_KIND_BROADCAST
}
