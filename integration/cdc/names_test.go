//go:build servers

package cdc

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/weirtest"
)

// oddParts mean something to SQL, to a driver, to fmt or to a message.
var oddParts = []string{".", `"`, "'", "?", "$1", "%s", "%", `\`, ",", " ", "Up", "--", "é", "{", "ALTER SYSTEM"}

// oddRow has a column whose name has all of those parts.
type oddRow struct {
	Text string `sql:".\"'?$1%s%\\, Up--é{"`
}

const oddColumn = `".""'?$1%s%\, Up--é{"`

func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

func (s *server) testOddNames(t *testing.T) {
	for seed := *firstSeed; seed < *firstSeed+max(*seeds, 4); seed++ {
		t.Run(fmt.Sprint("seed_", seed), func(t *testing.T) {
			t.Parallel()
			s.oddNames(t, seed)
		})
	}
}

// oddNames gives everything an odd name. It runs the printed statements, loads a partitioned table in
// chunks, reads its log, and provokes a refusal.
func (s *server) oddNames(t *testing.T, seed uint64) {
	tb := s.table(t, "SELECT")
	random := rand.New(rand.NewPCG(seed, 0))
	odd := func(kind string) string {
		name := tb.name + kind
		for _, i := range random.Perm(len(oddParts))[:4] {
			name += oddParts[i]
		}
		return name + oddParts[(seed-1)%uint64(len(oddParts))]
	}
	schema, name, role, key := odd("s"), odd("t"), odd("r"), odd("k")
	in := func(name string) string { return quote(schema) + "." + quote(name) }
	table, collation, mood := in(name), in(odd("c")), in(odd("e"))
	s.exec(t, "CREATE SCHEMA "+quote(schema), "CREATE ROLE "+quote(role)+" LOGIN PASSWORD 'secret'",
		"CREATE COLLATION "+collation+` FROM "C"`, "CREATE DOMAIN "+mood+" AS text",
		fmt.Sprintf("CREATE TABLE %s (gone int, %s %s COLLATE %s PRIMARY KEY, %s text) PARTITION BY LIST (%[2]s)", table, quote(key), mood, collation, oddColumn),
		"ALTER TABLE "+table+" DROP gone, ENABLE ROW LEVEL SECURITY",
		"CREATE UNLOGGED TABLE "+in(odd("p"))+" PARTITION OF "+table+` FOR VALUES IN ('$1', '?', '\')`,
		"CREATE TABLE "+in(odd("d"))+" PARTITION OF "+table+" DEFAULT",
		"CREATE PUBLICATION "+quote(odd("o"))+" FOR TABLE "+table+" WITH (publish = 'insert')",
		"INSERT INTO "+table+` VALUES ('$1', 'a'), ('?', 'b'), ('\', 'c'), ('x', 'd')`)
	given := schema + "." + name
	if seed%2 == 0 { // the schema is in the search path
		given = name
		s.exec(t, "GRANT USAGE ON SCHEMA "+quote(schema)+" TO "+quote(role), "ALTER ROLE "+quote(role)+" SET search_path = "+quote(schema))
	}
	source := &valve[weir.Change[string, oddRow]]{
		Source: cdc.Table[string, oddRow](s.Database(url.UserPassword(role, "secret").String()), given, tb.name, cdc.ChunkRows(1)),
	}
	run := func(opts ...weirtest.Option) *job[string, oddRow] {
		return runSource(tb, weir.Source[weir.Change[string, oddRow]](source), opts...)
	}
	fails := func(j *job[string, oddRow], want string) string {
		t.Helper()
		cause := j.WaitFailed()
		if !strings.Contains(cause, want) || strings.Contains(cause, "pg.dropped") || strings.Contains(cause, "%!") || strings.Contains(cause, "restart the standbys") {
			t.Fatalf("the job has failed with %q, want %q", cause, want)
		}
		return cause
	}
	s.exec(t, statementsOf(fails(run(), "table "+given+": the user may not read it"))...)

	j := run()
	source.pass(t, j.Job, 1)
	s.exec(t, "UPDATE "+table+" SET "+oddColumn+" = 'e'") // the server must place the keys among the chunks
	source.allow(unlimited)
	tb.catchUp(j.Job)
	s.exec(t, "DELETE FROM "+table+" WHERE "+quote(key)+" = '?'")
	tb.catchUp(j.Job)
	savepoint, _ := j.Stop()
	rows := map[string]string{}
	for _, c := range j.got {
		if rows[c.Key] = c.Row.Text; c.Kind == weir.Delete {
			delete(rows, c.Key)
		}
	}
	if got := fmt.Sprint(rows); got != `map[$1:e \:e x:e]` {
		t.Errorf("table %s has the rows %s", given, got)
	}
	tb.awaitReleased()
	s.exec(t, "ALTER TABLE "+table+" DROP "+oddColumn)
	fails(run(weirtest.From(savepoint)), `it has no column ."'?$1%s%\, Up--é{;`)
}

// testDottedNames: a name means the table that has it, and not one that has only its end.
func (s *server) testDottedNames(t *testing.T) {
	tb := s.table(t, "CREATE SCHEMA @", `CREATE SCHEMA "x.@"`,
		"CREATE TABLE @.a (id bigint PRIMARY KEY, n bigint); INSERT INTO @.a VALUES (1, 1)",
		`CREATE TABLE "x.@".a (id bigint PRIMARY KEY, n bigint); INSERT INTO "x.@".a VALUES (1, 2)`,
		`CREATE TABLE "@.a" (id bigint PRIMARY KEY, n bigint); INSERT INTO "@.a" VALUES (1, 3)`)
	for name, n := range map[string]int{"@.a": 1, "weir.@.a": 1, "x.@.a": 2, "public.@.a": 3} {
		runSource(tb, cdc.Table[int64, row](s.Database(tb.login), tb.sql(name), tb.name)).stop(fmt.Sprintf("insert 1 {1 %d}", n))
		tb.do("SELECT pg_drop_replication_slot('@')", "DROP PUBLICATION @")
	}
}
