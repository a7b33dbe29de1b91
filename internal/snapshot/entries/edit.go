package entries

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
)

// runtimePrefix is the beginning of the names of the states that Weir's own operators keep.
const runtimePrefix = "weir."

// Edit describes a change to one key or to the position of a source, or the repair of key groups.
type Edit struct {
	Operator string
	State    string // "" deletes the key from all keyed states
	Key      string
	MapKey   string           // "" deletes all entries of the key's map
	Value    []byte           // JSON; nil deletes
	Now      time.Time        // the time at which the TTL of Value begins
	Move     *position.Target // if it is set, only Operator is used
	// Regroup moves the entries that are in a wrong key group. If it is set, only SkipDamaged is used.
	Regroup bool
	// SkipDamaged leaves out damaged key groups. Without it they are a *snapshot.Salvageable error.
	SkipDamaged bool
}

// Edited is the result of an edit.
type Edited struct {
	Original, Savepoint savepoint.Description
	Changes             []api.EntryChange // of a key
	More                int64             // number of further entries that were deleted
	Moves               []string          // describes the changes to the splits of a source
	Lost                []snapshot.Lost   // the key groups that were left out

	// The results of Regroup. Displaced are the entries that conflict with one that their key has, as
	// removals. The file at DisplacedAt has them too.
	Regrouped   int
	Displaced   []api.EntryChange
	DisplacedAt string
}

// Write applies the edit to the snapshot at src, and writes the result as a savepoint to the folder
// dst. In-flight records and the pending transactions of sinks are kept.
func (e Edit) Write(ctx context.Context, src, dst string) (Edited, error) {
	s, err := snapshot.Open(ctx, src)
	if err != nil {
		return Edited{}, err
	}
	defer s.Close()
	// A savepoint within the original's folder would be deleted with the original. For a
	// checkpoint, that folder is the one that holds all checkpoints of the job.
	if at, err := objstore.Locate(dst); err == nil && strings.HasPrefix(at+"/", strings.TrimSuffix(s.Base(), "/")+"/") {
		return Edited{}, fmt.Errorf("%w: %s is within the original's folder %s; name a folder outside of it", savepoint.ErrTarget, at, s.Base())
	}
	if _, err := selectOperators(api.EntryQuery{Operator: e.Operator, State: e.State}, s); err != nil {
		return Edited{}, err
	}
	all := func(string) bool { return true }
	w := &editor{Edit: e}
	if e.SkipDamaged {
		if w.Lost, err = s.Salvage(ctx, all); err != nil {
			return Edited{}, err
		}
	}
	w.op, w.t = openOperator(s, e.Operator), s.Transform()
	for _, op := range w.t.Meta.Operators {
		if e.SkipDamaged && slices.ContainsFunc(op.Subtasks, func(sub *metapb.SubtaskSnapshot) bool { return len(sub.Runs) > 0 }) {
			w.t.Rewrite(op) // its files may be damaged also where nothing is lost
		}
	}
	if w.edited, err = w.t.Find(e.Operator); err != nil && !e.Regroup {
		return Edited{}, err
	}
	switch st := snapshot.Find(w.op.Unkeyed, e.State); {
	case e.Regroup:
		err = w.regroup(ctx)
	case e.Move != nil:
		if w.Moves, err = position.Move(w.t.Meta, e.Operator, *e.Move); err != nil {
			err = refuse("%v", err)
		} else if !slices.Contains(w.t.Meta.MovedSources, e.Operator) {
			w.t.Meta.MovedSources = append(w.t.Meta.MovedSources, e.Operator)
		}
	case st != nil:
		err = w.broadcast(st)
	default:
		err = w.keyed(ctx)
	}
	if err != nil {
		return Edited{}, s.NoteSalvageable(ctx, err, all)
	}
	if w.Original, err = savepoint.Describe(ctx, s.Folder); err != nil {
		return Edited{}, err
	}
	at, err := w.write(ctx, dst)
	if err == nil {
		w.Savepoint, err = savepoint.Describe(ctx, at)
	}
	return w.Edited, s.NoteSalvageable(ctx, err, all)
}

// editor applies an edit to a transform.
type editor struct {
	Edit
	Edited
	op     operator // in the original
	t      *snapshot.Transform
	edited *metapb.OperatorSnapshot // the operator in t.Meta
}

func refuse(format string, args ...any) error {
	return api.NewError(api.ErrInvalid, "BAD_EDIT", fmt.Sprintf(format, args...))
}

