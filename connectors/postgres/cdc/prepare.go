package cdc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/base/backoff"
)

// check refuses a server or tables that the job can't read, and changes nothing. peers are the job's
// other sources on that server: if any of them can't start, none creates a slot. publish has the
// statements that the source must run before it creates its own. own is as for prepare.
func (s *session) check(ctx context.Context, peers []*arguments, own bool) (c *catalog, publish []string, err error) {
	c, err = s.describe(ctx, s.slot, s.tables)
	if err != nil {
		return nil, nil, err
	}
	use, err := s.readCapacity(ctx)
	if err != nil {
		return nil, nil, err
	}
	slots := []string{s.slot}
	catalogs := []*catalog{c}
	for _, peer := range peers {
		slots = append(slots, peer.slot)
		if _, started := use.slots[peer.slot]; started || peer.db != s.db {
			continue
		}
		other, err := s.describe(ctx, peer.slot, peer.tables)
		if err != nil {
			return nil, nil, err
		}
		catalogs = append(catalogs, other)
	}

	var n needs
	if c.walLevel != "logical" {
		n.add("", "wal_level is "+c.walLevel+", so the log lacks the rows", "ALTER SYSTEM SET wal_level = logical")
	}
	// Released programs with Table must keep working, so they are only warned of what may harm the server.
	if _, created := use.slots[s.slot]; !created {
		n.addCapacity(use, slots, !s.single)
	}
	if !s.single {
		n.addGenerated(c)
	}
	for _, c := range catalogs {
		for _, t := range c.tables {
			n.addTable(c, t, s.db)
		}
	}
	if err := s.checkReplication(ctx, c, &n); err != nil {
		return nil, nil, err
	}
	publish = n.addPublication(c, c.tables, own)
	for _, other := range catalogs[1:] {
		n.addPublication(other, other.tables, false)
	}
	if err := n.err(); err != nil {
		return nil, nil, err
	}
	s.warn(use.warnings(c.version, slots)...)
	return c, publish, nil
}

// checkReplication adds the right to read the log to n, if the user lacks it. Managed servers grant
// it by a role, which only a connection shows.
func (s *session) checkReplication(ctx context.Context, c *catalog, n *needs) error {
	if c.replicates {
		return nil
	}
	conn, err := s.connect(ctx, true)
	switch {
	case err == nil:
		hangUp(conn)
	case state(err) == noPrivilege || n.causes != nil:
		n.add("", "the user may not read the log", "ALTER ROLE "+c.user+" REPLICATION")
	default:
		return err
	}
	return nil
}

// claim checks that the source can be set up, and that the name of the slot is free.
func (s *session) claim(ctx context.Context, peers []*arguments) error {
	if _, _, err := s.check(ctx, peers, false); err != nil {
		return err
	}
	slot, err := s.readSlot(ctx)
	if slot != nil {
		return s.taken()
	}
	return err
}

// prepare creates the publication and then the slot. It returns the whole load when a snapshot contains all
// that the slot does not. own says whether this job may have created the slot before; prepare sets it when it tries to.
func (s *session) prepare(ctx context.Context, own *bool) (load split, err error) {
	c, publish, err := s.check(ctx, nil, *own)
	if err != nil {
		return load, err
	}
	slot, err := s.readSlot(ctx)
	switch {
	case err != nil:
	case slot == nil:
		*own = true
		err = s.create(ctx, c, publish)
	case !*own:
		err = s.taken()
	case !c.publication.exists():
		err = s.reload("publication %s was dropped, and the server can't read the slot with a younger one", s.slot)
	}
	if err != nil {
		return load, err
	}
	if c, _, err = s.check(ctx, nil, *own); err != nil {
		return load, err
	}
	if slot, err = s.readSlot(ctx); err != nil {
		return load, err
	}
	if slot == nil || slot.confirmed == 0 { // an earlier attempt has not finished it
		return load, fmt.Errorf("replication slot %s is being created: %w", s.slot, errBusy)
	}
	if !c.publication.exists() {
		return load, s.reload("publication %s was dropped", s.slot)
	}
	load = split{kind: restSplit, origin: origin{server: c.server, publication: s.slot, revision: c.publication.revision, start: slot.confirmed}}
	for _, t := range c.tables {
		load.origin.tables = append(load.origin.tables, &tableOrigin{name: t.name})
		if t.entry != "" && !s.loadsLater(t.name) {
			load.beginLoad(t, t.leaves, slot.confirmed)
		}
	}
	return load, s.awaitOlder(ctx)
}

// errOlder is shown while the source waits for other transactions.
var errOlder = errors.New("the load begins when older transactions have ended; see pg_stat_activity and pg_prepared_xacts")

// create runs the statements publish, and creates the slot.
func (s *session) create(ctx context.Context, c *catalog, publish []string) error {
	s.waiting(errOlder)
	defer s.waiting(nil)
	switch err := s.exec(ctx, publish...); {
	case state(err) == duplicateObject:
		return s.taken()
	case err != nil:
		return fmt.Errorf("create the publication: %w", err)
	}
	query := "SELECT pg_create_logical_replication_slot($1, 'pgoutput')"
	if c.version >= failoverVersion && !s.drill {
		query = "SELECT pg_create_logical_replication_slot($1, 'pgoutput', failover => true)"
	}
	switch _, err := s.row(ctx, query, s.slot); {
	case state(err) == duplicateObject:
		return s.taken()
	case state(err) == limitReached: // the next check says what to do
		return fmt.Errorf("the last free replication slot: %w", errBusy)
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
	return s.await(ctx, "SELECT pg_snapshot_xmin(pg_current_snapshot()) >= $1::xid8", next[0])
}

// awaitWriters is awaitOlder for only those transactions that may have changed some relations. A
// transaction keeps its locks until it is visible.
func (s *session) awaitWriters(ctx context.Context, relations []uint32) error {
	writers, err := s.row(ctx, `WITH l AS MATERIALIZED (TABLE pg_locks)
		SELECT ARRAY(SELECT transactionid FROM l WHERE transactionid IS NOT NULL AND granted AND virtualtransaction IN (
			SELECT virtualtransaction FROM l WHERE relation = ANY ($1::oid[]) AND mode NOT IN ('AccessShareLock', 'RowShareLock')))`, arrayOf(relations))
	if err != nil {
		return err
	}
	return s.await(ctx, "SELECT NOT EXISTS (SELECT FROM pg_locks WHERE transactionid = ANY ($1::xid[]))", writers[0])
}

// await repeats a query until it returns true.
func (s *session) await(ctx context.Context, query, argument string) error {
	defer s.waiting(nil)
	pause := backoff.Backoff{Initial: firstPause, Max: time.Second / 4}
	for {
		row, err := s.row(ctx, query, argument)
		if err != nil || row[0] == yes {
			return err
		}
		s.waiting(errOlder)
		if err := pause.Wait(ctx); err != nil {
			return err
		}
	}
}
