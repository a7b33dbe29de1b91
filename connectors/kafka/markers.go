package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weirstream/weir/internal/backoff"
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
	// done is closed when the transaction is open in no partition, or is lost.
	done chan struct{}
	lost string // why the brokers have aborted the rest of it; valid after done
	// doubt receives a partition if the job has long been unable to tell its state.
	doubt chan partition
}

// doubtAfter is how long the last commit of a job waits for other transactions that hide the state
// of its own. Those of the job's other subtasks end within that time.
const doubtAfter = 2 * recheckAfter

// run returns when the commit is confirmed, or ctx is done.
func (c *confirmation) run(ctx context.Context, e *ender, rt *operator.Runtime, uid string) {
	poll := backoff.Backoff{Initial: 20 * time.Millisecond, Max: time.Second}
	last := c.prepared // the last transaction of the id that was to write the markers
	var hiddenSince time.Time
	for warned := false; ; {
		// A repeated commit returns when the coordinator has written or skipped all markers.
		why, err := e.whyLost(ctx, last, false, e.end(ctx, last, true))
		if last != c.prepared && why != "" && why != fenced && why != abortedIn(empty) {
			c.lost = why
			close(c.done)
			return
		}
		var m markers
		if err == nil {
			m, err = e.findMarkers(ctx, c.prepared, c.extent)
		}
		if err == nil && len(m.missing)+len(m.leaderless)+len(m.hidden) == 0 {
			close(c.done)
			return
		}
		if len(m.leaderless) > 0 && !warned {
			warned = true
			rt.Warn(uid, fmt.Sprintf("transaction %s (%d records) is committed, but %v has no leader, so the transaction may still be open there. "+
				"The sink completes it when the leader is back, and a stop waits for that. Do not abort it with Kafka's tools. "+
				"If the job is cancelled or fails before then, start it again, or consumers will not get past it", c.Name, c.Records, m.leaderless[0]))
		}
		if len(m.missing) > 0 {
			err = c.complete(ctx, e, &last, m.missing)
			rt.Log.Info("a commit has not reached all partitions; repeating it", "transaction", c.Name, "partitions", len(m.missing), "error", err)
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

// complete commits the transaction in the partitions that lack its marker. It sets last to the
// transaction that does so, whose abort would lose the records.
func (c *confirmation) complete(ctx context.Context, e *ender, last *prepared, partitions []partition) error {
	d, err := e.describe(ctx, c.Name)
	switch {
	case tooOld(err): // with the first protocol a commit leaves the epoch as it is
	case err != nil:
		return err
	default:
		*last = prepared{Name: c.Name, ProducerID: c.ProducerID, Epoch: d.ProducerEpoch}
	}
	return e.writeMarkers(ctx, *last, partitions, true)
}

// writeMarkers commits or aborts what the producer of p has left open in partitions. It ends a
// transaction without records over them, for which p has the current epoch of the id.
func (e *ender) writeMarkers(ctx context.Context, p prepared, partitions []partition, commit bool) error {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.Name, p.ProducerID, p.Epoch
	for _, t := range setOf(partitions).Sorted() {
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	err := retryConcurrent(ctx, func() (code int16, _ error) {
		resp, err := req.RequestWith(ctx, e.client)
		if err != nil {
			return 0, err
		}
		for _, t := range resp.Topics {
			for _, r := range t.Partitions {
				code = cmp.Or(code, r.ErrorCode)
			}
		}
		return code, nil
	})
	if err != nil {
		return fmt.Errorf("add partitions to transaction %s: %w", p.Name, err)
	}
	return e.end(ctx, p, commit)
}

func setOf(partitions []partition) (set kadm.TopicsSet) {
	for _, p := range partitions {
		set.Add(p.topic, p.number)
	}
	return set
}

// markers has the partitions of a committed transaction in which its marker is not confirmed.
type markers struct {
	missing    []partition // the transaction is open there
	leaderless []partition
	hidden     []partition // an older transaction is open there, and the job may not ask for others
}

// findMarkers looks for the markers of p, which the coordinator has finished. The result may be
// incomplete if there is an error.
//
// A partition's stable offset is the first offset of its oldest open transaction, so it tells
// whether p is open, unless an older one is. Then an unchanged leader epoch shows that the
// coordinator had no reason to skip the marker. DescribeProducers is the last resort, because it
// needs the permission Read, and its response grows with the number of producers.
func (e *ender) findMarkers(ctx context.Context, p prepared, x extent) (m markers, _ error) {
	found, err := e.coordinatorsTopics(ctx, p.Name, x)
	if err != nil {
		return m, err
	}
	var led []partition
	begins := map[partition]extentPartition{}
	for _, t := range x.Topics {
		f := found[t.Topic.Name]
		if f.hidden() || t.Topic.differs(f.topicIdentity) { // the topic was deleted
			continue
		}
		for _, begin := range t.Partitions {
			at := partition{t.Topic.Name, begin.Number}
			begins[at] = begin
			if f.leaderless[at.number] {
				m.leaderless = append(m.leaderless, at)
			} else {
				led = append(led, at)
			}
		}
	}
	stable, err := e.stableOffsets(ctx, led)
	var unclear []partition
	for at, offset := range stable {
		switch begin := begins[at]; {
		case offset == begin.First:
			m.missing = append(m.missing, at)
		case offset < begin.First && found[at.topic].epochs[at.number] != begin.Epoch:
			unclear = append(unclear, at)
		}
	}
	open, openErr := e.openProducers(ctx, unclear)
	if withheld(openErr) {
		m.hidden = unclear
		return m, err
	}
	for _, o := range open {
		if at := (partition{o.Topic, o.Partition}); o.ProducerID == p.ProducerID && o.CurrentTxnStartOffset <= begins[at].First {
			m.missing = append(m.missing, at)
		}
	}
	return m, cmp.Or(err, openErr)
}

// coordinatorsTopics returns the metadata of the topics of x as the coordinator of an id has it.
// Another broker may not know yet that a leader is gone.
func (e *ender) coordinatorsTopics(ctx context.Context, name string, x extent) (map[string]foundTopic, error) {
	coordinator := kadm.NewClient(e.client).FindTxnCoordinators(ctx, name)[name]
	if coordinator.Err != nil {
		return nil, fmt.Errorf("find the coordinator of transaction %s: %w", name, coordinator.Err)
	}
	var topics []writtenTopic
	for _, t := range x.Topics {
		topics = append(topics, writtenTopic{Topic: t.Topic})
	}
	return findTopics(ctx, e.client.Broker(int(coordinator.NodeID)), topics)
}

// stableOffsets returns the last stable offsets of partitions, and an error if some are missing.
// Unlike package kadm it does not wait for the brokers of a topic's other partitions.
func (e *ender) stableOffsets(ctx context.Context, partitions []partition) (map[partition]int64, error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = 1 // read committed
	for _, t := range setOf(partitions).Sorted() {
		topic := kmsg.ListOffsetsRequestTopic{Topic: t.Topic}
		for _, number := range t.Partitions {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = number, logEnd
			topic.Partitions = append(topic.Partitions, p)
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, e.client)
	if resp == nil {
		return nil, err
	}
	stable := map[partition]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode))
			if p.ErrorCode == 0 {
				stable[partition{t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	return stable, err
}

// openProducers returns the producers that have an open transaction in one of the partitions.
func (e *ender) openProducers(ctx context.Context, partitions []partition) ([]kadm.DescribedProducer, error) {
	if len(partitions) == 0 { // package kadm would describe all
		return nil, nil
	}
	all, err := kadm.NewClient(e.client).DescribeProducers(ctx, setOf(partitions))
	all.EachPartition(func(p kadm.DescribedProducersPartition) { err = errors.Join(err, p.Err) })
	return slices.DeleteFunc(all.SortedProducers(), func(p kadm.DescribedProducer) bool { return p.CurrentTxnStartOffset < 0 }), err
}

// checkLeaders returns an error if a partition of the open transaction of an id is known to have no
// leader. An abort would skip that partition as a commit does, and leave the transaction hanging.
func (e *ender) checkLeaders(ctx context.Context, name string) error {
	d, _ := e.describe(ctx, name) // without an answer the abort is tried
	var topics []writtenTopic
	for topic := range d.Topics {
		topics = append(topics, writtenTopic{Topic: topicIdentity{Name: topic}})
	}
	found, _ := findTopics(ctx, e.client, topics)
	for topic, numbers := range d.Topics {
		for number := range numbers {
			if found[topic].leaderless[number] {
				return fmt.Errorf("%v has no leader", partition{topic, number})
			}
		}
	}
	return nil
}

// confirm begins to confirm the commit of p.
func (t *transactions) confirm(p prepared) {
	c := &confirmation{prepared: p, extent: t.extents[p.Name], begun: time.Now(), done: make(chan struct{}), doubt: make(chan partition, 1)}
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
	for _, c := range t.unconfirmed {
		select {
		case <-c.done:
		case at := <-c.doubt:
			t.setup.Runtime().Warn(t.setup.UID(), fmt.Sprintf("transaction %s (%d records) is committed, but may still be open in %v, whose leader has changed. "+
				"An older transaction is open there, so the sink needs the permission Read on the topic to tell. "+
				"If consumers stop at this transaction, start the job again from its last snapshot", c.Name, c.Records, at))
		case <-t.session.ctx.Done():
			return t.session.classify(t.session.ctx.Err())
		}
	}
	return t.dropConfirmed()
}
