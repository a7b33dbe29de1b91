package restore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

var mebibyte = make([]byte, 1<<20)

// addInline adds an inline sorted run of keyed state (table) and inline in-flight records (pieces)
// to subtask i of a snapshot. Either may be nil.
func addInline(m *metapb.CheckpointMetadata, i int, table, pieces []byte) {
	s, digest := m.Operators[0].Subtasks[i], sha256.Sum256(fmt.Append(nil, i))
	if table != nil {
		s.Runs = append(s.Runs, &metapb.Run{
			Id: fmt.Sprint("inline", i), InlineTable: table, InlineDigest: digest[:], FirstGroup: s.FirstGroup,
			LastGroup: s.LastGroup,
		})
	}
	if pieces != nil {
		s.ChannelStates = append(s.ChannelStates, &metapb.ChannelState{
			FromUid: "source", Distribution: hash, Records: 1, Pieces: pieces, Digest: digest[:],
		})
	}
}

// TestReferences checks, for any state and any rescale, that a subtask gets the same state by
// reference as by copy, even after uids were mapped.
func TestReferences(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		kind := rapid.SampledFrom([]metapb.StateKind{split, union, broadcast}).Draw(t, "kind")
		entries := rapid.SliceOfN(rapid.SliceOfN(rapid.StringN(0, 3, -1), 0, 5), 1, 6).Draw(t, "entries")
		m := snapshot(len(entries), kind, entries...)
		for i := range entries {
			addInline(m, i, fmt.Append(nil, "table ", i), fmt.Append(nil, "pieces ", i))
		}
		if rapid.Bool().Draw(t, "mapped") {
			m.Operators = append(m.Operators, &metapb.OperatorSnapshot{Uid: "source"})
			for _, uids := range [][]*metapb.UIDMapping{
				{{From: "op", To: "z"}, {From: "source", To: "a"}}, {{From: "z", To: "op"}, {From: "a", To: "source"}},
			} {
				if err := MapUIDs(m, uids); err != nil {
					t.Fatal(err)
				}
				op := m.Operators[slices.IndexFunc(m.Operators,
					func(op *metapb.OperatorSnapshot) bool { return op.Uid == uids[0].To })]
				if got := op.Subtasks[0].ChannelStates[0].FromUid; got != uids[1].To {
					t.Fatalf("records in flight come from %q, which is %q now", got, uids[1].To)
				}
			}
		}
		before := proto.CloneOf(m)
		g := graph(t, plan(&metapb.State{Name: "s", Kind: kind}), rapid.IntRange(1, 9).Draw(t, "parallelism"))
		parts, err := Plan(m, g, Options{Folder: "/job", Foreign: rapid.Bool().Draw(t, "foreign")})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range parts {
			wire, err := proto.Marshal(&weirpb.SubtaskDeployment{Operators: s.references()})
			got := new(weirpb.SubtaskDeployment)
			if err = errors.Join(err, proto.Unmarshal(wire, got), Resolve(got.Operators, before)); err != nil {
				t.Fatal(err)
			}
			if bytes.Contains(wire, []byte("table ")) || bytes.Contains(wire, []byte("pieces ")) {
				t.Fatalf("references of %v contain state: %q", s.ID, wire)
			}
			for _, op := range got.Operators {
				op.Spans = nil
			}
			if want := (&weirpb.SubtaskDeployment{Operators: s.Copies()}); !proto.Equal(got, want) {
				t.Fatalf("%v gets\n%v\nwant\n%v", s.ID, got, want)
			}
		}
		if !proto.Equal(m, before) {
			t.Fatal("the snapshot was changed")
		}
	})
}

