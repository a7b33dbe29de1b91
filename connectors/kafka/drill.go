package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir/operator"
)

// This file keeps the sink of a drill from writing to a topic of the original job. The state does
// not name the topic, except in a sink of changes, so the sink asks the brokers who writes to it.

const otherTopic = "give the drill arguments after -- that change kafka.Topics or kafka.Brokers of this sink"

// checkDrill is called before the first record for a topic. In a drill it returns a fatal error if
// the topic is the original job's, and warns if the topic has records of unknown origin.
func (w *writer[T]) checkDrill(client *kgo.Client, topic string) error {
	rt := w.setup.Runtime()
	if !rt.Drill || topic == "" || slices.Contains(w.drilled, topic) {
		return nil
	}
	admin := kadm.NewClient(client)
	topics, err := admin.ListTopics(w.session.ctx, topic)
	err = cmp.Or(err, topics[topic].Err)
	if err == nil {
		err = w.checkWriters(admin, topics[topic])
	}
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return w.session.classify(fmt.Errorf("write to topic %s in a drill: %w", topic, err))
	}
	w.drilled = append(w.drilled, topic)
	return nil
}

func (w *writer[T]) checkWriters(admin *kadm.Client, topic kadm.TopicDetail) error {
	rt := w.setup.Runtime()
	if rt.OnCopy && w.pinned != nil && slices.ContainsFunc(w.pinned.list.Get(), func(l layout) bool { return l.ID == topic.ID.String() }) {
		return operator.Fatal(errors.New("it is the topic of the original job; " + otherTopic))
	}
	names, err := w.writersOf(admin, topic.Topic)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !strings.HasPrefix(jobOf(name, w.setup.UID()), drillMark) {
			return operator.Fatal(fmt.Errorf("a job that is no drill writes to it, with the transactional id %s; %s", name, otherTopic))
		}
	}
	if len(names) > 0 || !rt.OnCopy || topic.Topic == w.topic && rt.Subtask > 0 {
		return nil
	}
	ends, err := admin.ListEndOffsets(w.session.ctx, topic.Topic)
	for _, end := range ends[topic.Topic] {
		if end.Offset > 0 {
			rt.Warn(w.setup.UID(), fmt.Sprintf("the drill writes to topic %s, which has records already. "+
				"If it is production's topic or a mirror of it, cancel the drill, and %s", topic.Topic, otherTopic))
			return nil
		}
	}
	return err
}

// writersOf returns the transactional ids with which sinks of the same uid write to a topic. Without
// the ACL Read on the topic it finds only those that have an open transaction.
func (w *writer[T]) writersOf(admin *kadm.Client, topic string) (names []string, err error) {
	ctx := w.session.ctx
	listed, err := admin.ListTransactions(ctx, nil, nil)
	if err != nil && !withheld(err) {
		return nil, fmt.Errorf("list transactions: %w", err)
	}
	sinks := slices.DeleteFunc(listed.TransactionalIDs(), func(name string) bool { return jobOf(name, w.setup.UID()) == "" })
	if len(sinks) == 0 {
		return nil, nil
	}
	producers, err := activeProducers(ctx, admin, kadm.TopicsSet{topic: nil})
	if err != nil && !withheld(err) {
		return nil, err
	}
	described, err := admin.DescribeTransactions(ctx, sinks...)
	if err != nil {
		return nil, fmt.Errorf("describe transactions: %w", err)
	}
	for _, name := range sinks {
		_, open := described[name].Topics[topic]
		if open || slices.ContainsFunc(producers, func(p kadm.DescribedProducer) bool { return p.ProducerID == listed[name].ProducerID }) {
			names = append(names, name)
		}
	}
	return names, nil
}
