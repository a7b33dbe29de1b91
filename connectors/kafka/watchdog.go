package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/operator"
)

// watchdog looks for hanging transactions in the topics of a sink: those that are open in a partition
// although their coordinator has ended them. They never time out, and consumers of committed records
// can't get past them. It ends those of earlier attempts and the committed ones of earlier jobs, and
// warns of the others. Only subtask 0 has one, in its own goroutine.
type watchdog struct {
	t      *transactions
	rt     *operator.Runtime
	uid    string
	topics []string // those of the program and the state; see also topicLimits
	// restored has the ids in the restored state, and whether a confirmation looks after each.
	restored map[string]bool
	// earlier has the owners of the ids of the jobs whose state this one continues. They may still
	// run, if it was started from a savepoint.
	earlier  map[string]bool
	searched bool // warnOfLeftOpen has had an answer
	stalls   map[partition]*stall
	deniedAt time.Time // when the brokers have last refused DescribeProducers
}

func newWatchdog(t *transactions) *watchdog {
	rt := t.setup.Runtime()
	w := &watchdog{
		t: t, rt: rt, uid: t.setup.UID(), topics: slices.Clone(t.config.topics),
		restored: map[string]bool{}, earlier: map[string]bool{}, stalls: map[partition]*stall{},
	}
	for _, topic := range t.ledger.Topics {
		w.topics = append(w.topics, topic.Topic.Name)
	}
	if rt.OnCopy && rt.Drill { // a drill leaves the transactions of the original job alone
		return w
	}
	for _, p := range t.list.Get() {
		_, w.restored[p.Name] = t.extents[p.Name]
	}
	if rt.OnCopy { // the recovery ends the transactions of its predecessors
		return w
	}
	for _, p := range slices.Concat(t.list.Get(), t.ledger.Committed) {
		if owner := ownerOf(p.Name); owner != t.names.owner {
			w.earlier[owner] = true
		}
	}
	return w
}

// stall is a stable offset that is before the end of its partition.
type stall struct {
	offset int64
	since  time.Time
	warned bool
}

// askDeniedAfter is the pause after a request for which an ACL is missing. Brokers log each refusal.
const askDeniedAfter = 10 * time.Minute

func (w *watchdog) run(ctx context.Context) {
	poll := backoff.Backoff{Initial: time.Second, Max: 30 * time.Second}
	for poll.Wait(ctx) == nil {
		stalled, leaderless := w.findStalls(ctx)
		if leaderless { // a transaction may hang when the leader is back
			poll.Reset()
		}
		if len(stalled) > 0 && time.Since(w.deniedAt) > askDeniedAfter {
			w.findHanging(ctx, stalled)
		}
		if len(stalled) > 0 && !leaderless { // without a leader, its advice would leave a transaction hanging
			w.warnOfLeftOpen(ctx)
		}
		limit := w.t.config.timeout + w.t.config.restart
		stalled = slices.DeleteFunc(stalled, func(p partition) bool { return time.Since(w.stalls[p].since) <= limit })
		w.warn(stalled, fmt.Sprintf("a transaction has been open there for more than %v. Kafka's kafka-transactions.sh find-hanging tells whether it hangs. "+
			"With the permission Read on the topic, the sink ends the hanging transactions of its earlier attempts", limit))
	}
}

// findStalls returns the partitions whose stable offsets were the same in the last round.
func (w *watchdog) findStalls(ctx context.Context) (stalled []partition, leaderless bool) {
	topics := slices.Clone(w.topics)
	for topic := range w.t.limits.byTopic.Range {
		topics = append(topics, topic.(string))
	}
	slices.Sort(topics)
	admin := kadm.NewClient(w.t.ender.client)
	for _, topic := range slices.Compact(topics) { // a missing ACL fails a whole request
		// The partitions without an answer are asked again in the next round.
		ends, _ := admin.ListEndOffsets(ctx, topic)
		stable, _ := admin.ListCommittedOffsets(ctx, topic)
		for _, number := range slices.Sorted(maps.Keys(stable[topic])) {
			at := partition{topic, number}
			offset, err1 := listed(stable, at)
			end, err2 := listed(ends, at)
			switch s := w.stalls[at]; {
			case err1 != nil || err2 != nil:
				leaderless = leaderless || number >= 0 // partition -1 has the error of a topic
			case offset >= end:
				delete(w.stalls, at)
			case s == nil || s.offset != offset:
				w.stalls[at] = &stall{offset: offset, since: time.Now()}
			default:
				stalled = append(stalled, at)
			}
		}
	}
	return stalled, leaderless
}

