package statebackend_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

// unordered lists schemas as version 0.1 does. types has the fields of each, separated by commas. A star
// marks the current one.
func unordered(types string) (listed []*metapb.Schema) {
	for i, names := range strings.Split(types, ", ") {
		names, current := strings.CutSuffix(names, "*")
		listed = append(listed, &metapb.Schema{StateId: 1, Ordinal: uint32(i), Schema: fields("_", names)})
		if current {
			listed[i].Successor = new(uint32(i))
		}
	}
	return listed
}

func TestUndecided(t *testing.T) {
	for _, c := range []struct{ types, program, fields, dropped string }{
		{"A", "B", "", ""},
		{"A, A B, A B C", "A B C", "", ""},
		{"A B, A", "A", "", ""},
		{"A, X<A>", "X<A>", "", ""},
		{"A B, A", "A B", "B", "B"},
		{"A, X<A>", "X", "A", ""},
		{"A, X<A>", "A", "A", "A"},
		{"A, B, X<A>", "X", "A", ""}, // only a rollback to the first type keeps the field
		{"A B, A*", "A B", "", ""},
		{"A, X<A>*", "X", "", ""},
		{"A, X", "X<A>", "A", "A"}, // the tag was added a program too late
		{"A, X*", "X<A>", "A", "A"},
		{"A B*, A", "A B", "", ""},
		{"A B, A, A C*", "A B C", "", ""},
		{"A B, A, A B C*", "A B C", "B", "B"},
	} {
		h, err := statebackend.HistoryOf(unordered(c.types), 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		differing, dropped, undecided := h.Undecided(fields("_", c.program))
		if strings.Join(differing, " ") != c.fields || strings.Join(dropped, " ") != c.dropped || undecided != (c.fields != "") {
			t.Errorf("%s, then %s: undecided: %t, fields %q, dropped %q", c.types, c.program, undecided, differing, dropped)
		}
	}
}

// TestUndecidedVersions checks that the versions of a type need no order, because the program converts each directly.
func TestUndecidedVersions(t *testing.T) {
	type first struct{ A int8 }
	type second struct{ B string }
	var types [2]codec.Types
	if err := types[0].Add(codec.Struct[first]("T", 1)); err != nil {
		t.Fatal(err)
	}
	if err := types[1].Add(codec.Struct[second]("T", 2, codec.Up(1, func(first) second { return second{} }))); err != nil {
		t.Fatal(err)
	}
	before, _ := codec.In[first](&types[0])
	now, _ := codec.In[second](&types[1])
	h, err := statebackend.HistoryOf([]*metapb.Schema{{StateId: 1, Schema: before.Schema()}, {StateId: 1, Ordinal: 1, Schema: now.Schema()}}, 1, nil)
	if differing, _, undecided := h.Undecided(now.Schema()); err != nil || undecided {
		t.Errorf("undecided: %t, fields %q, error %v", undecided, differing, err)
	}
}

func TestRecordOrder(t *testing.T) {
	for _, c := range []struct {
		types []int
		want  string // for each stored ordinal, the layouts that its values go through
	}{
		{[]int{1, 2, 3}, "ABC BC C"},
		{[]int{1, 2, 3, 3, 1}, "A BCA CA"},
		{[]int{1, 2, 3, 2}, "ABCB B CB"},
		{[]int{2}, "AB B CB"},
	} {
		other := &metapb.Schema{StateId: 2, Ordinal: 3}
		listed, err := statebackend.RecordOrder(append(released("ABC"), other), 1, c.types, nil)
		if err != nil {
			t.Fatal(err)
		}
		h, err := statebackend.HistoryOf(listed, 1, nil)
		if err != nil || !h.Ordered || listed[len(listed)-1] != other || len(h.Schemas) > 3 && h.Schemas[3].Ordinal != 4 {
			t.Fatalf("%v: %v, %v", c.types, listed, err)
		}
		for i, names := range strings.Fields(c.want) {
			var all []codec.Schema
			for _, name := range names {
				all = append(all, layout(name))
			}
			if got := h.Writer(h.Schemas[i]); !slices.Equal(got, codec.History(all[0], all[1:]...)) {
				t.Errorf("%v: ordinal %d is read with %q, want %s", c.types, i, []byte(got), names)
			}
		}
	}
}

// TestRecordOrderWithLateTag checks that a direct conversion uses a tag that no listed schema has.
func TestRecordOrderWithLateTag(t *testing.T) {
	program := fields("_", "X<A>")
	for want, types := range map[string][]int{"\x09\x01": {2}, "\x09\x00": {1, 2}} {
		listed, err := statebackend.RecordOrder(unordered("A, X"), 1, types, program)
		if err != nil {
			t.Fatal(err)
		}
		h, err := statebackend.HistoryOf(listed, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := read(t, program, h.Writer(h.Schemas[0]), []byte{9, 1}); string(got) != want {
			t.Errorf("%v: got %q, want %q", types, got, want)
		}
	}
}
