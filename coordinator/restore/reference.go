package restore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// references returns the same as Copies, but omits the bulky data: the entries of operator states,
// inline sorted runs and inline in-flight records. On the worker, Resolve fills these in from the
// _metadata.
func (s Subtask) references() []*weirpb.RestoredOperator {
	all := s.Copies()
	for i, r := range all {
		r.OperatorStates = nil
		for n, state := range s.Operators[i].States {
			at := s.Operators[i].spans[n]
			if at.step > 0 {
				state = without(state, "entries")
			}
			r.OperatorStates = append(r.OperatorStates, state)
			r.Spans = append(r.Spans,
				&weirpb.EntrySpan{First: uint64(at.first), Step: uint64(at.step), Count: uint64(at.count)})
		}
		for _, k := range r.Keyed {
			k.Runs = slices.Clone(k.Runs)
			for n, run := range k.Runs {
				if len(run.InlineTable) > 0 {
					k.Runs[n] = without(run, "inline_table")
				}
			}
		}
		for _, c := range r.Channels {
			c.State = without(c.State, "pieces")
		}
	}
	return all
}

// without returns a shallow copy of m that lacks one field.
func without[M proto.Message](m M, field protoreflect.Name) M {
	from := m.ProtoReflect()
	to := from.New()
	from.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Name() != field {
			to.Set(f, v)
		}
		return true
	})
	to.SetUnknown(from.GetUnknown())
	return to.Interface().(M)
}

// Resolve fills in the inline state that one subtask's part of a Deploy refers to, taking it from
// m. It modifies operators in place. The bytes are shared with m and with other subtasks, and must
// not be changed.
func Resolve(operators []*weirpb.RestoredOperator, m *metapb.CheckpointMetadata) error {
	for _, r := range operators {
		op := cmp.Or(snapshotOf(m, r.Uid), snapshotOf(m, job.OwnerOf(r.Uid))) // see withUnionsSplit
		if op == nil {
			return fmt.Errorf("checkpoint %d has no operator %q", m.CheckpointId, r.Uid)
		}
		if missing := resolve(r, op); missing != "" {
			return fmt.Errorf("operator %q of checkpoint %d lacks %s", r.Uid, m.CheckpointId, missing)
		}
	}
	return nil
}

// resolve completes r from op. If op lacks something that r refers to, resolve describes it;
// otherwise it returns "".
func resolve(r *weirpb.RestoredOperator, op *metapb.OperatorSnapshot) (missing string) {
	if len(r.Spans) != len(r.OperatorStates) {
		return fmt.Sprintf("spans: there are %d for %d states", len(r.Spans), len(r.OperatorStates))
	}
	for i, state := range r.OperatorStates {
		all, at := entriesOf(op, state.Name), r.Spans[i]
		if at.Step == 0 && at.Count == uint64(len(state.Entries)) {
			continue
		}
		if n := uint64(len(all)); at.Count > 0 &&
			(at.Step == 0 || at.First >= n || at.Count-1 > (n-1-at.First)/at.Step) {
			return fmt.Sprintf("entries of state %q: it has %d", state.Name, n)
		}
		state.Entries = span{int(at.First), int(at.Step), int(at.Count)}.of(all)
	}
	var runs []*metapb.Run
	var channels []*metapb.ChannelState
	for _, s := range op.Subtasks {
		runs, channels = append(runs, s.Runs...), append(channels, s.ChannelStates...)
	}
	for _, k := range r.Keyed {
		for _, run := range k.Runs {
			if len(run.Files) > 0 {
				continue
			}
			at := slices.IndexFunc(runs, func(o *metapb.Run) bool {
				return o.Id == run.Id && bytes.Equal(o.InlineDigest, run.InlineDigest)
			})
			if at < 0 {
				return fmt.Sprintf("the inline run %q", run.Id)
			}
			run.InlineTable = runs[at].InlineTable
		}
	}
	for _, c := range r.Channels {
		if c.State.File != "" {
			continue
		}
		at := slices.IndexFunc(channels, func(o *metapb.ChannelState) bool {
			return o.File == "" && bytes.Equal(o.Digest, c.State.Digest)
		})
		if at < 0 {
			return fmt.Sprintf("the records in flight from %q", c.State.FromUid)
		}
		c.State.Pieces = channels[at].Pieces
	}
	return ""
}

// Checksum returns a checksum of the operator states of m. A Deploy refers to operator state by
// position and not by digest, so the checksum is needed to verify that a worker has read the same
// state. JobManagers and workers of different versions compare it, so its definition must not
// change.
func Checksum(m *metapb.CheckpointMetadata) (sum uint32) {
	table := crc32.MakeTable(crc32.Castagnoli)
	var length [8]byte
	add := func(b []byte) {
		binary.BigEndian.PutUint64(length[:], uint64(len(b)))
		sum = crc32.Update(crc32.Update(sum, table, length[:]), table, b)
	}
	for _, op := range m.Operators {
		add([]byte(op.Uid))
		for _, s := range op.Subtasks {
			for _, state := range s.OperatorStates {
				add([]byte(state.Name))
				for _, e := range state.Entries {
					add(e)
				}
			}
		}
	}
	return sum
}
