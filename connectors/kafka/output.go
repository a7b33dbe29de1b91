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
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir/internal/base/backoff"
)

// This file compares the ledger of a sink with the brokers of a recovery.

const (
	noOffsets    = "the snapshot has no offsets of the output, so if the topic is a copy, compare it with the snapshot's time"
	recoverOlder = "A recovery from an older snapshot writes them again, and also all other results since then"
)

// comparison is the difference between a ledger and the brokers.
type comparison struct {
	behind  []string // results that an older copy of the brokers' data lacks
	absent  []string // results in topics that are empty or missing in another cluster
	doubts  []string // why results can't be checked
	deleted []string // the same, for topics that were probably deleted
	// confirmed is the part of the ledger that the brokers have. The job continues with it, so that
	// the next recovery does not report the same loss.
	confirmed []writtenTopic
}

// lacks returns a clause for the results that are certainly missing, or "".
func (c *comparison) lacks() string { return firstOf(slices.Concat(c.behind, c.absent)) }

func firstOf(clauses []string) string {
	if len(clauses) > 1 {
		return fmt.Sprintf("%s (and likewise %d more)", clauses[0], len(clauses)-1)
	}
	return cmp.Or(clauses...)
}

// CheckTarget implements connector.TargetChecker.
func (w *writer[T]) CheckTarget() (lacks string, err error) {
	s := newSession(&w.config.connection, w.setup.Runtime(), w.setup.UID())
	defer s.cancel()
	client, err := s.connect()
	if err != nil {
		return "", err
	}
	defer client.Close()
	l := uniteLedgers(w.updater.list.Get())
	c, err := compareOutput(s, client, l.Topics)
	switch {
	case err != nil:
		return "", err
	case l.blank():
		return "", errors.New(noOffsets)
	case c.lacks() == "" && len(c.doubts)+len(c.deleted) > 0:
		return "", errors.New(firstOf(slices.Concat(c.doubts, c.deleted)))
	}
	return c.lacks(), nil
}

// openOutput restores the ledger, and checks the brokers of a drill or a recovery against it. behind
// means that the brokers run on an older copy of their data.
func (w *writer[T]) openOutput(client *kgo.Client) (behind bool, err error) {
	rt := w.setup.Runtime()
	u := w.updater
	u.restore(rt)
	if rt.OnCopy && !rt.Drill {
		c, err := compareOutput(w.session, client, u.Topics)
		if err != nil {
			return false, err
		}
		if rt.Subtask == 0 && u.blank() {
			c.doubts = append(c.doubts, noOffsets)
		}
		if c.lacks() != "" {
			rt.Warn(w.setup.UID(), fmt.Sprintf("the output lacks %s. %s", c.lacks(), recoverOlder))
		}
		if len(c.doubts) > 0 {
			rt.Warn(w.setup.UID(), "the output may lack results: "+firstOf(c.doubts))
		}
		for _, reason := range c.deleted {
			rt.Log.Warn("a topic of the sink is not checked", "reason", reason)
		}
		u.Topics = c.confirmed
		behind = len(c.behind) > 0
	}
	if w.topic != "" {
		u.topic(w.topic) // a drill must recognize it even if the sink has had no records
	}
	return behind, w.checkDrill(client, w.topic)
}

// compareOutput changes nothing. It waits for partitions that have no leader yet.
func compareOutput(s *session, client *kgo.Client, topics []writtenTopic) (*comparison, error) {
	topics = slices.DeleteFunc(slices.Clone(topics), func(t writtenTopic) bool { return len(t.Partitions) == 0 })
	for {
		c := new(comparison)
		found, err := findTopics(s.ctx, client, topics)
		for i := 0; err == nil && i < len(topics); i++ {
			err = c.addTopic(s.ctx, kadm.NewClient(client), topics[i], found[topics[i].Topic.Name])
		}
		if !isTransient(err) || backoff.Sleep(s.ctx, fetchWait) != nil {
			return c, s.classify(err)
		}
	}
}

