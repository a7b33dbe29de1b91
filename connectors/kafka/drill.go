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

// This file keeps the sink of a drill from writing to a topic of the original job.

const otherTopic = "give the drill arguments after -- that change kafka.Topics or kafka.Brokers of this sink"

// HandlesDrills implements connector.DrillHandler.
func (*writer[T]) HandlesDrills() bool { return true }

// checkDrill is called before the first record for a topic. In a drill it returns a fatal error if
// the topic is the original job's, and warns if it may be.
func (w *writer[T]) checkDrill(client *kgo.Client, topic string) error {
	rt := w.setup.Runtime()
	if !rt.Drill || topic == "" || slices.Contains(w.drilled, topic) {
		return nil
	}
	found, err := findTopics(w.session.ctx, client, []writtenTopic{{Topic: topicIdentity{Name: topic}}})
	err = cmp.Or(err, found[topic].err)
	switch {
	case err != nil:
	case w.isProduction(found[topic].topicIdentity):
		err = operator.Fatal(errors.New("it is the topic of the original job; " + otherTopic))
	case rt.OnCopy: // later the topic has the drill's own records
		err = w.warnOfProduction(client, topic)
	}
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return w.session.classify(fmt.Errorf("write to topic %s in a drill: %w", topic, err))
	}
	w.drilled = append(w.drilled, topic)
	return nil
}

// isProduction reports whether the state of the original job has the topic.
func (w *writer[T]) isProduction(topic topicIdentity) bool {
	if slices.Contains(w.updater.Production, topic) {
		return true
	}
	// A sink of changes has the id even in a snapshot without a ledger.
	return w.setup.Runtime().OnCopy && w.pinned != nil && topic.ID != "" &&
		slices.ContainsFunc(w.pinned.list.Get(), func(l layout) bool { return l.ID == topic.ID })
}

// warnOfProduction warns of a topic that has records, if its name is that of a mirror or the
// snapshot does not have all topics of the original job.
func (w *writer[T]) warnOfProduction(client *kgo.Client, topic string) error {
	rt := w.setup.Runtime()
	u := w.updater
	unknown := u.Late && (len(u.Production) == 0 || topic != w.topic)
	mirror := slices.ContainsFunc(u.Production, func(t topicIdentity) bool { return strings.HasSuffix("."+topic, "."+t.Name) })
	if !unknown && !mirror || topic == w.topic && rt.Subtask > 0 {
		return nil
	}
	used, err := hasHadRecords(w.session.ctx, kadm.NewClient(client), topic)
	if used {
		rt.Warn(w.setup.UID(), fmt.Sprintf("the drill writes to topic %s, which has records already. "+
			"If it is production's topic or a mirror of it, cancel the drill, and %s", topic, otherTopic))
	}
	return err
}
