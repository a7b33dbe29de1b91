package kafka

import (
	"cmp"
	"slices"
	"time"
)

// A ledger forgets the topics that were written longest ago when it exceeds one of these limits.
const (
	ledgerTopics     = 256
	ledgerPartitions = 4096
)

// ledger says how far a subtask of a sink has written. It is an element of the sink's state
// "kafka-written". That of subtask 0 also covers earlier attempts and jobs.
//
// NB: persisted, with the types of its fields; they never change.
type ledger struct {
	Topics []writtenTopic
	// Committed has the last committed transactions, oldest first. A copy of the brokers' data may
	// have all of their records, but not their commits.
	Committed  []prepared
	Production []topicIdentity // in a drill, the topics of the original job
	Late       bool            // the ledger was begun after a restore
}

// topicIdentity tells a topic from others of the same name. ID and Cluster are "" if not known.
type topicIdentity struct{ Name, ID, Cluster string }

// writtenTopic is a topic of a sink.
type writtenTopic struct {
	Topic      topicIdentity
	At         time.Time          // of the barrier after the last record
	Partitions []writtenPartition // those with records of the sink, sorted
}

// writtenPartition is the position after the last record that the brokers have acknowledged.
type writtenPartition struct {
	Number int32
	Epoch  int32 // the leader epoch of the record or a later one; -1 if not known
	End    int64
}

// topic returns the entry of a topic, and adds it if there is none.
func (l *ledger) topic(name string) *writtenTopic {
	i := slices.IndexFunc(l.Topics, func(t writtenTopic) bool { return t.Topic.Name == name })
	if i < 0 {
		i = len(l.Topics)
		l.Topics = append(l.Topics, writtenTopic{Topic: topicIdentity{Name: name}})
	}
	return &l.Topics[i]
}

// partition returns the entry of a partition, and adds it if there is none.
func (t *writtenTopic) partition(number int32) *writtenPartition {
	i, found := slices.BinarySearchFunc(t.Partitions, number, func(p writtenPartition, n int32) int { return cmp.Compare(p.Number, n) })
	if !found {
		t.Partitions = slices.Insert(t.Partitions, i, writtenPartition{Number: number, Epoch: -1})
	}
	return &t.Partitions[i]
}

// identify sets the identity of t, and drops the offsets if they are from another topic.
func (t *writtenTopic) identify(now topicIdentity) {
	if t.Topic.differs(now) {
		t.Partitions = nil
	}
	if now.ID != "" || now.Cluster != "" {
		t.Topic = now
	}
}

// differs reports whether two topics of one name are known to be different topics.
func (t topicIdentity) differs(u topicIdentity) bool {
	if t.ID != "" && u.ID != "" {
		return t.ID != u.ID
	}
	return t.Cluster != "" && u.Cluster != "" && t.Cluster != u.Cluster
}

// uniteLedgers returns one ledger for several. It shares no memory with them.
func uniteLedgers(all []ledger) ledger {
	united := ledger{Late: true}
	var topics []writtenTopic
	for _, l := range all {
		topics = append(topics, l.Topics...)
		united.Committed = append(united.Committed, l.Committed...)
		united.Late = united.Late && l.Late
		for _, t := range l.Production {
			if !slices.Contains(united.Production, t) {
				united.Production = append(united.Production, t)
			}
		}
	}
	slices.SortStableFunc(united.Committed, func(p, q prepared) int { return p.Begun.Compare(q.Begun) })
	slices.SortStableFunc(topics, func(t, u writtenTopic) int { return t.At.Compare(u.At) })
	for _, from := range topics {
		t := united.topic(from.Topic.Name)
		t.identify(from.Topic)
		t.At = from.At
		for _, p := range from.Partitions {
			highest := t.partition(p.Number)
			if p.End > highest.End {
				*highest = p
			}
		}
	}
	return united
}

// blank reports whether the sink may have written records although the ledger has no offsets.
func (l *ledger) blank() bool {
	return l.Late && !slices.ContainsFunc(l.Topics, func(t writtenTopic) bool { return len(t.Partitions) > 0 })
}

// bound applies the limits of a ledger. The topic that was written last always stays.
func (l *ledger) bound() {
	slices.SortStableFunc(l.Topics, func(t, u writtenTopic) int { return u.At.Compare(t.At) })
	partitions := 0
	for i, t := range l.Topics {
		partitions += len(t.Partitions)
		if i == ledgerTopics || i > 0 && partitions > ledgerPartitions {
			l.Topics = slices.Delete(l.Topics, i, len(l.Topics))
			return
		}
	}
}

// noteCommit keeps the last transaction of each id, for as many ids as the subtasks usually have.
func (l *ledger) noteCommit(p prepared, parallelism int) {
	l.Committed = slices.DeleteFunc(l.Committed, func(q prepared) bool { return q.Name == p.Name })
	l.Committed = append(l.Committed, p)
	l.Committed = l.Committed[max(0, len(l.Committed)-4*(parallelism+1)):]
}
