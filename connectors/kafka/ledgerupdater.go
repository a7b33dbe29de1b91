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

// ledgerUpdater keeps the ledger of a subtask up to date.
type ledgerUpdater struct {
	ledger
	list     *operator.OperatorList[ledger]
	acks     acks
	lookedUp time.Time
	missing  map[string]time.Time // since when the brokers have not shown a topic
}

func newLedgerUpdater(setup *operator.Setup) *ledgerUpdater {
	name := unusedName(setup, "kafka-written")
	if !setup.MayDeclare(name) { // a user's sink may make at-least-once writers on demand
		return &ledgerUpdater{list: &operator.OperatorList[ledger]{}}
	}
	return &ledgerUpdater{list: setup.UnionList[ledger](name).MarkBookkeeping()}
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
func (u *ledgerUpdater) restore(rt *operator.Runtime) {
	u.ledger = uniteLedgers(u.list.Get())
	u.Late = u.Late && rt.Restored
	if !rt.Drill {
		u.Production = nil
	} else if rt.OnCopy {
		for _, t := range u.Topics {
			u.Production = append(u.Production, t.Topic)
		}
	}
	if rt.Drill && rt.OnCopy || rt.Subtask > 0 {
		u.Topics = nil
		u.Committed = nil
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
func (u *ledgerUpdater) update(ctx context.Context, client, producer *kgo.Client, now time.Time) (written []extentTopic) {
	for name := range u.acks.byTopic {
		u.topic(name).At = now
	}
	var found map[string]foundTopic
	if len(u.acks.byTopic) > 0 || now.Sub(u.lookedUp) >= idleLookUp {
		timeout := askTimeout
		if slices.ContainsFunc(u.Topics, func(t writtenTopic) bool { return t.Topic.Cluster == "" }) {
			timeout *= 10 // offsets say little without the identity of their topic
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		found, _ = findTopics(ctx, client, u.Topics)
		u.lookedUp = now
		u.follow(found, now)
	}
	for name, spans := range u.acks.byTopic {
		t := u.topic(name)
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
	u.acks = acks{}
	u.bound()
	stored := u.ledger
	stored.Committed = slices.Clone(u.Committed) // a commit may precede the snapshot
	u.list.Set([]ledger{stored})
	return written
}

// follow updates the identities of the topics, and forgets deleted ones; see recheckAfter.
func (u *ledgerUpdater) follow(found map[string]foundTopic, now time.Time) {
	missing := map[string]time.Time{}
	var kept []writtenTopic
	for _, t := range u.Topics {
		name := t.Topic.Name
		f, answered := found[name]
		switch {
		case answered && f.err == nil:
			t.identify(f.topicIdentity)
		case f.hidden() && u.acks.byTopic[name] == nil:
			since, ok := u.missing[name]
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
	u.Topics = kept
	u.missing = missing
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
