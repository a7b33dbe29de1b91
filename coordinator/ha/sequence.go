package ha

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/weirstream/weir/internal/cluster/job"
)

// A transaction whose client has timed out may still be applied, even after later transactions of
// the same leader. That could move a counter backwards, or bring back the pointer of a checkpoint
// whose files are deleted. To prevent it, the transactions of a job form a chain. Each one requires
// that jobs/{id}/sequence holds the sequence number of its predecessor, and writes its own number
// there. A transaction that arrives out of order fails this condition. Metadata that belongs to no
// job, such as lineages, disposals and uploads, has one chain for each kind.
//
// After a transaction with an unknown result, the leader reads the sequence number again before it
// sends the next one. If the earlier transaction is still in flight, at most one of the two finds
// the predecessor that it expects.

// sequenceField is the key of a job's sequence number, relative to jobs/{id}/.
const sequenceField = "sequence"

// sequenceKey returns the key of a job's sequence number.
func sequenceKey(id job.ID) string { return jobKey(id, sequenceField) }

// chain holds the sequence number of the last transaction of one job, or of one kind of metadata
// that belongs to no job.
type chain struct {
	key string // the key that stores the sequence number

	mu sync.Mutex // held during a transaction, because the next one needs its sequence number
	// known is false if the field last must be read from the store before it is used.
	known bool
	last  []byte // nil before the first transaction
}

// chains holds all chains that this leader has used.
type chains struct {
	mu    sync.Mutex
	byKey map[string]*chain // by chain.key
	n     uint64            // counts the transactions of this leader
}

func (c *chains) of(key string) *chain {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey == nil {
		c.byKey = map[string]*chain{}
	}
	if c.byKey[key] == nil {
		c.byKey[key] = &chain{key: key}
	}
	return c.byKey[key]
}

func (c *chains) next(e Epoch) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
	return fmt.Appendf(nil, "%d.%d", e, c.n)
}

func (c *chains) drop(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byKey, key)
}

// commit applies t as the next transaction in the job's chain. The parameter what describes t in
// errors.
func (j *Jobs) commit(ctx context.Context, id job.ID, what string, t Txn) error {
	return j.commitChained(ctx, sequenceKey(id), what, t, false)
}

// commitLast applies t as the last transaction of the job, and deletes the job's sequence number.
func (j *Jobs) commitLast(ctx context.Context, id job.ID, what string, t Txn) error {
	err := j.commitChained(ctx, sequenceKey(id), what, t, true)
	if err == nil {
		j.chains.drop(sequenceKey(id))
	}
	return err
}

// commitChained applies t as the next transaction in the chain whose sequence number is at key. It
// retries if a delayed earlier transaction has changed the sequence number in the meantime. If
// final is set, it deletes the key.
func (j *Jobs) commitChained(ctx context.Context, key, what string, t Txn, final bool) error {
	if j.lead == nil {
		panic("weir: BUG: " + what + " through a read-only view")
	}
	c := j.chains.of(key)
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		if err := j.readSequence(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		number := j.chains.next(j.lead.Epoch())
		err := j.kv.Commit(ctx, j.lead, c.link(t, number, final))
		switch {
		case err == nil:
			c.last = number
			return nil
		case errors.Is(err, ErrConflict):
			// Either a condition of t failed, or an earlier transaction was applied late. Only the
			// latter changes the sequence number.
			before := c.last
			c.known = false
			if err := j.readSequence(ctx, c); err != nil {
				return fmt.Errorf("%s: %w", what, err)
			}
			if !bytes.Equal(before, c.last) {
				continue
			}
		default:
			c.known = false
		}
		return fmt.Errorf("%s: %w", what, err)
	}
}

// link adds two things to t: the condition that the chain's last sequence number is unchanged, and
// a put of t's own number. If final is set, t deletes the sequence number instead of putting it.
func (c *chain) link(t Txn, number []byte, final bool) Txn {
	key := c.key
	if c.last == nil {
		t.Absent = append(t.Absent[:len(t.Absent):len(t.Absent)], key)
	} else {
		t.Equal = append(t.Equal[:len(t.Equal):len(t.Equal)], Entry{key, c.last})
	}
	if final {
		t.Deletes = append(t.Deletes[:len(t.Deletes):len(t.Deletes)], key)
	} else {
		t.Puts = append(t.Puts[:len(t.Puts):len(t.Puts)], Entry{key, number})
	}
	return t
}

// readSequence reads the chain's last sequence number from the store, unless it is already known.
// If the read fails, the result of the previous transaction remains unknown.
func (j *Jobs) readSequence(ctx context.Context, c *chain) error {
	if c.known {
		return nil
	}
	last, err := j.kv.Get(ctx, c.key)
	switch {
	case errors.Is(err, ErrNotFound):
		last = nil
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	case len(last) == 0:
		return fmt.Errorf("%s is empty", c.key)
	}
	c.known, c.last = true, last
	return nil
}
