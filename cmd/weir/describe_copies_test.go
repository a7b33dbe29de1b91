package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
)

func TestDescribeCopies(t *testing.T) {
	wide := &api.Copies{Text: "Not covered."}
	for i := range 1000 {
		h := api.UncoveredHost{Host: fmt.Sprint("h", i), Reason: "building"}
		if i == 700 {
			h.Reason = "no-disk"
		}
		h.Text = h.Host + " " + h.Reason
		wide.Uncovered = append(wide.Uncovered, h)
	}
	for name, c := range map[string]struct {
		copies *api.Copies
		want   []string
	}{
		"without the setting": {},
		"covered":             {&api.Copies{Text: "Covered."}, []string{"copies: Covered."}},
		"control characters": {
			&api.Copies{Text: "a\nb", Uncovered: []api.UncoveredHost{{Reason: "no-host", Text: "host \x1b[2J"}}},
			[]string{`copies: a\nb`, `not covered: host \x1b[2J`},
		},
		"a rare reason among many hosts": {wide, []string{
			"copies: Not covered.", "not covered: h0 building", "not covered: h1 building", "not covered: h2 building",
			"not covered: 996 more hosts for the same reason; -o yaml lists all", "not covered: h700 no-disk",
		}},
	} {
		var got []string
		for _, row := range summaryRows(&api.Job{State: api.StateRunning, Copies: c.copies}, nil) {
			if row[0] == "copies" || row[0] == "not covered" {
				got = append(got, strings.Join(row, ": "))
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the rows are %q, want %q", name, got, c.want)
		}
	}
}
