package weir_test

import (
	"regexp"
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

// advisedReload returns the uids of the reload that a refusal advises, or "".
func advisedReload(err error) string {
	return strings.TrimPrefix(regexp.MustCompile(`reload=[a-z,]+`).FindString(err.Error()), "reload=")
}

// TestPickChangesTable: an upgrade is refused until it reloads each Pick that has another table than
// in the snapshot, and the first advice suffices.
func TestPickChangesTable(t *testing.T) {
	saved, _ := weirtest.Run(t, picking(t, "abc", true)).Stop()
	for tables, changed := range map[string][]string{
		"abd": {"z"}, "acb": {"y", "z"}, "bac": {"x", "y"}, "cba": {"x", "z"}, "bca": {"x", "y", "z"},
	} {
		program := picking(t, tables, true)
		for some := range changed {
			err := weirtest.Refused(t, program, weirtest.From(saved), reloading(strings.Join(changed[:some], ",")))
			if advisedReload(err) != strings.Join(changed, ",") {
				t.Fatalf("%s: got %v, want a reload of %v", tables, err, changed)
			}
		}
		reloaded, _ := weirtest.Run(t, program, weirtest.From(saved), reloading(strings.Join(changed, ","))).Stop()
		weirtest.Run(t, program, weirtest.From(reloaded)).Stop()
	}
}

// TestTableChangesInputs: an operator with the rows of some Picks gets other Picks only in a reload. A
// join behind that operator follows it.
func TestTableChangesInputs(t *testing.T) {
	// Each letter of picks is a table and its Pick. "rows" keeps those that are in kept.
	program := func(picks, kept string) func(*weir.Env) error {
		return func(env *weir.Env) error {
			log := env.From("log", reloadable{weirtest.NewFeed[rowChange](t)})
			var inputs []*weir.Stream[rowChange]
			for table := range strings.SplitSeq(picks, "") {
				changes := log.Pick(table, tableNamed(table))
				weir.WithOldRows(table+"-rows", changes).To(table+"-copy", discard[rowChange]{})
				if strings.Contains(kept, table) {
					inputs = append(inputs, changes)
				}
			}
			rows := weir.WithOldRows("rows", inputs[0].Union(inputs[1:]...))
			joinKeys(t, env, "join", rows)
			return nil
		}
	}
	subsets := []string{"a", "b", "ab"}
	for _, before := range subsets {
		saved, _ := weirtest.Run(t, program("ab", before)).Stop()
		weirtest.Run(t, program("abc", before+"c"), weirtest.From(saved)).Stop() // an added table is loaded
		for _, after := range subsets {
			var reload string
			if after != before {
				reload = strings.Join(strings.Split(after, ""), ",")
				if err := weirtest.Refused(t, program("ab", after), weirtest.From(saved)); advisedReload(err) != reload {
					t.Fatalf("from %s to %s: got %v, want a reload of %s", before, after, err, reload)
				}
			}
			weirtest.Run(t, program("ab", after), weirtest.From(saved), reloading(reload)).Stop()
		}
	}
}

// joinKeys joins an empty stream with a table.
func joinKeys(t *testing.T, env *weir.Env, uid string, table *weir.Stream[rowChange]) {
	keys := env.From("keys", weirtest.NewFeed[uint64](t)).KeyBy(weir.Self)
	keys.JoinTable(table).ApplyLeft(uid, joinedOf).To("joined", discard[joined]{})
}

// TestJoinChangesInput: a reload would not delete the rows that a join has from another WithOldRows.
func TestJoinChangesInput(t *testing.T) {
	program := func(joinedTable string) func(*weir.Env) error {
		return func(env *weir.Env) error {
			log := env.From("log", reloadable{weirtest.NewFeed[rowChange](t)})
			for _, table := range []string{"a", "b"} {
				rows := weir.WithOldRows(table+"-rows", log.Pick(table, tableNamed(table)))
				rows.To(table+"-copy", discard[rowChange]{})
				if table == joinedTable {
					joinKeys(t, env, "join", rows)
				}
			}
			return nil
		}
	}
	saved, _ := weirtest.Run(t, program("a")).Stop()
	for _, reload := range []string{"", "b", "a,b", "log"} {
		err := weirtest.Refused(t, program("b"), weirtest.From(saved), reloading(reload))
		if !strings.Contains(err.Error(), "rows of table a from other inputs") || advisedReload(err) != "" {
			t.Errorf("with a reload of %q: %v", reload, err)
		}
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
