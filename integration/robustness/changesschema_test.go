//go:build cluster && servers

package robustness

import (
	"fmt"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

const (
	mirrorTables     = 20  // that the job reads at first; an upgrade adds one more
	mirrorKeys       = 240 // of each table or partition; three quarters of them have a row
	partitionedTable = 5   // its number

	mirrorColumns = "amount int NOT NULL, version bigint NOT NULL, label varchar(2) NOT NULL"
)

// mirrorTable is a table of TestChanges.
type mirrorTable struct {
	name        string
	textKey     bool // only the server knows the order of such keys
	full        bool // it has REPLICA IDENTITY FULL
	partitioned bool
	// The keys are made of the numbers from low up to, but not including, high.
	low, high int
}

// key returns SQL for the key with a number, which may be an expression.
func (tb mirrorTable) key(number any) string {
	if tb.textKey {
		return fmt.Sprintf("name_of(%v)", number)
	}
	return fmt.Sprintf("number_of(%v)", number)
}

// fill returns the statement that inserts the first rows of the table or a partition, from the number low on.
func (tb mirrorTable) fill(relation string, low int) string {
	return fmt.Sprintf("INSERT INTO %s (id, amount, version, label) SELECT %s, i, 0, i %% 100 FROM generate_series(%d, %d) i WHERE i %% 5 > 0 AND i %% 16 > 0;",
		relation, tb.key("i"), low, low+mirrorKeys-1)
}

// identity returns the statement, if any, that sets the replica identity of the table or a partition.
func (tb mirrorTable) identity(relation string) string {
	if !tb.full {
		return ""
	}
	return "ALTER TABLE " + relation + " REPLICA IDENTITY FULL;"
}

// partition returns the name and the bounds of the partition that begins at the number low.
func (tb mirrorTable) partition(low int) (name, bounds string) {
	return fmt.Sprint(tb.name, "_", low/mirrorKeys), fmt.Sprintf("FOR VALUES FROM (%s) TO (%s)", tb.key(low), tb.key(low+mirrorKeys))
}

// createTables creates and fills the tables. Every other one has REPLICA IDENTITY FULL.
func (m *mirror) createTables() {
	m.exec(m.source, "CREATE DATABASE target", "CREATE ROLE reader LOGIN SUPERUSER PASSWORD 'secret'",
		"CREATE FUNCTION number_of(i int) RETURNS bigint IMMUTABLE RETURN i - 100",
		"CREATE FUNCTION name_of(i int) RETURNS text IMMUTABLE RETURN substr('aBcD', i % 4 + 1, 1) || i::text")
	m.exec(m.target, "CREATE TABLE copies (name text, id text, amount bigint, version bigint, label text, PRIMARY KEY (name, id))",
		"CREATE TABLE totals (name text PRIMARY KEY, amount bigint, inserts bigint, updates bigint, deletes bigint)")
	parity := m.rand.IntN(2)
	for i := range mirrorTables + 1 {
		tb := mirrorTable{name: fmt.Sprintf("t%02d", i), textKey: i%4 >= 2, full: i%2 == parity, partitioned: i == partitionedTable}
		keyType := "bigint"
		if tb.textKey {
			keyType = `text COLLATE "und-x-icu"`
		}
		create := fmt.Sprintf("CREATE TABLE %s (id %s PRIMARY KEY, %s)", tb.name, keyType, mirrorColumns)
		if tb.partitioned {
			m.exec(m.source, create+" PARTITION BY RANGE (id);"+tb.identity(tb.name))
			m.exec(m.source, tb.newPartition(), tb.newPartition())
		} else {
			tb.high = mirrorKeys
			m.exec(m.source, create+";"+tb.identity(tb.name)+tb.fill(tb.name, 0))
		}
		m.tables = append(m.tables, tb)
		m.exec(m.source, "ANALYZE "+tb.name)
	}
}

// newPartition extends the table's keys, and returns the transaction that creates and fills their partition.
func (tb *mirrorTable) newPartition() string {
	low := tb.high
	tb.high += mirrorKeys
	name, bounds := tb.partition(low)
	return fmt.Sprintf("CREATE TABLE %s PARTITION OF %s %s;", name, tb.name, bounds) + tb.identity(name) + tb.fill(tb.name, low)
}

// createPartition adds a partition whose rows are all in the log.
func (m *mirror) createPartition() {
	m.exec(m.source, m.tables[partitionedTable].newPartition())
	m.app.use(m.tables)
}

// attachPartition adds a partition that has rows already, and its columns in another order.
func (m *mirror) attachPartition() {
	tb := &m.tables[partitionedTable]
	name, bounds := tb.partition(tb.high)
	m.exec(m.source, fmt.Sprintf("CREATE TABLE %s (%s, id bigint PRIMARY KEY);", name, mirrorColumns)+tb.identity(name)+tb.fill(name, tb.high))
	// ATTACH does not wait for the application's transactions, and those that use the table already may
	// not see the partition. So the application gets the new keys only for its next transactions.
	m.exec(m.source, fmt.Sprintf("ALTER TABLE %s ATTACH PARTITION %s %s", tb.name, name, bounds))
	tb.high += mirrorKeys
	m.app.use(m.tables)
}

// migrateHarmlessly runs migrations that change no value which the job reads. A table that is
// rewritten gets no new type for such a column, because the source can't tell the two from one statement
// that changes values. A column of type text needs REPLICA IDENTITY FULL.
func (m *mirror) migrateHarmlessly() {
	m.migrations++
	for i, tb := range m.tables {
		var statements []string
		switch {
		case tb.full && i%3 == 0:
			statements = []string{"ALTER TABLE @ ALTER label TYPE text"}
		case tb.partitioned:
			statements = []string{"ALTER TABLE @ ADD unread int", "ALTER TABLE @ DROP unread", "VACUUM FULL @"}
		case i%3 == 1:
			statements = []string{"ALTER TABLE @ DROP IF EXISTS unread", "ALTER TABLE @ ADD unread int DEFAULT 1", "ALTER TABLE @ ALTER unread TYPE bigint"}
		default:
			statements = []string{"CREATE INDEX ON @ (amount)", "VACUUM FULL @"}
		}
		if m.rand.IntN(3) == 0 {
			continue // this leaves some for the next time
		}
		for _, text := range statements {
			m.exec(m.source, strings.ReplaceAll(text, "@", tb.name))
		}
	}
	owner := fmt.Sprint("owner", m.migrations)
	m.exec(m.source, "CREATE ROLE "+owner, "ALTER PUBLICATION "+mirrorSlot+" OWNER TO "+owner)
}

// breakingMigration is a migration after which the log does not continue the rows of one table.
type breakingMigration struct {
	name  string
	table int
	apply func(*mirror, *mirrorTable)
}

var breakingMigrations = []breakingMigration{
	{"change int to bigint", 8, func(m *mirror, tb *mirrorTable) {
		m.exec(m.source, "ALTER TABLE "+tb.name+" ALTER amount TYPE bigint USING amount * 2")
	}},
	{"truncate a table", 2, func(m *mirror, tb *mirrorTable) {
		m.exec(m.source, "TRUNCATE "+tb.name+";"+tb.fill(tb.name, mirrorKeys/2))
	}},
	{"detach a partition", partitionedTable, func(m *mirror, tb *mirrorTable) {
		m.exec(m.source, "ALTER TABLE "+tb.name+" DETACH PARTITION "+m.retirePartition(tb))
	}},
	{"drop a partition", partitionedTable, func(m *mirror, tb *mirrorTable) {
		m.exec(m.source, "DROP TABLE "+m.retirePartition(tb))
	}},
}

// retirePartition returns the name of the first partition, when the application no longer uses its keys.
func (m *mirror) retirePartition(tb *mirrorTable) string {
	name, _ := tb.partition(tb.low)
	tb.low += mirrorKeys
	m.app.use(m.tables)
	m.app.awaitCommits()
	return name
}

// migrateAndReload makes the job fail, and types the command that it prints. That must load one table only.
func (m *mirror) migrateAndReload() {
	tb := &m.tables[m.breaking.table]
	m.breaking.apply(m, tb)
	m.AwaitJob(m.id, "fails", func(j *api.Job) bool { return j.State == api.StateFailed })
	m.app.awaitCommits()
	printed := m.Must("describe", m.id).Stdout
	m.id = m.Follow(printed, advice.ReloadTable(m.id, tb.name)).LastLine()
}