func (w *editor) notFound() error {
	var hints []string
	parsed := func(flag, text string) string {
		s, quoted := snapshot.Unquote(text)
		if !quoted {
			return text
		}
		hints = append(hints, "the quotes were read as JSON; if they are part of the key, write "+exit.Quote(flag, jsonText(text)))
		return s
	}
	what := fmt.Sprintf("operator %q has no key %.200q", w.Operator, parsed("--key", w.Key))
	if w.MapKey != "" {
		what += fmt.Sprintf(" with the map key %.200q", parsed("--map-key", w.MapKey))
	}
	if w.State != "" {
		what += fmt.Sprintf(" in state %q", w.State)
	}
	return api.NewError(api.ErrNotFound, "KEY_NOT_FOUND", what, hints...)
}

// check refuses an edit that does not fit the kind of st, or that would change only a part of the
// state of a window or a join.
func (w *editor) check(st *snapshot.State) error {
	kind := st.Kind
	windows := slices.ContainsFunc(w.op.states(""), func(st *snapshot.State) bool {
		return strings.HasPrefix(st.Name, runtimePrefix) && st.Kind != kindTimer
	})
	switch {
	case windows && strings.HasPrefix(st.Name, runtimePrefix):
		return refuse("state %q is only a part of the operator's windows or join, which can't be edited alone: "+
			"to delete all of the key's state, use --delete without --state", st.Name)
	case kind == kindTimer && w.Value != nil:
		return refuse("state %q has timers, which have no value: use --delete", st.Name)
	case kind != kindMap && w.MapKey != "":
		return refuse("state %q is not a map: leave out --map-key", st.Name)
	case kind == kindMap && w.MapKey == "" && w.Value != nil:
		return refuse("state %q is a map: name the entry with --map-key", st.Name)
	}
	return nil
}

func (w *editor) keyed(ctx context.Context) error {
	states := w.op.states(w.State)
	switch {
	case len(states) == 0:
		return refuse("operator %q has no keyed state: name a broadcast state with --state", w.Operator)
	case w.State == "" && (w.Value != nil || w.MapKey != ""):
		return refuse("--set and --map-key need --state")
	case w.State != "":
		if err := w.check(states[0]); err != nil {
			return err
		}
	}
	key, err := readKey(w.op.KeySchema, w.Key)
	var mapKey []byte
	if err == nil && w.MapKey != "" {
		mapKey, err = readKey(states[0].MapKey, w.MapKey)
	}
	if err != nil {
		return err
	}
	q := snapshot.Query{States: states, Keys: [][]byte{key}, MapKey: mapKey}
	old := w.op.scan(ctx, q)
	for e := new(entry); old.next(e); {
		if len(w.Changes) == maxListed {
			w.More++
		} else {
			w.Changes = append(w.Changes, api.EntryChange{Operator: w.Operator, Change: savepoint.Removed, EntryPlace: e.place(), From: e.text()})
		}
	}
	switch err := old.close(); {
	case err != nil:
		return err
	case w.Value != nil:
		return w.set(states[0], key, mapKey)
	case len(w.Changes) == 0 && !w.isLost(key):
		return w.notFound()
	}
	w.t.Rewrite(w.edited).Drop = q
	return nil
}

// isLost reports whether the key is in a key group that is left out.
func (w *editor) isLost(key []byte) bool {
	for _, l := range w.Lost {
		groups, _ := snapshot.ParseGroups(l.Groups) // Salvage has written them
		if l.Operator == w.Operator && snapshot.AnyContains(groups, snapshot.GroupOf(key)) {
			return true
		}
	}
	return false
}

// set encodes the new entry in the current schema of the subtask that owns the key.
func (w *editor) set(st *snapshot.State, key, mapKey []byte) error {
	var h statebackend.History
	for _, sub := range w.op.Subtasks {
		if snapshot.GroupsOf(sub).Contains(snapshot.GroupOf(key)) {
			h, _ = st.History(sub) // after an error, h.Current is nil
		}
	}
	c := h.Current
	if c == nil || h.Guessed {
		return refuse("the snapshot does not record the current type of state %q: start the job from it, and edit a new savepoint", st.Name)
	}
	var payload []byte
	var err error
	if c.Kind == kindList {
		payload, err = w.encodeList(c.Schema)
	} else {
		payload, err = dynamic.EncodeJSON(c.Schema, w.Value, w.Now.UnixMilli())
	}
	if err != nil {
		return refuse("the value does not fit state %q: %v", st.Name, err)
	}
	head := statebackend.Envelope{Kind: uint8(c.Kind), Schema: uint64(c.Ordinal), HasTime: c.TtlMs > 0, Time: w.Now.UnixMilli()}
	set, err := st.NewEntry(key, mapKey, append(statebackend.AppendEnvelope(nil, head), payload...), c)
	if err != nil {
		return err
	}
	w.t.Rewrite(w.edited).Set = []*snapshot.Entry{set}
	e := entry{set}
	w.noteSet(e.place(), e.text())
	return nil
}

