package conformance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
)

func cdcAdapters(owner *testing.T) []adapter {
	start := shared(owner, func(t testing.TB) *servers.SQL {
		s := servers.StartPostgres(t)
		if err := servers.Exec(s.Database(servers.SQLLogin), "ALTER SYSTEM SET wal_level = logical",
			"ALTER SYSTEM SET max_replication_slots = 1000", "ALTER SYSTEM SET max_wal_senders = 30"); err != nil {
			t.Error(err)
			return nil
		}
		s.Kill()
		s.Start()
		return s
	})
	without := except(
		because("a source without state refuses the existing slot; see integration/cdc", "uid-dropped", "stateless", "uid-from-savepoint"),
		because("the state of one table is refused for another; see integration/cdc", "target"),
		because("a savepoint retains no log, and a slot serves one job; see integration/cdc", "older-savepoint", "fork"))
	mode := func(name string, reloads bool) adapter {
		return adapter{
			name: name, covers: []string{"postgres"}, replaces: true, deletes: true, without: without,
			open: func(t *testing.T, id string) *system { return openCDC(t, start(t), id, reloads) },
		}
	}
	tables := mode("postgres-cdc-tables", true)
	tables.open = func(t *testing.T, id string) *system { return openCDCTables(t, start(t), id) }
	// Without WithOldRows the ledger is in the subtasks of the source, so it holds their barriers too.
	return []adapter{mode("postgres-cdc", false), mode("postgres-cdc-reload", true), tables}
}

func openCDC(t *testing.T, server *servers.SQL, user string, reloads bool) *system {
	admin := server.Database(servers.SQLLogin)
	s := openSQL(t, dialects[0], server, user, "scan")
	s.read = func(b build) *weir.Stream[record] {
		db := postgres.Database(loopbackAddress.ReplaceAllString(server.Address(user+":"+b.password), s.proxy.Address()))
		return b.changesFromEither(cdc.Table[int64, record](db, b.target, b.target), cdc.Table[int64, reordered](db, b.target, b.target))
	}
	s.add = func(table string, changes []record) {
		check(t, servers.Exec(admin, statements(table, table, changes)))
	}
	if reloads {
		s.loseDeletes = func(slot string, change func()) {
			change()
			// The slot is active until the server has noticed the stop.
			until(t, func() error { return servers.Exec(admin, "SELECT pg_drop_replication_slot('"+slot+"')") })
		}
	}
	return s
}

// statements returns the SQL for changes. Those of shared rows go to the table shared.
func statements(own, shared string, changes []record) string {
	var all strings.Builder
	for _, c := range changes {
		table := own
		if c.isShared() {
			table = shared
		}
		if c.Amount == deleted {
			fmt.Fprintf(&all, "DELETE FROM %s WHERE id = %d;", table, c.ID)
		} else {
			fmt.Fprintf(&all, "INSERT INTO %s (id, amount) VALUES (%d, %d) ON CONFLICT (id) DO UPDATE SET amount = EXCLUDED.amount;",
				table, c.ID, c.Amount)
		}
	}
	return all.String()
}

// sharedSuffix names the second table of a target of cdc.Tables, which has the shared rows.
const sharedSuffix = "_shared"

func openCDCTables(t *testing.T, server *servers.SQL, user string) *system {
	s := openCDC(t, server, user, true)
	create := s.create
	s.create = func(table string) {
		create(table)
		create(table + sharedSuffix)
	}
	s.add = func(table string, changes []record) {
		check(t, servers.Exec(server.Database(servers.SQLLogin), statements(table, table+sharedSuffix, changes)))
	}
	s.read = func(b build) *weir.Stream[record] {
		db := postgres.Database(loopbackAddress.ReplaceAllString(server.Address(user+":"+b.password), s.proxy.Address()))
		if b.otherType {
			return b.fromTables[reordered](db)
		}
		return b.fromTables[record](db)
	}
	return s
}

// fromTables declares one source for both tables of the target, with rows of type V.
func (b build) fromTables[V interface{ record() record }](db sqltable.Database) *weir.Stream[record] {
	own := cdc.Of[int64, V](b.target)
	shared := cdc.Of[int64, V](b.target + sharedSuffix)
	source := cdc.Tables(db, b.target, own, shared)
	if b.wrapped {
		source = wrappedSource[cdc.Record]{source}
	}
	all := b.env.From(b.uid, source)
	return all.Pick("own", own).Union(all.Pick("shared", shared)).Map("read", fromChange[V])
}
