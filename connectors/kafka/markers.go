package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file has the requests that find and write the markers which end a transaction in a partition.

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
		if f.err != nil {
			return m, fmt.Errorf("list the partitions of topic %s: %w", t.Topic.Name, f.err)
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

// checkLeaders returns an error unless all partitions of the open transaction of an id have a leader,
// or the brokers are too old to tell. An abort skips the others as a commit does, and leaves the
// transaction hanging there.
func (e *ender) checkLeaders(ctx context.Context, name string) error {
	d, err := e.describe(ctx, name)
	if withheld(err) || errors.Is(err, kerr.TransactionalIDNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	var topics []writtenTopic
	for topic := range d.Topics {
		topics = append(topics, writtenTopic{Topic: topicIdentity{Name: topic}})
	}
	found, err := findTopics(ctx, e.client.Broker(int(d.Coordinator)), topics) // see coordinatorsTopics
	for topic, numbers := range d.Topics {
		for number := range numbers {
			if found[topic].leaderless[number] {
				return fmt.Errorf("%v has no leader", partition{topic, number})
			}
		}
	}
	return err
}