// noteSet records that value was set. If the removal of an old value has been recorded, the two are
// reported as one change.
func (w *editor) noteSet(at api.EntryPlace, value string) {
	c := api.EntryChange{Operator: w.Operator, Change: savepoint.Added, EntryPlace: at, To: value}
	if len(w.Changes) > 0 {
		c.Change, c.From = savepoint.Changed, w.Changes[0].From
	}
	w.Changes = []api.EntryChange{c}
}

func (w *editor) encodeList(schema []byte) ([]byte, error) {
	var elements []json.RawMessage
	if err := json.Unmarshal(w.Value, &elements); err != nil || len(elements) == 0 {
		return nil, fmt.Errorf("it is a list: write an array of JSON with all elements, or use --delete")
	}
	list := binary.AppendUvarint(nil, uint64(len(elements)))
	for i, text := range elements {
		b, err := dynamic.EncodeJSON(schema, text, w.Now.UnixMilli())
		if err != nil {
			return nil, fmt.Errorf("element %d: %w", i+1, err)
		}
		list = append(list, b...)
	}
	return list, nil
}

func (w *editor) broadcast(st *snapshot.State) error {
	if st.Kind != kindBroadcast {
		return refuse("state %q has no keys: move a source with --offset or --time, or change it in an export", st.Name)
	} else if w.MapKey != "" {
		return refuse("state %q is a broadcast state: name the entry with --key alone", st.Name)
	}
	// Encoding and decoding the key normalizes it, so the user may type any form that its type
	// accepts.
	key, added := "", [][]byte(nil)
	if w.Value != nil {
		b, err := w.encodePair(st.Value)
		if err != nil {
			return refuse("the key or the value does not fit state %q: %v", st.Name, err)
		}
		key, _ = broadcastEntry(st.Value, b)
		added = append(added, b)
	}
	for _, e := range w.op.broadcastEntries(st.Name, cmp.Or(key, w.Key)) {
		key = e.MapKey
		w.Changes = append(w.Changes, api.EntryChange{Operator: w.Operator, Change: savepoint.Removed, EntryPlace: e.EntryPlace, From: e.Value})
	}
	if key == "" {
		return w.notFound()
	} else if added != nil {
		_, value := broadcastEntry(st.Value, added[0])
		w.noteSet(api.EntryPlace{State: st.Name, MapKey: key}, value)
	}
	replaceEntry(w.edited, st.Name, key, added)
	return nil
}

// encodePair returns the encoding of an operator.BroadcastEntry.
func (w *editor) encodePair(schema []byte) ([]byte, error) {
	if !json.Valid(w.Value) {
		return nil, fmt.Errorf("%.60q is not JSON", w.Value)
	}
	encode := func(key string) ([]byte, error) {
		return dynamic.EncodeJSON(schema, fmt.Appendf(nil, `{"Key":%s,"Value":%s}`, key, w.Value), 0)
	}
	_, quoted := snapshot.Unquote(w.Key)
	if text := strings.HasPrefix(snapshot.Layout(schema), "struct{Key string;"); json.Valid([]byte(w.Key)) && (quoted || !text) {
		return encode(w.Key)
	}
	return encode(jsonText(w.Key))
}

// replaceEntry removes key from the broadcast state with that name, and appends the entries in
// replacement. It stores all entries in the first subtask that lists the state, as a job does.
func replaceEntry(op *metapb.OperatorSnapshot, name, key string, replacement [][]byte) {
	var first *metapb.OperatorState
	var kept [][]byte
	for _, sub := range op.Subtasks {
		for _, st := range sub.OperatorStates {
			if st.Name == name {
				if len(kept) == 0 {
					kept = st.Entries
				}
				first, st.Entries = cmp.Or(first, st), nil
			}
		}
	}
	first.Entries = append(slices.DeleteFunc(kept, func(b []byte) bool {
		k, _ := broadcastEntry(first.Schema, b)
		return k == key
	}), replacement...)
}
