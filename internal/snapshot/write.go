package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot/extsort"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// Writer writes a canonical savepoint from encoded entries, which may come in any order.
// savepoint.Writer documents the methods that it shares with this type. Call Finish or Abort in the
// end.
type Writer struct {
	// OnDuplicate, if it is not nil, makes Finish fail with its error if an entry was put twice.
	OnDuplicate func(uid, state string, key statebackend.Key) error

	ctx  context.Context // of Create, used for all writes
	t    *target
	meta *metapb.CheckpointMetadata
	ops  []*OperatorWriter
	err  error // the first error
	done bool

	Sorter extsort.Sorter // the keyed entries of all operators
	inline int            // limit for inline runs, in bytes

	base *Snapshot // nil unless Derive has made the writer
}

// noWatermark means that there is no watermark.
const noWatermark = -1 << 63

// Create starts a savepoint in the folder to.
func Create(ctx context.Context, to, jobName string) (*Writer, error) {
	t, err := openTarget(ctx, to)
	if err != nil {
		return nil, err
	}
	m := &metapb.CheckpointMetadata{
		FormatVersion: 1, JobId: newJobID(), JobName: jobName, CheckpointId: 1, Kind: uint32(stream.SavepointBarrier),
		HashName: stream.HashName, KeyGroups: stream.KeyGroups, NextStateId: 1,
		TriggeredAtMs: time.Now().UnixMilli(), SelfContained: true, Type: metapb.SnapshotType_SNAPSHOT_TYPE_CANONICAL,
	}
	if err := t.empty(ctx); err != nil {
		t.close()
		return nil, err
	}
	return &Writer{ctx: ctx, t: t, meta: m, Sorter: extsort.Sorter{Memory: sortMemory}}, nil
}

// newJobID returns an id that no job has.
func newJobID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// OperatorWriter writes the state of one operator.
type OperatorWriter struct {
	w      *Writer
	op     *metapb.OperatorSnapshot
	number uint32                    // index in Writer.ops
	plan   *metapb.Operator          // nil unless Planned has added the operator
	key    codec.Schema              // nil: no keyed state yet
	states map[string]*metapb.Schema // keyed states, by name

	// derived is set if the operator is from Writer.base. states then has only replaced ones.
	derived bool

	// Scratch space for one entry.
	buf, value []byte
}

// Operator adds an operator.
func (w *Writer) Operator(uid string, parallelism int) *OperatorWriter {
	o := &OperatorWriter{
		w: w, number: uint32(len(w.ops)), states: map[string]*metapb.Schema{},
		op: &metapb.OperatorSnapshot{Uid: uid, Parallelism: uint32(parallelism)},
	}
	if parallelism < 1 || parallelism > stream.KeyGroups {
		w.Keep(fmt.Errorf("operator %q: parallelism %d, want 1 to %d", uid, parallelism, stream.KeyGroups))
		return o
	}
	for i := range parallelism {
		r := stream.RangeOf(i, parallelism)
		o.op.Subtasks = append(o.op.Subtasks, &metapb.SubtaskSnapshot{
			Index: uint32(i), FirstGroup: uint32(r.First), LastGroup: uint32(r.Last), Watermark: noWatermark,
		})
	}
	w.ops = append(w.ops, o)
	return o
}

// Planned adds an operator of a program's plan, and declares its keyed states.
func (w *Writer) Planned(op *metapb.Operator, parallelism int) *OperatorWriter {
	o := w.Operator(op.Uid, parallelism)
	o.plan, o.key, o.op.StateShape = op, op.KeySchema, op.StateShape
	for _, s := range op.States {
		if !isOperatorState(s.Kind) && s.Kind != metapb.StateKind_STATE_KIND_RESULT {
			o.register(s.Name, &metapb.Schema{Schema: s.ValueSchema, NamespaceSchema: s.NamespaceSchema, Kind: s.Kind, TtlMs: s.TtlMs})
		}
	}
	return o
}

