package cdc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/backoff"
)

const (
	// minVersion is that of the oldest server whose catalogue the source can read.
	minVersion = 150000
	// From generatedVersion on, the server refuses the updates and deletes of a table whose replica
	// identity has a generated column that one of its publications lacks.
	generatedVersion = 180000
)

// check refuses a server or a table that the source can't read. It changes nothing.
func (s *session) check(ctx context.Context) (*table, error) {
	row, err := s.row(ctx, `SELECT current_setting('server_version_num'), current_setting('wal_level'),
		current_setting('max_wal_senders'), quote_ident(session_user)`)
	if err != nil {
		return nil, err
	}
	user := row[3]
	switch version, _ := strconv.Atoi(row[0]); {
	case version < minVersion:
		return nil, refuse("the server has version %d, and the source needs PostgreSQL 15 or later", version/10000)
	case row[1] != "logical":
		return nil, refuse("wal_level is %s, so the log lacks the rows; run this and restart the server: ALTER SYSTEM SET wal_level = logical;", row[1])
	case row[2] == "0":
		return nil, refuse("the server allows no replication; run this and restart the server: ALTER SYSTEM SET max_wal_senders = 10;")
	}
	t, err := s.describe(ctx, s.slot)
	if err != nil {
		return nil, err
	}
	if err := t.check(s.config, user); err != nil {
		return nil, err
	}
	conn, err := s.connect(ctx, true)
	if state(err) == noPrivilege {
		return nil, refuse("the user may not read the log; run: ALTER ROLE %s REPLICATION;", user)
	} else if err != nil {
		return nil, err
	}
	hangUp(conn)
	return t, nil
}

// check refuses a table whose log would be incomplete, or whose publication would make the application's updates fail.
func (t *table) check(c *config, user string) error {
	full := "ALTER TABLE " + t.name + " REPLICA IDENTITY FULL;"
	switch {
	case t.kind == "p", t.inherited:
		return refuse("it has partitions or children, whose rows come and go without a trace in the log when one is attached or detached; " +
			"read each of them with a source of its own")
	case t.kind != "r":
		return refuse("it is not a table, so it has no log; read the tables that it is made of")
	case t.persistence != "p":
		return refuse("it is unlogged; run: ALTER TABLE %s SET LOGGED;", t.name)
	case len(t.key) == 0:
		return refuse("it has no primary key, or a deferrable one, so nothing identifies the row of a change; run: ALTER TABLE %s ADD PRIMARY KEY (…);", t.name)
	case t.identity != "d" && t.identity != "f":
		return refuse("its replica identity is not the primary key, so the log would lack the keys; run: %s", full)
	case !t.readable:
		return refuse("the user may not read it; run: GRANT SELECT ON %s TO %s;", t.name, user)
	case t.secured:
		return refuse("row security would filter the load but not the log; run: ALTER ROLE %s BYPASSRLS;", user)
	case t.publication != "" && !t.complete:
		return refuse("publication %s exists, and does not have exactly this table with all its changes; give the source another name for its slot, "+
			"or if nothing uses the publication, run: DROP PUBLICATION %s;", c.slot, c.db.Quote(c.slot))
	}
	if err := t.resolve(c.mapping.row.names); err != nil {
		return err
	}
	return t.checkColumns(c, full)
}

// checkColumns is the part of check for columns. full is the statement that makes the log have old rows.
func (t *table) checkColumns(c *config, full string) error {
	for _, column := range t.all {
		switch {
		case t.version < generatedVersion || t.identity != "f":
		case column.generated == "v":
			return refuse("column %s is a virtual generated one and the replica identity is FULL, so with a publication the server would refuse the application's updates; "+
				"make the column a stored one, or run: ALTER TABLE %s REPLICA IDENTITY DEFAULT;", column.name, t.name)
		case column.generated == "s" && t.publication != "" && !t.generates:
			return refuse("the publication lacks the generated column %s, so the server refuses the application's updates; "+
				"run: ALTER PUBLICATION %s SET (publish_generated_columns = stored);", column.name, c.db.Quote(c.slot))
		}
	}
	for _, column := range t.read {
		switch isKey := slices.ContainsFunc(t.key, column.named); {
		case column.generated != "":
			return refuse("column %s is generated, which the source does not read; leave its field out with the tag sql:\"-\", and compute it in the job", column.name)
		case column.toasted && !isKey && t.identity != "f":
			return refuse("column %s can have large values (TOAST), which the log omits if an update leaves them unchanged; run: %s", column.name, full)
		}
	}
	_, err := newDecoder(c, t)
	return err
}

func (c column) named(other column) bool { return c.name == other.name }

// claim checks that the source can be set up, and that the name of the slot is free.
func (s *session) claim(ctx context.Context) error {
	if _, err := s.check(ctx); err != nil {
		return err
	}
	slot, err := s.readSlot(ctx)
	if slot != nil {
		return s.taken()
	}
	return err
}

