package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weirstream/weir/operator"
)

// idleLookUp is how often a subtask without records looks for deleted topics.
const idleLookUp = 5 * time.Minute

// bookkeeper keeps the ledger of a subtask up to date.
type bookkeeper struct {
	ledger
	list     *operator.OperatorList[ledger]
	acks     acks
	lookedUp time.Time
	missing  map[string]time.Time // since when the brokers have not shown a topic
}

func newBookkeeper(setup *operator.Setup) *bookkeeper {
	name := unusedName(setup, "kafka-written")
	if !setup.MayDeclare(name) { // a user's sink may make at-least-once writers on demand
		return &bookkeeper{list: &operator.OperatorList[ledger]{}}
	}
	return &bookkeeper{list: setup.UnionList[ledger](name).MarkBookkeeping()}
}

// unusedName numbers the name of a state if necessary. A user's sink may wrap several Kafka sinks.
func unusedName(setup *operator.Setup, base string) string {
	used := map[string]bool{}
	for _, s := range setup.Declared() {
		used[s.Name] = true
	}
	name := base
	for n := 2; used[name]; n++ {
		name = fmt.Sprint(base, "-", n)
	}
	return name
}

// restore gives the restored offsets to subtask 0. A drill keeps only the identities of the topics.
func (b *bookkeeper) restore(rt *operator.Runtime) {
	b.ledger = uniteLedgers(b.list.Get())
	b.Late = b.Late && rt.Restored
	if !rt.Drill {
		b.Production = nil
	} else if rt.OnCopy {
		for _, t := range b.Topics {
			b.Production = append(b.Production, t.Topic)
		}
	}
	if rt.Drill && rt.OnCopy || rt.Subtask > 0 {
		b.Topics = nil
		b.Committed = nil
	}
}

// acks has the offsets that the brokers have acknowledged since the last barrier. It needs no
// lock: a client calls its callbacks one at a time, and the writer flushes the client before it
// reads acks or uses another client.
type acks struct {
	byTopic map[string][]span // indexed by partition; zero without a record
	topic   string            // of the last record
	spans   []span            // of that topic
}

func (a *acks) note(r *kgo.Record) {
	if r.Topic != a.topic {
		a.topic = r.Topic
		a.spans = a.byTopic[r.Topic]
	}
	if lacking := int(r.Partition) + 1 - len(a.spans); lacking > 0 {
		if a.byTopic == nil {
			a.byTopic = map[string][]span{}
		}
		a.spans = append(a.spans, make([]span, lacking)...)
		a.byTopic[r.Topic] = a.spans
	}
	s := &a.spans[r.Partition]
	if s.to == 0 {
		s.from = r.Offset
	}
	s.to = max(s.to, r.Offset+1)
}

// update puts the acknowledged offsets into the state. producer has written the records, and is
// flushed. The response to a write has no leader epoch, so update asks client for metadata. Without
// an answer, it keeps the offsets without epochs. It returns where the records since the last
// barrier begin.
func (b *bookkeeper) update(ctx context.Context, client, producer *kgo.Client, now time.Time) (written []extentTopic) {
	for name := range b.acks.byTopic {
		b.topic(name).At = now
	}
	var found map[string]foundTopic
	if len(b.acks.byTopic) > 0 || now.Sub(b.lookedUp) >= idleLookUp {
		timeout := askTimeout
		if slices.ContainsFunc(b.Topics, func(t writtenTopic) bool { return t.Topic.Cluster == "" }) {
			timeout *= 10 // offsets say little without the identity of their topic
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		found, _ = findTopics(ctx, client, b.Topics)
		b.lookedUp = now
		b.follow(found, now)
	}
	for name, spans := range b.acks.byTopic {
		t := b.topic(name)
		x := extentTopic{Topic: topicIdentity{Name: name, ID: found[name].ID}}
		for i, s := range spans {
			if s.to == 0 {
				continue
			}
			p := t.partition(int32(i))
			begin := extentPartition{Number: p.Number, Epoch: p.Epoch, First: s.from}
			p.End = s.to
			p.Epoch = -1
			if epoch, ok := found[name].epochs[p.Number]; ok {
				_, seen, _ := producer.PartitionLeader(name, p.Number) // either may lag behind an election
				p.Epoch = max(epoch, seen)
			}
			// The epoch of an earlier barrier is safer, because the coordinator may not know a new leader yet.
			if begin.Epoch < 0 {
				begin.Epoch = p.Epoch
			}
			x.Partitions = append(x.Partitions, begin)
		}
		written = append(written, x)
	}
	b.acks = acks{}
	b.bound()
	stored := b.ledger
	stored.Committed = slices.Clone(b.Committed) // a commit may precede the snapshot
	b.list.Set([]ledger{stored})
	return written
}

// follow updates the identities of the topics, and forgets deleted ones; see recheckAfter.
func (b *bookkeeper) follow(found map[string]foundTopic, now time.Time) {
	missing := map[string]time.Time{}
	var kept []writtenTopic
	for _, t := range b.Topics {
		name := t.Topic.Name
		f, answered := found[name]
		switch {
		case answered && f.err == nil:
			t.identify(f.topicIdentity)
		case f.hidden() && b.acks.byTopic[name] == nil:
			since, ok := b.missing[name]
			if !ok {
				since = now
			}
			if now.Sub(since) >= recheckAfter {
				continue
			}
			missing[name] = since
		}
		kept = append(kept, t)
	}
	b.Topics = kept
	b.missing = missing
}

// foundTopic is what the brokers say about a topic.
type foundTopic struct {
	topicIdentity
	epochs     map[int32]int32 // the leader epoch of each partition
	leaderless map[int32]bool
	err        error
}

// hidden reports whether the topic does not exist, or the job may not see it.
func (f foundTopic) hidden() bool {
	return errors.Is(f.err, kerr.UnknownTopicOrPartition) || errors.Is(f.err, kerr.TopicAuthorizationFailed)
}

// findTopics asks for the metadata of topics. Unlike package kadm it uses no cache, and a missing
// ACL affects only its topic.
func findTopics(ctx context.Context, client kmsg.Requestor, topics []writtenTopic) (map[string]foundTopic, error) {
	if len(topics) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	for _, t := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: new(t.Topic.Name)})
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("list topics: %w", err)
	}
	found := map[string]foundTopic{}
	for _, t := range resp.Topics {
		f := foundTopic{epochs: map[int32]int32{}, leaderless: map[int32]bool{}, err: kerr.ErrorForCode(t.ErrorCode)}
		if t.Topic != nil {
			f.Name = *t.Topic
		}
		if resp.ClusterID != nil {
			f.Cluster = *resp.ClusterID
		}
		if t.TopicID != [16]byte{} {
			f.ID = kadm.TopicID(t.TopicID).String()
		}
		for _, p := range t.Partitions {
			f.epochs[p.Partition] = p.LeaderEpoch
			if p.Leader < 0 {
				f.leaderless[p.Partition] = true
			}
		}
		found[f.Name] = f
	}
	return found, nil
}