// SetWatermark sets the watermark of all subtasks.
func (o *OperatorWriter) SetWatermark(at int64) {
	for _, s := range o.op.Subtasks {
		s.Watermark, s.Progress, s.SplitTimes = at, nil, nil
	}
}

// Keep records err if it is the first error, which Finish returns. It returns the first error.
func (w *Writer) Keep(err error) error {
	if w.err == nil && err != nil {
		w.err = err
	}
	return w.err
}

// Declare adds a keyed state, and sets its id. All states of an operator need the same schema of keys.
func (o *OperatorWriter) Declare(name string, key codec.Schema, state *metapb.Schema) error {
	if o.key == nil {
		o.key = key
	}
	if !bytes.Equal(o.key, key) {
		return o.w.Keep(fmt.Errorf("operator %q: state %q has keys %v, others have %v", o.op.Uid, name, key, o.key))
	}
	if o.states[name] != nil || name == "" {
		return o.w.Keep(fmt.Errorf("operator %q: state %q is declared twice, or has no name", o.op.Uid, name))
	}
	o.register(name, state)
	return nil
}

// register adds a keyed state, and sets its id.
func (o *OperatorWriter) register(name string, state *metapb.Schema) {
	m := o.w.meta
	state.StateId = m.NextStateId
	m.NextStateId++
	m.StateIds = append(m.StateIds, &metapb.StateID{Uid: o.op.Uid, Name: name, Id: state.StateId})
	o.states[name] = state
}

// PutEncoded sets an entry of the keyed state with that name.
func (o *OperatorWriter) PutEncoded(state string, key, mapKey, value []byte, at int64) error {
	s := o.states[state]
	if s == nil {
		return o.w.Keep(fmt.Errorf("operator %q declares no keyed state %q", o.op.Uid, state))
	}
	return o.Put(s, key, mapKey, value, at)
}

// Put is PutEncoded for a state that was passed to Declare.
func (o *OperatorWriter) Put(state *metapb.Schema, key, mapKey, value []byte, at int64) error {
	if o.w.err != nil {
		return o.w.err
	}
	k := statebackend.Key{
		Group: GroupOf(key), State: statebackend.StateID(state.StateId), Timer: state.Kind == metapb.StateKind_STATE_KIND_TIMER, Time: at, User: key,
	}
	o.buf = append(statebackend.AppendKey(binary.BigEndian.AppendUint32(o.buf[:0], o.number), k), mapKey...)
	timed := (state.TtlMs > 0 || o.derived && !k.Timer) && at != math.MinInt64
	head := statebackend.Envelope{Kind: uint8(state.Kind), Schema: uint64(state.Ordinal), HasTime: timed, Time: at}
	o.value = append(statebackend.AppendEnvelope(o.value[:0], head), value...)
	return o.w.Keep(o.w.Sorter.Add(o.w.ctx, o.buf, o.value))
}

// Entries adds entries to an operator state of one subtask.
func (o *OperatorWriter) Entries(subtask int, state string, kind metapb.StateKind, entries ...[]byte) error {
	if subtask < 0 || subtask >= len(o.op.Subtasks) {
		return o.w.Keep(fmt.Errorf("operator %q: subtask %d of %d", o.op.Uid, subtask, len(o.op.Subtasks)))
	}
	if !isOperatorState(kind) {
		return o.w.Keep(fmt.Errorf("operator %q: state %q: a %s is not an operator state", o.op.Uid, state, KindText(kind)))
	}
	sub := o.op.Subtasks[subtask]
	if o.derived {
		i := slices.IndexFunc(sub.OperatorStates, func(s *metapb.OperatorState) bool { return s.Name == state && s.Kind == kind })
		if i < 0 {
			return o.w.Keep(fmt.Errorf("operator %q: subtask %d has no %s %q", o.op.Uid, subtask, KindText(kind), state))
		}
		sub.OperatorStates[i].Entries = append(sub.OperatorStates[i].Entries, entries...)
		return o.w.err
	}
	st := &metapb.OperatorState{Name: state, Kind: kind, Entries: entries}
	for _, s := range o.plan.GetStates() {
		if s.Name == state {
			st.Schema = s.ValueSchema
		}
	}
	sub.OperatorStates = append(sub.OperatorStates, st)
	return o.w.err
}

