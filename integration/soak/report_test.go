//go:build cluster

package soak

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
)

// series is something that is measured, with the rule for it.
type series struct {
	name  string
	noise int64 // by which its level may rise
	// limit replaces noise for what Weir keeps up to a limit that may take longer than a phase to reach.
	limit int64
	// history is set if it includes the last failures or the last jobs of the lineage.
	history bool
	// lingers is set if an ended attempt counts for ten more seconds, so that the level follows the pace
	// of restarts. A leak at each one would still add more than is allowed for that.
	lingers bool
	// perJob is what each job adds for ever, by design.
	perJob int64
}

// historyFull is the number of restarts or upgrades after which those histories have their full length.
const historyFull = 70

// verdict returns a remark for the table, which is growing if the series breaks its rule in a phase.
func (s series) verdict(c column) string {
	noise := s.noise
	if s.lingers && c.name == "restarts" {
		noise += int64(c.steps / 6)
	}
	if c.name == "upgrades" {
		noise += s.perJob * int64(c.steps/3)
	}
	switch _, end := levels(c.values[s]); {
	case s.history && (c.name == "restarts" || c.name == "upgrades") && c.steps/3 < historyFull:
		return "(filling)"
	case s.limit > 0 && end > s.limit, s.limit == 0 && grows(c.values[s], noise):
		return growing
	}
	return ""
}

const growing = "GROWS"

// column has the samples of a phase.
type column struct {
	phase
	values map[series][]int64
}

type report []column

// judge prints the levels of all series, and fails the test for those that grow.
func (r report) judge(t *testing.T) {
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "second third → last third\tallowed")
	for _, c := range r {
		fmt.Fprintf(table, "\t%d %s", c.steps, c.name)
	}
	byName := func(a, b series) int { return strings.Compare(a.name, b.name) }
	for _, s := range slices.SortedFunc(maps.Keys(r[0].values), byName) {
		allowed := fmt.Sprint("+", s.noise)
		if s.perJob > 0 {
			allowed += fmt.Sprintf(", +%d a job", s.perJob)
		}
		if s.limit > 0 {
			allowed = fmt.Sprint("≤ ", s.limit)
		}
		fmt.Fprintf(table, "\n%s\t%s", s.name, allowed)
		for _, c := range r {
			middle, end := levels(c.values[s])
			fmt.Fprintf(table, "\t%d → %d %s", middle, end, s.verdict(c))
			if s.verdict(c) == growing {
				t.Errorf("%s grows with %s: %v", s.name, c.name, c.values[s])
			}
		}
	}
	fmt.Fprintln(table)
	table.Flush()
	t.Log("\n" + text.String())
}
