package kafka

import (
	"context"
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/operator"
)

// This file confirms that a commit has reached all partitions of its transaction. The coordinator
// answers a commit before it writes the markers, and skips each partition that has no leader then
// (KAFKA-20734). The transaction hangs there without a timeout, and the next marker of its producer
// decides it, which may be an abort. So a transaction stays in the state, and its id is not used
// again, until the commit is confirmed.

// extent says where the records of a prepared transaction are. It is an element of the sink's state
// "transaction-extents". Snapshots of earlier releases have none; see watchdog.
//
// NB: persisted, with the types of its fields; they never change.
type extent struct {
	Name          string // transactional id
	TimeoutMillis int32  // with which the job registers the id
	Topics        []extentTopic
}

// extentTopic has the partitions of one topic in which a transaction has records.
type extentTopic struct {
	Topic      topicIdentity
	Partitions []extentPartition
}

// extentPartition is where a transaction begins in a partition.
type extentPartition struct {
	Number int32
	Epoch  int32 // a leader epoch from before the commit; -1 if not known
	First  int64 // the offset of the first record
}

// confirmation follows the commit of one transaction, in its own goroutine.
type confirmation struct {
	prepared
	extent extent
	begun  time.Time
	// last is the last transaction of the id that was to write the markers: prepared, or that of complete.
	last prepared
	// done is closed when the transaction is open in no partition, or is lost.
	done chan struct{}
	lost string // why the brokers have aborted the rest of it; valid after done
	// doubt receives a partition if the job has long been unable to tell its state.
	doubt chan partition
}

// doubtAfter is how long the last commit of a job waits for other transactions that hide the state
// of its own. Those of the job's other subtasks end within that time.
const doubtAfter = 2 * recheckAfter

// failingAfter is how long a confirmation may fail before the sink warns. Elections take less.
const failingAfter = time.Minute

// run returns when the commit is confirmed or lost, or ctx is done.
func (c *confirmation) run(ctx context.Context, e *ender, rt *operator.Runtime, uid string) {
	poll := backoff.Backoff{Initial: 20 * time.Millisecond, Max: time.Second}
	var hiddenSince time.Time
	for warned := false; ; {
		m, err := c.check(ctx, e)
		if c.lost != "" || err == nil && len(m.missing)+len(m.leaderless)+len(m.hidden) == 0 {
			close(c.done)
			return
		}
		if len(m.missing) > 0 {
			err = c.complete(ctx, e, m.missing)
			rt.Log.Info("a commit has not reached all partitions; repeating it", "transaction", c.Name, "partitions", len(m.missing), "error", err)
		}
		var obstacle string
		switch {
		case len(m.leaderless) > 0:
			obstacle = fmt.Sprintf("%v has no leader", m.leaderless[0])
		case err != nil && ctx.Err() == nil && time.Since(c.begun) > failingAfter:
			obstacle = fmt.Sprintf("the sink can't confirm that (%v)", err)
		}
		if obstacle != "" && !warned {
			warned = true
			rt.Warn(uid, fmt.Sprintf("transaction %s (%d records) is committed, but %s, so the transaction may still be open in a partition. "+
				"The sink completes it as soon as it can, and a stop waits for that. Do not abort it with Kafka's tools. "+
				"If the job is cancelled or fails before then, start it again, or consumers will not get past it", c.Name, c.Records, obstacle))
		}
		switch {
		case err != nil || len(m.hidden) == 0 || len(m.missing)+len(m.leaderless) > 0:
			hiddenSince = time.Time{}
		case hiddenSince.IsZero():
			hiddenSince = time.Now()
		case time.Since(hiddenSince) > doubtAfter && len(c.doubt) == 0:
			c.doubt <- m.hidden[0]
		}
		if poll.Wait(ctx) != nil {
			return
		}
	}
}

// check returns the markers that are not confirmed, or sets c.lost.
func (c *confirmation) check(ctx context.Context, e *ender) (markers, error) {
	// A repeated commit returns when the coordinator has written or skipped all markers.
	why, err := e.whyLost(ctx, c.last, false, e.end(ctx, c.last, true))
	if err != nil {
		return markers{}, err
	}
	// An id is empty if complete has not begun its transaction, or an operator has registered it.
	if c.last != c.prepared && why != "" && why != fenced && why != abortedIn(empty) {
		c.lost = why
		return markers{}, nil
	}
	m, err := e.findMarkers(ctx, c.prepared, c.extent)
	if why == forgotten && len(m.missing) > 0 { // nobody can write a marker for its producer any more
		c.lost = why
	}
	return m, err
}

// complete commits the transaction in the partitions that lack its marker.
func (c *confirmation) complete(ctx context.Context, e *ender, partitions []partition) error {
	d, err := e.describe(ctx, c.Name)
	switch {
	case tooOld(err): // with the first protocol a commit leaves the epoch as it is
	case err != nil:
		return err
	default:
		c.last = prepared{Name: c.Name, ProducerID: c.ProducerID, Epoch: d.ProducerEpoch}
	}
	return e.writeMarkers(ctx, c.last, partitions, true)
}

// confirm begins to confirm the commit of p.
func (t *transactions) confirm(p prepared) {
	c := &confirmation{prepared: p, last: p, extent: t.extents[p.Name], begun: time.Now(), done: make(chan struct{}), doubt: make(chan partition, 1)}
	t.unconfirmed = append(t.unconfirmed, c)
	if len(c.extent.Topics) == 0 {
		close(c.done)
		return
	}
	rt, uid := t.setup.Runtime(), t.setup.UID()
	t.done.Go(func() { c.run(t.session.ctx, t.ender, rt, uid) })
}

// dropConfirmed forgets the transactions whose commits are confirmed. It waits for a commit that has
// just been made, so that frequent checkpoints need no more ids than rare ones.
func (t *transactions) dropConfirmed() error {
	var left []*confirmation
	for _, c := range t.unconfirmed {
		select {
		case <-c.done:
		case <-time.After(askTimeout - time.Since(c.begun)):
		}
		select {
		case <-c.done:
		default:
			left = append(left, c)
			continue
		}
		if c.lost == "" {
			t.names.committed(c.prepared, t.barrier)
		} else if err := t.lost(c.prepared, c.lost); err != nil {
			return err
		}
	}
	t.unconfirmed = left
	return nil
}

// awaitConfirmed waits for all confirmations. The last commit of a job needs it, because no later
// attempt would complete the transactions.
func (t *transactions) awaitConfirmed() error {
	var doubts []string
	for _, c := range t.unconfirmed {
		select {
		case <-c.done:
		case at := <-c.doubt:
			doubts = append(doubts, fmt.Sprintf("transaction %s (%d records) is committed, but may still be open in %v, whose leader has changed", c.Name, c.Records, at))
		case <-t.session.ctx.Done():
			return t.session.classify(t.session.ctx.Err())
		}
	}
	if len(doubts) > 0 {
		t.setup.Runtime().Warn(t.setup.UID(), firstOf(doubts)+". An older transaction is open there, so the sink needs the permission Read on the topic to tell. "+
			"If consumers stop at this transaction, start the job again from its last snapshot")
	}
	return t.dropConfirmed()
}
