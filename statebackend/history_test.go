package statebackend_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
)

func layout(name rune) codec.Schema {
	return codec.NewSchema("T", 0, "struct{ID int8;"+string(name)+" int8}")
}

// released lists schemas as version 0.1 does.
func released(names string) (listed []*metapb.Schema) {
	for i, name := range names {
		listed = append(listed, &metapb.Schema{StateId: 1, Ordinal: uint32(i), Schema: layout(name)})
	}
	return listed
}

func continued(t *testing.T, listed []*metapb.Schema, programs string) []*metapb.Schema {
	t.Helper()
	for _, name := range programs {
		h, err := statebackend.HistoryOf(listed, 1, layout(name))
		if err != nil {
			t.Fatal(err)
		}
		listed, _ = h.Continue(&metapb.Schema{StateId: 1, Ordinal: uint32(len(listed)), Schema: layout(name)})
	}
	return listed
}

func TestHistory(t *testing.T) {
	marked := func(listed []*metapb.Schema, name rune) []*metapb.Schema {
		for _, s := range listed {
			if s.Successor = nil; slices.Equal(s.Schema, layout(name)) {
				s.Successor = new(s.Ordinal)
			}
		}
		return listed
	}
	for name, c := range map[string]struct {
		listed []*metapb.Schema
		want   string // for each ordinal, the layouts that its values go through
	}{
		"upgrades":                       {continued(t, nil, "ABBC"), "ABC BC C"},
		"a rollback":                     {continued(t, nil, "ABA"), "ABA BA A"},
		"released, then a new layout":    {continued(t, released("AB"), "C"), "ABC BC C"},
		"released, then a listed layout": {continued(t, released("ABC"), "BD"), "ABD BD CBD D"},
		"released and marked":            {continued(t, marked(released("AB"), 'B'), "A"), "ABA BA A"},
		"released after a rollback":      {continued(t, marked(released("AB"), 'A'), "C"), "AC BAC C"},
		"a rollback to a released one":   {continued(t, marked(continued(t, nil, "AB"), 'A'), "A"), "A BA"},
	} {
		h, err := statebackend.HistoryOf(c.listed, 1, nil)
		if err != nil || !h.Ordered || h.Guessed || len(h.Schemas) != len(strings.Fields(c.want)) {
			t.Fatalf("%s: %+v, %v", name, h, err)
		}
		for i, names := range strings.Fields(c.want) {
			var all []codec.Schema
			for _, name := range names {
				all = append(all, layout(name))
			}
			if got := h.Writer(h.Schemas[i]); !slices.Equal(got, codec.History(all[0], all[1:]...)) {
				t.Errorf("%s: ordinal %d is read with %q, want %s", name, i, []byte(got), names)
			}
		}
	}
}

func TestDamagedHistory(t *testing.T) {
	for _, successors := range [][3]uint32{{1, 0, 2}, {7, 2, 2}, {0, 2, 2}} {
		listed := released("ABC")
		for i, s := range listed {
			s.Successor = &successors[i]
		}
		if _, err := statebackend.HistoryOf(listed, 1, nil); !errors.Is(err, statebackend.ErrCorrupt) {
			t.Errorf("successors %v: error %v", successors, err)
		}
	}
}