// findHanging handles the hanging transactions in partitions. After an error the next round does.
func (w *watchdog) findHanging(ctx context.Context, partitions []partition) {
	e := w.t.ender
	before, err := e.openProducers(ctx, partitions)
	if withheld(err) {
		w.deniedAt = time.Now()
	}
	if len(before) == 0 {
		return
	}
	var producers []int64
	for _, p := range before {
		producers = append(producers, p.ProducerID)
	}
	ended, _ := kadm.NewClient(e.client).ListTransactions(ctx, producers, []string{empty, completeCommit, completeAbort})
	if len(ended) == 0 {
		return
	}
	// A transaction hangs if it is open both before and after its coordinator has called it ended.
	after, _ := e.openProducers(ctx, partitions)
	for _, l := range ended.Sorted() {
		var hangs []partition
		for _, p := range after {
			if p.ProducerID == l.ProducerID && slices.Contains(before, p) {
				hangs = append(hangs, partition{p.Topic, p.Partition})
			}
		}
		if len(hangs) > 0 {
			w.end(ctx, l.TxnID, hangs)
		}
	}
}

// end repeats the coordinator's decision about a transaction that hangs in partitions, if it is from
// an earlier attempt or job. Of an earlier job it aborts only those in the restored state: earlier
// releases use an id again without a confirmation, so an abort may be that of a later transaction.
func (w *watchdog) end(ctx context.Context, name string, partitions []partition) {
	t := w.t
	d, err := t.ender.describe(ctx, name)
	confirming, restored := w.restored[name]
	switch {
	case err != nil, d.State != empty && d.State != completeCommit && d.State != completeAbort:
	case confirming && d.State != completeAbort:
	case restored && d.State != empty, !restored && t.names.leftover(name), w.earlier[ownerOf(name)] && d.State == completeCommit:
		commit := d.State == completeCommit
		err = t.ender.writeMarkers(ctx, prepared{Name: name, ProducerID: d.ProducerID, Epoch: d.ProducerEpoch}, partitions, commit)
		w.rt.Log.Info("ending a hanging transaction of an earlier attempt", "transaction", name, "commit", commit, "error", err)
	case restored || !strings.HasPrefix(name, t.names.owner): // the subtasks of this attempt confirm their own
		w.warn(partitions, fmt.Sprintf("transaction %s hangs there, although its id has the state %s. If it is committed and from a job of Weir, start that job again. "+
			"Otherwise Kafka's kafka-transactions.sh abort ends it, and drops its records", name, d.State))
	}
}

// warnOfLeftOpen names the transactions that earlier jobs have begun after the restored snapshot, and
// have left open in a topic of this sink. It does not abort them, because such a job may still run.
func (w *watchdog) warnOfLeftOpen(ctx context.Context) {
	if w.searched || len(w.earlier) == 0 {
		return
	}
	admin := kadm.NewClient(w.t.ender.client)
	listed, err := admin.ListTransactions(ctx, nil, []string{ongoing})
	left := slices.DeleteFunc(listed.TransactionalIDs(), func(name string) bool {
		_, restored := w.restored[name]
		return restored || !w.earlier[ownerOf(name)]
	})
	var described kadm.DescribedTransactions
	if err == nil && len(left) > 0 { // package kadm would describe all
		described, err = admin.DescribeTransactions(ctx, left...)
	}
	if err != nil {
		w.searched = withheld(err)
		return
	}
	w.searched = true
	var names []string
	var until int64
	for _, d := range described.Sorted() {
		if d.State == ongoing && slices.ContainsFunc(d.Topics.Topics(), w.t.writes) {
			names = append(names, d.TxnID)
			until = max(until, d.StartTimestamp+int64(d.TimeoutMillis))
		}
	}
	if len(names) > 0 {
		w.rt.Warn(w.uid, fmt.Sprintf("the job whose state this one continues has open transactions, which hide new results from consumers "+
			"until %s UTC at the latest. This job writes their records again. So if that job has ended, terminate them with Kafka's "+
			"kafka-transactions.sh forceTerminateTransaction: %s", time.UnixMilli(until).UTC().Format(time.DateTime), strings.Join(names, ", ")))
	}
}

// warn reports the stalls of partitions, each at most once.
func (w *watchdog) warn(partitions []partition, why string) {
	var clauses []string
	for _, p := range partitions {
		if s := w.stalls[p]; !s.warned {
			s.warned = true
			clauses = append(clauses, fmt.Sprintf("offset %d of %v", s.offset, p))
		}
	}
	if len(clauses) > 0 {
		w.rt.Warn(w.uid, fmt.Sprintf("consumers of committed records can't get past %s, because %s", firstOf(clauses), why))
	}
}
