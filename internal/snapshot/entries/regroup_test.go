package entries

import (
	"cmp"
	"encoding/binary"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/window"
)

// stored is an entry for writeStrays. It is put into the key group of the key under, if that is set.
type stored struct {
	state, key, under string
	at                int64 // the key within a map, or the time of a timer
	values            []int64
}

// writeStrays writes a savepoint whose entries may be in a wrong key group, as 0.5 did.
func writeStrays(t *testing.T, all ...stored) string {
	w := ok(snapshot.Create(t.Context(), t.TempDir(), "job"))
	op, ints, times := w.Operator("op", 3), ok(codec.For[int64]()), ok(codec.ForKey[int64]())
	records := ok(codec.For[[]window.Element[int64]]())
	states := map[string]*metapb.Schema{
		"value": {Kind: metapb.StateKind_STATE_KIND_VALUE, Schema: ints.Schema()}, "list": {Kind: kindList, Schema: ints.Schema()},
		"map": {Kind: kindMap, Schema: ints.Schema(), NamespaceSchema: times.Schema()}, "timers": {Kind: kindTimer},
		"weir.windows": {Kind: kindList, Schema: ints.Schema()},
		"weir.panes":   {Kind: kindMap, Schema: records.Schema(), NamespaceSchema: times.Schema()},
	}
	for _, name := range slices.Sorted(maps.Keys(states)) {
		_ = op.Declare(name, stringKeys.Schema(), states[name]) // Finish returns the error
	}
	for _, e := range all {
		c := states[e.state]
		key := statebackend.AppendKey(make([]byte, 4), statebackend.Key{ // after the number of the operator
			Group: snapshot.GroupOf(stringKeys.Append(nil, cmp.Or(e.under, e.key))), State: statebackend.StateID(c.StateId),
			Timer: c.Kind == kindTimer, Time: e.at, User: stringKeys.Append(nil, e.key),
		})
		value := statebackend.AppendEnvelope(nil, statebackend.Envelope{Kind: uint8(c.Kind)})
		if c.Kind == kindMap {
			key = times.Append(key, e.at)
		}
		if c.Kind == kindList {
			value = binary.AppendUvarint(value, uint64(len(e.values)))
		}
		if e.state == "weir.panes" {
			value = records.Append(value, []window.Element[int64]{{At: e.at, Value: e.values[0]}})
		} else {
			value = ints.AppendBatch(value, e.values)
		}
		w.Keep(w.Sorter.Add(t.Context(), key, value))
	}
	return ok(w.Finish())
}

// TestRegroup repairs entries of each kind, with and without an entry in the right key group.
func TestRegroup(t *testing.T) {
	one := func(v int64) []int64 { return []int64{v} }
	from := writeStrays(t,
		stored{"value", "a", "", 0, one(1)}, stored{"value", "a", "b", 0, one(1)}, stored{"value", "b", "", 0, one(2)},
		stored{"value", "c", "a", 0, one(3)}, stored{"value", "c", "b", 0, one(3)},
		stored{"list", "a", "", 0, []int64{1, 2}}, stored{"list", "a", "b", 0, one(3)}, stored{"list", "a", "c", 0, one(3)},
		stored{"list", "b", "c", 0, one(4)},
		stored{"map", "a", "", 1, one(1)}, stored{"map", "a", "b", 1, one(5)}, stored{"map", "a", "b", 2, one(2)},
		stored{"timers", "a", "", 1, nil}, stored{"timers", "a", "b", 1, nil}, stored{"timers", "a", "b", 2, nil},
		// The windows of w are the same in both key groups, and those of x are not.
		stored{"weir.windows", "w", "", 0, one(1)}, stored{"weir.panes", "w", "", 1, one(1)},
		stored{"weir.windows", "w", "a", 0, one(1)}, stored{"weir.panes", "w", "a", 1, one(2)},
		stored{"weir.windows", "x", "", 0, one(1)}, stored{"weir.windows", "x", "a", 0, one(2)}, stored{"weir.panes", "x", "a", 2, one(2)},
	)
	if err := ok(savepoint.Verify(t.Context(), from)).Err(); !errors.Is(err, statebackend.ErrMisplaced) || !errors.Is(err, savepoint.ErrDamaged) {
		t.Errorf("verify: %v", err)
	}
	to := filepath.Join(t.TempDir(), "to")
	done := ok(Edit{Regroup: true}.Write(t.Context(), from, to))
	if err := ok(savepoint.Verify(t.Context(), to)).Err(); err != nil || done.Regrouped != 9 {
		t.Errorf("%d entries were moved; verify: %v", done.Regrouped, err)
	}
	want := []string{
		`list["a"][]@0 >[1,2,3,3]`, `list["b"][]@0 >[4]`, `map["a"][1]@0 >1`, `map["a"][2]@0 >2`, `timers["a"][]@1 >`, `timers["a"][]@2 >`,
		`value["a"][]@0 >1`, `value["b"][]@0 >2`, `value["c"][]@0 >3`, `weir.panes["w"][1]@0 >[{"At":1,"Value":1},{"At":1,"Value":2}]`,
		`weir.windows["w"][]@0 >[1]`, `weir.windows["x"][]@0 >[1]`,
	}
	if got := strings.ReplaceAll(strings.Join(diffOf(t, writeStrays(t), to, api.EntryQuery{}), "\n"), "added ", ""); got != strings.Join(want, "\n") {
		t.Errorf("the savepoint has\n%s", got)
	}
	want = []string{
		`{"operator":"op","state":"map","key":"a","map-key":1,"value":5}`,
		`{"operator":"op","state":"value","key":"a","value":1}`,
		`{"operator":"op","state":"value","key":"c","value":3}`,
		`{"operator":"op","state":"weir.panes","key":"x","map-key":2,"value":[{"At":2,"Value":2}]}`,
		`{"operator":"op","state":"weir.windows","key":"x","value":[2]}`,
	}
	if got := slices.Sorted(strings.FieldsSeq(string(ok(os.ReadFile(done.DisplacedAt))))); !slices.Equal(got, want) {
		t.Errorf("displaced:\n%s", strings.Join(got, "\n"))
	}

	// Neither file is overwritten, and a refused edit leaves none behind.
	if _, err := (Edit{Regroup: true}).Write(t.Context(), from, to); !errors.Is(err, savepoint.ErrTarget) {
		t.Errorf("with the same folder: %v", err)
	}
	if err := os.Remove(done.DisplacedAt); err != nil {
		t.Fatal(err)
	}
	_, err := Edit{Regroup: true}.Write(t.Context(), from, to)
	if _, left := os.Stat(done.DisplacedAt); !errors.Is(err, savepoint.ErrTarget) || left == nil {
		t.Errorf("into a savepoint: %v; the displaced entries: %v", err, left)
	}
}