func (c *config) taken() error {
	if c.drill {
		return c.refuseDrill(errors.New("the slot exists, and the job's state does not know it"))
	}
	return refuse("replication slot %s exists, and the job's state does not know it, so it belongs to another job or source, whose changes this one would take, "+
		"or to an earlier load; start from that job's checkpoint, give the source another name for its slot, or drop the slot if nothing needs it any more; "+
		"a job without state also needs empty sinks: %s", c.slot, c.dropStatement())
}

// prepare creates the publication and then the slot, and returns when a snapshot contains all that the slot does not.
// own says whether this job may have created the slot before; prepare sets it when it tries to.
func (s *session) prepare(ctx context.Context, own *bool) (o origin, err error) {
	t, err := s.check(ctx)
	if err != nil {
		return o, err
	}
	slot, err := s.readSlot(ctx)
	switch {
	case err != nil:
	case slot == nil:
		*own = true
		err = s.create(ctx, t)
	case !*own:
		err = s.taken()
	case t.publication == "":
		err = s.reload("publication %s was dropped, and the server can't read the slot with a younger one", s.slot)
	}
	if err != nil {
		return o, err
	}
	if t, err = s.check(ctx); err != nil {
		return o, err
	}
	if slot, err = s.readSlot(ctx); err != nil {
		return o, err
	}
	if slot == nil || slot.confirmed == 0 { // an earlier attempt has not finished it
		return o, fmt.Errorf("replication slot %s is being created: %w", s.slot, errBusy)
	}
	if t.publication == "" {
		return o, s.reload("publication %s was dropped", s.slot)
	}
	return origin{s.slot, slot.confirmed, t.facts()}, s.awaitOlder(ctx)
}

// errOlder is shown while the source waits for other transactions.
var errOlder = errors.New("the load begins when the transactions that are older than its replication slot have ended; see pg_stat_activity and pg_prepared_xacts")

// create creates the publication if there is none, and the slot.
func (s *session) create(ctx context.Context, t *table) error {
	s.waiting(errOlder)
	defer s.waiting(nil)
	if t.publication == "" {
		statement := fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE ONLY %s", s.db.Quote(s.slot), t.name)
		if t.version >= generatedVersion {
			statement += " WITH (publish_generated_columns = stored)"
		}
		switch err := s.exec(ctx, statement); {
		case state(err) == noPrivilege:
			return refuse("the user may not create the publication; run as the table's owner, with the right to create in the database: %s;", statement)
		case state(err) == duplicateObject:
			return s.taken()
		case err != nil:
			return fmt.Errorf("create the publication: %w", err)
		}
	}
	switch _, err := s.row(ctx, "SELECT pg_create_logical_replication_slot($1, 'pgoutput')", s.slot); {
	case state(err) == duplicateObject:
		return s.taken()
	case state(err) == limitReached:
		return refuse("the server has no free replication slot; drop an unused one of pg_replication_slots, " +
			"or raise the limit and restart the server: ALTER SYSTEM SET max_replication_slots = …;")
	case err != nil:
		return fmt.Errorf("create the replication slot: %w", err)
	}
	return nil
}

// awaitOlder waits until all transactions that have begun are visible or aborted. One that waits for a
// synchronous standby can be logged before the slot's start and still be invisible, so that neither the
// log nor the load would have it. A snapshot's xmax is no bound, because running transactions can lie above it.
func (s *session) awaitOlder(ctx context.Context) error {
	next, err := s.row(ctx, "SELECT pg_current_xact_id()")
	if err != nil {
		return err
	}
	defer s.waiting(nil)
	pause := backoff.Backoff{Initial: firstPause, Max: time.Second / 4}
	for {
		row, err := s.row(ctx, "SELECT pg_snapshot_xmin(pg_current_snapshot()) >= $1::xid8", next[0])
		if err != nil || row[0] == yes {
			return err
		}
		s.waiting(errOlder)
		if err := pause.Wait(ctx); err != nil {
			return err
		}
	}
}

// warnOfStandby warns if the server may take the source for a synchronous standby.
func (s *session) warnOfStandby(ctx context.Context) error {
	row, err := s.row(ctx, "SELECT current_setting('synchronous_standby_names'), current_setting('application_name')")
	if err != nil {
		return err
	}
	names := strings.FieldsFunc(row[0], func(r rune) bool { return strings.ContainsRune(`(), "`, r) })
	if slices.ContainsFunc(names, func(name string) bool { return name == "*" || strings.EqualFold(name, row[1]) }) {
		s.c.Warn(s.c.UID, fmt.Sprintf("synchronous_standby_names is %q, which matches this source, so its confirmations can count as those of a standby; "+
			"list the real standbys by name in that setting", row[0]))
	}
	return nil
}