func (c *comparison) addTopic(ctx context.Context, admin *kadm.Client, t writtenTopic, f foundTopic) error {
	name := t.Topic.Name
	results := fmt.Sprintf("the results in topic %s up to %s UTC", name, t.At.UTC().Format(time.DateTime))
	switch {
	case errors.Is(f.err, kerr.TopicAuthorizationFailed):
		c.doubts = append(c.doubts, "the job lacks the ACL Describe on topic "+name)
	case f.hidden() && t.Topic.differs(f.topicIdentity):
		c.absent = append(c.absent, results+", because the brokers are another cluster without that topic")
	case f.hidden():
		c.deleted = append(c.deleted, fmt.Sprintf("topic %s was deleted, or the brokers run on a copy from before its creation", name))
	case f.err != nil:
		return fmt.Errorf("list the partitions of topic %s: %w", name, f.err)
	case !t.Topic.differs(f.topicIdentity) && t.Topic.ID+t.Topic.Cluster != "":
		return c.addPartitions(ctx, admin, t, f)
	default:
		used, err := hasHadRecords(ctx, admin, name)
		if used {
			c.doubts = append(c.doubts, fmt.Sprintf("the offsets of another topic with the same name, such as a mirror, can't be compared, so look for %s", results))
		} else {
			c.absent = append(c.absent, results+", because the brokers have a new, empty topic of that name")
		}
		return err
	}
	return nil
}

// addPartitions compares the offsets of a topic that the brokers have. Retention and compaction do
// not lower the end of a partition. If others have written to an older copy, only the end of the
// leader epoch shows where the copy had ended.
func (c *comparison) addPartitions(ctx context.Context, admin *kadm.Client, t writtenTopic, f foundTopic) error {
	var ended kadm.OffsetForLeaderEpochRequest
	for _, p := range t.Partitions {
		if p.Epoch >= 0 && f.epochs[p.Number] > p.Epoch {
			ended.Add(f.Name, p.Number, p.Epoch)
		}
	}
	var epochEnds kadm.OffsetsForLeaderEpochs
	if len(ended) > 0 {
		var err error
		epochEnds, err = admin.OffsetForLeaderEpoch(ctx, ended)
		if err != nil && !withheld(err) {
			return fmt.Errorf("ask for the leader epochs of topic %s: %w", f.Name, err)
		}
	}
	ends := logs{ctx, admin, []string{f.Name}, map[int64]listing{}}
	confirmed := writtenTopic{Topic: t.Topic, At: t.At}
	for _, p := range t.Partitions {
		at := partition{f.Name, p.Number}
		epoch, exists := f.epochs[p.Number]
		var end int64
		var err error
		if o, ok := epochEnds[f.Name][p.Number]; ok && (o.Err != nil || o.EndOffset >= 0) {
			end = o.EndOffset
			err = o.Err
		} else if exists {
			end, err = ends.offset(at, logEnd)
		}
		switch {
		case err != nil:
			return fmt.Errorf("ask for the end of %v: %w", at, err)
		case end < p.End:
			c.behind = append(c.behind, fmt.Sprintf("the results in %v from offset %d on, because the brokers run on a copy of their data that ends there", at, end))
			p.End = end
		case epoch >= 0 && epoch < p.Epoch:
			c.doubts = append(c.doubts, fmt.Sprintf("the brokers have an older copy of %v, in which other records may have taken the offsets up to %d", at, p.End-1))
		}
		p.Epoch = min(p.Epoch, epoch)
		if p.End > 0 {
			confirmed.Partitions = append(confirmed.Partitions, p)
		}
	}
	c.confirmed = append(c.confirmed, confirmed)
	return nil
}

// hasHadRecords reports whether anything was ever written to a topic.
func hasHadRecords(ctx context.Context, admin *kadm.Client, topic string) (bool, error) {
	ends, err := admin.ListEndOffsets(ctx, topic)
	for _, end := range ends[topic] {
		if end.Offset > 0 {
			return true, nil
		}
	}
	if err := cmp.Or(err, ends.Error()); err != nil {
		return false, fmt.Errorf("ask for the end of topic %s: %w", topic, err)
	}
	return false, nil
}