// Finish writes all data and then _metadata, which completes the savepoint. It returns the
// location if the savepoint is complete, even together with an error.
func (w *Writer) Finish() (string, error) {
	if w.done {
		return "", errors.New("the savepoint was already finished or aborted")
	}
	w.Keep(w.finish())
	if w.err != nil {
		return "", errors.Join(fmt.Errorf("write savepoint %s: %w", w.t.at, w.err), w.Abort())
	}
	return w.t.at, w.release()
}

func (w *Writer) finish() error {
	if w.err != nil {
		return w.err
	}
	subtasks := 1
	for _, o := range w.ops {
		subtasks += len(o.op.Subtasks)
	}
	w.inline = min(maxInline, inlineTotal/subtasks)
	if w.base != nil {
		if err := w.copyUnchanged(); err != nil {
			return err
		}
	}
	entries := &sorted{Iter: w.Sorter.Sorted(w.ctx), duplicate: w.duplicate}
	for _, o := range w.ops {
		if err := o.finish(entries); err != nil {
			return fmt.Errorf("operator %q: %w", o.op.Uid, err)
		}
		w.meta.Operators = append(w.meta.Operators, o.op)
	}
	if err := entries.Err(); err != nil {
		return err
	}
	slices.SortFunc(w.meta.Operators, func(a, b *metapb.OperatorSnapshot) int { return cmp.Compare(a.Uid, b.Uid) })
	return w.t.finish(w.ctx, w.meta)
}

// duplicate calls OnDuplicate for the key of a run.
func (w *Writer) duplicate(key []byte) error {
	for _, id := range w.meta.StateIds {
		if w.OnDuplicate != nil && id.Id == stateOf(key) {
			state := w.ops[slices.IndexFunc(w.ops, func(o *OperatorWriter) bool { return o.op.Uid == id.Uid })].states[id.Name]
			k, _ := statebackend.ParseKey(key, state.GetKind() == metapb.StateKind_STATE_KIND_TIMER) // Put has written it
			return w.OnDuplicate(id.Uid, id.Name, k)
		}
	}
	return nil
}

// finish writes the operator's entries. They are sorted by key group, and therefore by
// subtask.
func (o *OperatorWriter) finish(entries *sorted) error {
	var schemas []*metapb.Schema
	for _, c := range o.states {
		schemas = append(schemas, c)
	}
	if len(schemas) == 0 {
		return nil
	}
	slices.SortFunc(schemas, func(a, b *metapb.Schema) int { return cmp.Compare(a.StateId, b.StateId) })
	for _, sub := range o.op.Subtasks {
		if !o.derived {
			o.op.KeySchema, sub.Schemas = o.key, schemas
		}
		if entries.operator, entries.lastGroup = o.number, sub.LastGroup; !entries.more() && len(sub.Runs) == 0 {
			if o.plan.GetKind() == metapb.OperatorKind_OPERATOR_KIND_ENUMERATOR {
				sub.Schemas = nil // unused keyed state must not keep a program without it from starting
			}
			continue
		}
		if err := o.rewrite(sub, entries); err != nil {
			return err
		}
	}
	return nil
}

// Abort deletes everything that was written. After Finish it does nothing.
func (w *Writer) Abort() error {
	if w.done {
		return nil
	}
	return errors.Join(w.t.undo(), w.release())
}

func (w *Writer) release() error {
	w.done = true
	w.t.close()
	return w.Sorter.Close()
}
