package cdc

import (
	"errors"
	"fmt"
	"maps"

	"github.com/weirstream/weir/stream"
)

// lsn is a position in the server's write-ahead log.
type lsn uint64

// String returns the position as the server writes it.
func (l lsn) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

func parseLSN(text string) (lsn, error) {
	var high, low uint32
	if _, err := fmt.Sscanf(text, "%X/%X", &high, &low); err != nil {
		return 0, fmt.Errorf("parse the log position %q: %w", text, err)
	}
	return lsn(high)<<32 | lsn(low), nil
}

// transaction identifies a transaction, even among the logs of a server that was restored from a snapshot of its disk.
type transaction struct {
	commit lsn    // the start of its commit record; 0: none
	time   uint64 // of the commit, as the server writes it
}

// position is how far the log has been emitted. The log positions of rows can't serve, because rows
// share them, and because transactions arrive in the order of their commits.
type position struct {
	end  lsn         // the transactions whose commit record begins before it are emitted
	last transaction // of those that matter; see cursor
	// Of the next transaction, steps are emitted; none if next is zero. They are counted for each
	// relation, so that they stay valid when the job reads other tables.
	next  transaction
	steps map[uint32]uint64
}

// stepsOfRow is the number of steps of each changed row. A changed key is a delete and an insert.
const stepsOfRow = 2

func (p *position) setSteps(relation uint32, steps uint64) {
	if p.steps == nil {
		p.steps = map[uint32]uint64{}
	}
	p.steps[relation] = steps
}

// errDiverged means that the server does not send again what it has sent before.
var errDiverged = errors.New("the server's log differs from the one that the job has read, " +
	"so it has lost commits that the job has read, by a failover or a restore from a backup")

// cursor follows the transactions that the server sends, and tells which steps are new. The stream
// begins at the slot's position, which may be before at. The server decodes that part anyway, and it
// shows whether this is still the same log: at.last must come again, and then no other transaction that
// matters. A transaction matters if it has a mark or a change that the job reads. Others may come and go.
type cursor struct {
	at      position
	replays bool // the stream has not reached at
	found   bool // at.last has come again, or is before the slot

	open    transaction
	matters bool
	steps   map[uint32]uint64
}

func newCursor(at position, slot lsn) cursor {
	at.steps = maps.Clone(at.steps)
	return cursor{at: at, replays: true, found: at.last.commit < slot, steps: map[uint32]uint64{}}
}

// reach notes that all transactions before end were sent.
func (c *cursor) reach(end lsn) error {
	if c.replays && end >= max(c.at.end, c.at.next.commit) {
		if c.replays = false; !c.found {
			return errDiverged
		}
	}
	return nil
}

// begin opens a transaction.
func (c *cursor) begin(t transaction) error {
	if c.open.commit != 0 || t.commit == 0 || !c.replays && t.commit < c.at.end {
		return fmt.Errorf("transaction %v is out of order at %v", t.commit, c.at.end)
	}
	c.open = t
	c.matters = t == c.at.next
	c.found = c.found || t == c.at.last
	clear(c.steps)
	if err := c.reach(t.commit); err != nil || !c.replays && c.at.next.commit != 0 && t != c.at.next {
		return errDiverged
	}
	return nil
}

// matter notes that the open transaction matters.
func (c *cursor) matter() error {
	if c.replays && c.open.commit > c.at.last.commit {
		return errDiverged
	}
	c.matters = true
	return nil
}

// row takes the steps of a row of the open transaction. It returns the number of the last one, and how many are new.
func (c *cursor) row(relation uint32) (step, fresh uint64) {
	step = c.steps[relation] + stepsOfRow
	c.steps[relation] = step
	emitted := c.at.steps[relation]
	if c.replays || step <= emitted {
		return step, 0
	}
	c.at.next = c.open
	c.at.setSteps(relation, step)
	return step, step - emitted
}

// finish closes the open transaction, whose commit record ends at end.
func (c *cursor) finish(end lsn) error {
	open := c.open
	if open.commit == 0 || end <= open.commit {
		return fmt.Errorf("the end of a transaction at %v is out of order", end)
	}
	c.open = transaction{}
	if c.replays {
		return nil
	}
	if !maps.Equal(c.steps, c.at.steps) {
		return errDiverged
	}
	if c.matters {
		c.at.last = open
	}
	c.at.end = end
	c.at.next = transaction{}
	clear(c.at.steps)
	return nil
}

// sent notes that the server has sent all transactions before end. Without it, a quiet table would
// retain the log of all others.
func (c *cursor) sent(end lsn) error {
	if c.open.commit != 0 {
		return nil
	}
	if err := c.reach(end); err != nil || c.at.next.commit != 0 && end > c.at.next.commit {
		return errDiverged
	}
	if c.at.next.commit == 0 {
		c.at.end = max(c.at.end, end)
	}
	return nil
}

// unconfirmed has the positions of the checkpoints of this attempt, oldest first. It is no state: an
// attempt confirms nothing until all checkpoints of earlier attempts and jobs are gone.
type unconfirmed []checkpointed

type checkpointed struct {
	id  stream.CheckpointID
	end lsn
}

// release returns a position that no checkpoint from oldest on is behind, or 0 if there is no new one.
func (u *unconfirmed) release(oldest stream.CheckpointID) (end lsn) {
	for len(*u) > 0 && (*u)[0].id <= oldest {
		end, *u = (*u)[0].end, (*u)[1:]
	}
	return end
}