// TestReferencesIntoAnotherSnapshot checks that a reference to missing state is an error, and is
// never resolved to empty state.
func TestReferencesIntoAnotherSnapshot(t *testing.T) {
	m := snapshot(1, split, []string{"a", "b"})
	addInline(m, 0, []byte("table"), []byte("pieces"))
	parts, err := Plan(m, graph(t, plan(&metapb.State{Name: "s", Kind: split}), 1), Options{})
	if err != nil {
		t.Fatal(err)
	}
	for want, change := range map[string]func(*metapb.OperatorSnapshot){
		"no operator": func(op *metapb.OperatorSnapshot) { op.Uid = "other" },
		"entries":     func(op *metapb.OperatorSnapshot) { op.Subtasks[0].OperatorStates[0].Entries = [][]byte{{'a'}} },
		"inline run":  func(op *metapb.OperatorSnapshot) { op.Subtasks[0].Runs[1].InlineDigest = []byte{1} },
		"in flight":   func(op *metapb.OperatorSnapshot) { op.Subtasks[0].ChannelStates = nil },
	} {
		other := proto.CloneOf(m)
		change(other.Operators[0])
		if err := Resolve(parts[1].references(), other); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	// The checksum must never change, because workers and JobManagers of different versions compare
	// it.
	if got := Checksum(m); got != 0x808e6fe0 {
		t.Errorf("checksum %#x", got)
	}
	if Checksum(m) == Checksum(snapshot(1, split, []string{"ab", ""})) {
		t.Error("the checksum ignores where entries end")
	}
}

// TestDelivery checks, for each kind of inline state, that either the largest Deploy fits into a
// message, or Check refuses the snapshot and names the cause.
func TestDelivery(t *testing.T) {
	lists := func(kind metapb.StateKind, mib ...int) *metapb.CheckpointMetadata {
		m := snapshot(len(mib), kind, make([][]string, len(mib))...)
		for i, n := range mib {
			m.Operators[0].Subtasks[i].OperatorStates[0].Entries = slices.Repeat([][]byte{mebibyte}, n)
		}
		return m
	}
	inline := func(table, pieces []byte) *metapb.CheckpointMetadata {
		m := lists(split, 0)
		addInline(m, 0, table, pieces)
		return m
	}
	const copied, stored, embedded = "copied", "stored", "embedded"
	const filesystem = "set that to filesystem"
	for name, c := range map[string]struct {
		m                  *metapb.CheckpointMetadata
		parallelism, slots int
		withStore, noStore string
	}{
		"small":                 {lists(broadcast, 1), 8, 8, copied, copied},
		"broadcast that fits":   {lists(broadcast, 28), 8, 8, stored, embedded},
		"broadcast":             {lists(broadcast, 36), 8, 8, stored, embedded},
		"broadcast, spread out": {lists(broadcast, 36), 64, 4, stored, embedded},
		"union":                 {lists(union, 20, 20), 8, 8, stored, embedded},
		"union above the limit": {lists(union, 200, 200), 2, 1, stored, filesystem},
		"split, spread out":     {lists(split, 200, 200), 2, 1, stored, copied},
		"split on one worker":   {lists(split, 200, 200), 2, 2, stored, filesystem},
		"split, scaled down":    {lists(split, 200, 200), 1, 1, stored, filesystem},
		"inline run":            {inline(mebibyte, nil), 300, 300, stored, embedded},
		"records in flight":     {inline(nil, mebibyte), 300, 300, stored, embedded},
	} {
		g := graph(t, plan(&metapb.State{Name: "s", Kind: c.m.Operators[0].Subtasks[0].OperatorStates[0].Kind}),
			c.parallelism)
		for d, want := range map[Delivery]string{{false, c.slots}: c.withStore, {true, c.slots}: c.noStore} {
			if got := deliver(t, d, c.m, g); !strings.Contains(got, want) {
				t.Errorf("%s, %+v: %s; want %s", name, d, got, want)
			}
		}
	}
}

// deliver returns the form of the Deploy for the first d.Slots slots, or the reason why it can't be
// sent.
func deliver(t *testing.T, d Delivery, m *metapb.CheckpointMetadata, g *job.Graph) string {
	t.Helper()
	if err := d.Check(m, g, Options{}); errors.Is(err, ErrTooLarge) {
		return err.Error()
	}
	all, err := Plan(m, g, Options{})
	if err != nil {
		t.Fatal(err)
	}
	deploy, parts := new(weirpb.Deploy), map[job.SubtaskID]Subtask{}
	for _, s := range all {
		if parts[s.ID] = s; s.ID.Index < d.Slots {
			ref := &weirpb.SubtaskRef{Vertex: uint32(s.ID.Vertex), Subtask: uint32(s.ID.Index)}
			deploy.Subtasks = append(deploy.Subtasks, &weirpb.SubtaskDeployment{Subtask: ref})
		}
	}
	d.Attach(deploy, m, parts, func() *weirpb.SnapshotRef { return &weirpb.SnapshotRef{Folder: "/job"} })
	switch size := proto.Size(deploy); {
	case size > weirpb.MaxMessage:
		return fmt.Sprintf("a Deploy of %d bytes", size)
	case deploy.Snapshot == nil:
		return "copied"
	case deploy.Snapshot.Metadata != nil:
		return "embedded"
	}
	return "stored"
}
