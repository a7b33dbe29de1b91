package weir_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/weirtest"
)

// tableNamed is a Picker of a table without rows.
type tableNamed string

func (n tableNamed) TableIn(weir.Source[rowChange]) (string, error) { return string(n), nil }
func (tableNamed) Pick(rowChange, *weir.Collector[rowChange]) error { return nil }

// picking returns a program whose Picks x, y and z copy the tables with the three letters of tables.
func picking(t *testing.T, tables string, withOldRows bool) func(*weir.Env) error {
	return func(env *weir.Env) error {
		log := env.From("log", reloadable{weirtest.NewFeed[rowChange](t)})
		for i, uid := range []string{"x", "y", "z"} {
			changes := log.Pick(uid, tableNamed(tables[i:i+1]))
			if withOldRows {
				changes = weir.WithOldRows(uid+"-rows", changes)
			}
			changes.To(uid+"-copy", discard[rowChange]{})
		}
		return nil
	}
}

// TestPickChangesTable: an upgrade is refused until it reloads each Pick that has another table than
// in the snapshot, and the first advice suffices.
func TestPickChangesTable(t *testing.T) {
	saved, _ := weirtest.Run(t, picking(t, "abc", true)).Stop()
	advised := regexp.MustCompile(`state-recovery\.reload=([a-z,]+)`)
	for tables, changed := range map[string][]string{
		"abd": {"z"}, "acb": {"y", "z"}, "bac": {"x", "y"}, "cba": {"x", "z"}, "bca": {"x", "y", "z"},
	} {
		program := picking(t, tables, true)
		for some := range changed {
			err := weirtest.Refused(t, program, weirtest.From(saved), reloading(strings.Join(changed[:some], ",")))
			if found := advised.FindStringSubmatch(err.Error()); found == nil || !slices.Equal(strings.Split(found[1], ","), changed) {
				t.Fatalf("%s: got %v, want a reload of %v", tables, err, changed)
			}
		}
		reloaded, _ := weirtest.Run(t, program, weirtest.From(saved), reloading(strings.Join(changed, ","))).Stop()
		weirtest.Run(t, program, weirtest.From(reloaded)).Stop()
	}
}

// TestPickWithoutReload: no reload is advised that would be refused.
func TestPickWithoutReload(t *testing.T) {
	saved, _ := weirtest.Run(t, picking(t, "abc", false)).Stop()
	for want, program := range map[string]func(*weir.Env) error{
		"without weir.WithOldRows before it": picking(t, "bac", false),
		"does not know which rows":           picking(t, "abc", true),
	} {
		err := weirtest.Refused(t, program, weirtest.From(saved))
		if text := err.Error(); !strings.Contains(text, "start the job without state") || !strings.Contains(text, want) {
			t.Errorf("got %v, want a start without state and %q", err, want)
		}
	}
}
