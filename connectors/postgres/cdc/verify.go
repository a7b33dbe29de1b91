package cdc

import (
	"context"
	"fmt"
)

// slot is what the server says about the replication slot.
type slot struct {
	usable    bool // it is a permanent slot of pgoutput in this database
	lost      bool // the server has invalidated it
	confirmed lsn  // 0 while it is being created
}

// readSlot returns nil if there is no slot.
func (s *session) readSlot(ctx context.Context) (*slot, error) {
	// Only newer servers have invalidation_reason.
	row, err := s.row(ctx, `SELECT plugin = 'pgoutput' AND database = current_database() AND NOT temporary,
			wal_status = 'lost' OR to_jsonb(s) ->> 'invalidation_reason' IS NOT NULL, COALESCE(confirmed_flush_lsn, '0/0')
		FROM pg_replication_slots s WHERE slot_name = $1`, s.slot)
	if row == nil {
		return nil, err
	}
	confirmed, err := parseLSN(row[2])
	return &slot{row[0] == yes, row[1] == yes, confirmed}, err
}

// verify describes the table, and refuses it unless the slot has all changes from the position at
// on, and these continue the rows of o.
func (s *session) verify(ctx context.Context, o *origin, at lsn) (*table, error) {
	t, err := s.verifyTable(ctx, o)
	if err != nil {
		return nil, err
	}
	_, err = s.verifySlot(ctx, t, at)
	return t, err
}

func (s *session) verifyTable(ctx context.Context, o *origin) (*table, error) {
	t, err := s.describe(ctx, o.publication)
	if err != nil {
		return nil, err
	}
	if err := s.sameServer(o, t.server); err != nil {
		return nil, err
	}
	if err := t.resolve(s.mapping.row.names); err != nil {
		return nil, err
	}
	if err := o.contradiction(t.facts()); err != nil {
		return nil, s.reload("%w", err)
	}
	if t.inherited {
		return nil, refuse("another table inherits from it, whose rows would be missing; end that with ALTER TABLE … NO INHERIT %s", t.name)
	}
	return t, nil
}

// verifySlot returns the confirmed position of the slot.
func (s *session) verifySlot(ctx context.Context, t *table, at lsn) (lsn, error) {
	if t.end < at {
		return 0, s.reload("the server's log ends at %v, before the job's position %v, so the server was restored from a backup", t.end, at)
	}
	slot, err := s.readSlot(ctx)
	switch {
	case err != nil:
		return 0, err
	case slot == nil:
		return 0, s.reload("replication slot %s does not exist, so the changes since the job's position %v are lost", s.slot, at)
	case !slot.usable:
		return 0, refuse("replication slot %s is not a slot of pgoutput in this database; give the source the name of the job's own slot", s.slot)
	case slot.lost:
		return 0, s.reload("the server has invalidated replication slot %s (see max_slot_wal_keep_size and idle_replication_slot_timeout), "+
			"so the changes since the job's position %v are lost", s.slot, at)
	case slot.confirmed == 0:
		return 0, fmt.Errorf("replication slot %s is being created: %w", s.slot, errBusy)
	case slot.confirmed > at && s.drill:
		return 0, s.reload("the job's state at %v is behind replication slot %s at %v, because the replica is older than "+
			"the checkpoints that the original job retains", at, s.slot, slot.confirmed)
	case slot.confirmed > at:
		return 0, s.reload("the job's state at %v is behind replication slot %s at %v, and the server would skip the changes in between: "+
			"the checkpoint or savepoint is too old, or another job uses the slot; start the last job that has read the slot again, by its id, "+
			"if it has left its state, and otherwise empty the copies of the table, which may have rows that this state does not know", at, s.slot, slot.confirmed)
	}
	return slot.confirmed, nil
}

// sameServer refuses another server than that of o. A new timeline may lack commits that the job has seen.
func (c *config) sameServer(o *origin, server string) error {
	if want := o.value(fact{subject: serverSubject}); server != want {
		return c.reload("this is another server, or it was promoted or restored: its system identifier and timeline are %s, and the job's state is from %s; "+
			"correct the address if it is wrong", server, want)
	}
	return nil
}
