//go:build servers

package connectors

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/kafka"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/weirtest"
)

// outageScene is a part of TestKafkaWithoutLeader. It is called while the partition of its topic has
// a leader. It returns what to do while the leader is down, and when it is back.
type outageScene func(s *scene) (away, back func())

// scene is a topic with one partition on the second broker, and an exactly-once sink for it.
type scene struct {
	*broker
	topic   string
	options []kafka.SinkOption
}

// TestKafkaWithoutLeader ends transactions while their partition has no leader, so that the
// coordinator skips its markers (KAFKA-20734). All scenes share one outage of a second broker.
func TestKafkaWithoutLeader(t *testing.T) {
	b := newBroker(t)
	b.createTopic("first", nil)
	b.subtask(b.exactSink("first"), &operator.Runtime{}).opened().publish("the first broker coordinates all transactions")
	writeOnly := b.writeOnly("write-only")
	second := b.Follower()
	firstProtocol := kversion.Stable()
	firstProtocol.SetMaxKeyVersion(int16(kmsg.EndTxn), 4)
	firstProtocol.SetMaxKeyVersion(int16(kmsg.Produce), 11)
	clients := map[string][]kafka.SinkOption{
		"usual":      {kafka.Brokers(b.Address)},
		"write-only": writeOnly,
		"v1":         {kafka.Brokers(b.Address), kafka.ClientOptions(kgo.MaxVersions(firstProtocol))},
		"old":        {kafka.Brokers(b.Address), kafka.ClientOptions(kgo.MaxVersions(kversion.V2_7_0()))},
	}
	o := &sharedOutage{down: make(chan struct{}), up: make(chan struct{})}
	for _, x := range []struct {
		name, clients string
		scene         outageScene
	}{
		{"commit", "usual write-only v1 old", commitInOutage},
		{"restart", "usual write-only v1 old", restartInOutage},
		{"restored-commit", "usual", restoredCommitInOutage},
		{"recovery", "usual", recoveryInOutage},
		{"interrupted", "usual write-only", interruptedCompletion},
		{"terminated", "usual", terminatedAfterCommit},
		{"hidden", "usual write-only", commitBehindStranger},
		{"earlier-release", "usual", commitOfEarlierRelease},
		{"earlier-job", "usual", commitOfEarlierJob},
		{"leftover", "usual write-only", leftoverInOutage},
		{"expired", "usual write-only", expiryInOutage},
		{"stranger", "usual", hangingStranger},
		{"stop", "usual", lastCommitInOutage},
		{"end", "usual", lastCommitInOutage},
	} {
		for client := range strings.FieldsSeq(x.clients) {
			o.add(*b, client+"-"+x.name, clients[client], x.scene)
		}
	}
	o.run(second)
}

// sharedOutage runs scenes as subtests that go through their phases together.
type sharedOutage struct {
	before, during, after sync.WaitGroup // the scenes that have not finished a phase
	down, up              chan struct{}
}

func (o *sharedOutage) add(b broker, topic string, options []kafka.SinkOption, play outageScene) {
	o.before.Add(1)
	o.during.Add(1)
	ready, waiting := sync.OnceFunc(o.before.Done), sync.OnceFunc(o.during.Done)
	o.after.Go(func() {
		defer waiting() // the subtest may fail or be filtered out
		defer ready()
		b.t.Run(topic, func(t *testing.T) {
			b.t = t
			s := &scene{broker: &b, topic: topic, options: options}
			s.createOnSecondBroker()
			away, back := play(s)
			ready()
			<-o.down
			away()
			waiting()
			<-o.up
			back()
		})
	})
}

func (o *sharedOutage) run(second *servers.Kafka) {
	defer o.after.Wait()
	defer close(o.up)
	o.before.Wait()
	func() {
		defer close(o.down)
		second.Shutdown()
	}()
	o.during.Wait()
	second.Start()
}

// newBroker starts a broker for a test.
func newBroker(t *testing.T) *broker {
	b := &broker{t: t, Kafka: servers.StartKafka(t)}
	var err error
	b.client, err = kgo.NewClient(kgo.SeedBrokers(b.Address), kgo.ProducerBatchMaxBytes(11<<20), kgo.MetadataMinAge(100*time.Millisecond))
	b.ok(err)
	t.Cleanup(b.client.Close)
	b.admin = kadm.NewClient(b.client)
	return b
}

// writeOnly returns the options of a user that has only the ACLs which a sink must have, for the
// topics that begin with its name.
func (b *broker) writeOnly(name string) []kafka.SinkOption {
	_, err := b.admin.CreateACLs(b.t.Context(), kadm.NewACLs().Allow("User:"+name).AllowHosts().Topics(name).TransactionalIDs("weir/").
		Operations(kadm.OpWrite, kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternPrefixed))
	b.ok(err)
	_, err = b.admin.AlterUserSCRAMs(b.t.Context(), nil, []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "p"}})
	b.ok(err)
	mechanism := scram.Auth{User: name, Pass: "p"}.AsSha256Mechanism()
	c, err := kgo.NewClient(kgo.SeedBrokers(b.Login), kgo.SASL(mechanism))
	b.ok(err)
	defer c.Close()
	until(b.t, "the broker accepts the password", func() bool { return c.Ping(b.t.Context()) == nil })
	return []kafka.SinkOption{kafka.Brokers(b.Login), kafka.SASL(mechanism)}
}

func (s *scene) createOnSecondBroker() {
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = s.topic, -1, -1
	topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{2}}}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	until(s.t, "topic "+s.topic+" is created", func() bool {
		r, err := req.RequestWith(s.t.Context(), s.client)
		return err == nil && r.Topics[0].ErrorCode == 0
	})
	s.awaitTopics(s.topic)
}

func (s *scene) sink(more ...kafka.SinkOption) operator.Sink[string] {
	return kafka.Sink(format.Text(), slices.Concat(s.options, more, []kafka.SinkOption{kafka.Topics(s.topic), kafka.ExactlyOnce()})...)
}

func (s *scene) start(more ...kafka.SinkOption) *sinkSubtask {
	return s.subtask(s.sink(more...), &operator.Runtime{}).opened()
}

// restart returns the next attempt of the job of last.
func (s *scene) restart(last *sinkSubtask, from ...*metapb.SubtaskSnapshot) *sinkSubtask {
	s.t.Helper()
	return s.subtask(s.sink(), &operator.Runtime{JobID: last.rt.JobID, Incarnation: last.rt.Incarnation + 1}, from...).opened()
}

// has checks that the topic comes to have these committed values and no others.
func (s *scene) has(want ...string) {
	s.t.Helper()
	until(s.t, "consumers can read topic "+s.topic+" to its end", func() bool { return s.stable() == s.end() && s.end() > 0 })
	s.send(s.topic, "end")
	s.shows(s.topic, append(want, "end")...)
}

func (s *scene) stable() int64 {
	return s.offsetIn(s.admin.ListCommittedOffsets(s.t.Context(), s.topic))
}

func (s *scene) end() int64 { return s.offsetIn(s.admin.ListEndOffsets(s.t.Context(), s.topic)) }

// offsetIn returns -1 while the partition has no leader.
func (s *scene) offsetIn(all kadm.ListedOffsets, err error) int64 {
	if o, ok := all.Lookup(s.topic, 0); ok && cmp.Or(err, o.Err) == nil {
		return o.Offset
	}
	return -1
}

// idOf returns the transactional id of a subtask's job that is in a state, once there is one.
func (b *broker) idOf(s *sinkSubtask, state string) (d kadm.DescribedTransaction) {
	b.t.Helper()
	until(b.t, "the job has an id in state "+state, func() bool {
		listed, _ := b.admin.ListTransactions(b.t.Context(), nil, []string{state}) // an error is retried
		for name := range listed {
			if strings.Contains(name, "/"+s.rt.JobID[:12]+"/") {
				all, _ := b.admin.DescribeTransactions(b.t.Context(), name)
				d = all[name]
			}
		}
		return d.State == state
	})
	return d
}

// terminate does what Kafka's forceTerminateTransaction does: it registers the id with the timeout
// of its own request.
func (b *broker) terminate(name string) {
	b.t.Helper()
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = &name, 30_000
	until(b.t, "the id is registered", func() bool {
		r, err := req.RequestWith(b.t.Context(), b.client)
		return err == nil && r.ErrorCode == 0
	})
}

func (s *sinkSubtask) commit() { s.b.ok(s.w.(operator.Committer).Commit(s.last)) }

func (s *sinkSubtask) awaitWarning(want string) {
	s.b.t.Helper()
	until(s.b.t, "the sink warns: "+want, func() bool { return strings.Contains(s.warned(), want) })
}

// commitInOutage continues with checkpoints during the outage. Afterwards it uses all its ids again,
// and aborts their transactions.
func commitInOutage(s *scene) (away, back func()) {
	job := s.start()
	job.prepare("1", "2", "3")
	away = func() {
		job.commit()
		job.publish()
		job.publish()
	}
	return away, func() {
		s.t.Helper()
		until(s.t, "the commit reaches topic "+s.topic, func() bool { return s.stable() > 0 })
		s.says(job.warned(), "(3 records) is committed, but topic "+s.topic+", partition 0 has no leader")
		for range 3 {
			job.publish()
		}
		job.publish("4")
		job.publish("5")
		s.has("1", "2", "3", "4", "5")
	}
}

// restartInOutage rescales two subtasks to one, several checkpoints after their commits.
func restartInOutage(s *scene) (away, back func()) {
	first := s.start()
	second := s.subtask(s.sink(), &operator.Runtime{JobID: first.rt.JobID, Subtask: 1}).opened()
	first.prepare("1")
	second.prepare("2")
	var snapshot []*metapb.SubtaskSnapshot
	away = func() {
		first.commit()
		second.commit()
		snapshot = []*metapb.SubtaskSnapshot{first.publish(), second.publish()}
		first.close()
		second.close()
		first = s.restart(first, snapshot...)
		snapshot = []*metapb.SubtaskSnapshot{first.publish()}
		first.close()
	}
	return away, func() {
		job := s.restart(first, snapshot...)
		s.has("1", "2")
		s.says(job.warned(), "")
	}
}

// restoredCommitInOutage commits for the first time in a new job, as after weir start.
func restoredCommitInOutage(s *scene) (away, back func()) {
	snapshot := s.start().prepare("1")
	return func() { s.subtask(s.sink(), &operator.Runtime{}, snapshot).opened() }, func() { s.has("1") }
}

// recoveryInOutage recovers a job that has committed during the outage, at another site.
func recoveryInOutage(s *scene) (away, back func()) {
	lost := s.start()
	snapshot := lost.prepare("1")
	away = func() {
		lost.commit()
		lost.close()
	}
	return away, func() {
		s.subtask(s.sink(), replacing(lost), snapshot).opened()
		s.has("1")
	}
}

// interruptedCompletion restarts a job that was killed between the two requests that complete a commit.
func interruptedCompletion(s *scene) (away, back func()) {
	job := s.start()
	snapshot := job.prepare("1")
	away = func() {
		job.commit()
		job.close()
		d := s.idOf(job, "CompleteCommit")
		req := kmsg.NewPtrAddPartitionsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch = d.TxnID, d.ProducerID, d.ProducerEpoch
		req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: s.topic, Partitions: []int32{0}}}
		_, err := req.RequestWith(s.t.Context(), s.client)
		s.ok(err)
		s.idOf(job, "Ongoing")
	}
	return away, func() {
		s.restart(job, snapshot)
		s.has("1")
	}
}

// terminatedAfterCommit has an operator try to free the consumers of a job that is down.
func terminatedAfterCommit(s *scene) (away, back func()) {
	job := s.start()
	snapshot := job.prepare("1")
	away = func() {
		job.commit()
		job.close()
	}
	return away, func() {
		s.terminate(s.idOf(job, "CompleteCommit").TxnID)
		s.says(s.restart(job, snapshot).warned(), "1 records may be lost")
		s.has("1")
	}
}

// commitBehindStranger commits while another job's older transaction holds back the stable offset.
// That delays no stop, with or without the permission Read.
func commitBehindStranger(s *scene) (away, back func()) {
	stranger, job := s.start(), s.start()
	stranger.prepare("stranger")
	job.prepare("1")
	job.prepare("2")
	return job.commit, func() {
		connector.NoteLastCommit(job.rt)
		job.commit()
		want := 0
		if strings.HasPrefix(s.topic, "write-only") {
			want = 1 // for both transactions
		} else {
			job.close()
		}
		if strings.Count(job.warned(), "needs the permission Read") != want {
			s.t.Errorf("%s: %s", s.topic, job.warned())
		}
		stranger.commit()
		s.has("stranger", "1", "2")
	}
}

// commitOfEarlierRelease restores a snapshot that does not say where the records are.
func commitOfEarlierRelease(s *scene) (away, back func()) {
	job := s.start()
	snapshot := job.prepare("1")
	snapshot.OperatorStates = slices.DeleteFunc(snapshot.OperatorStates, func(o *metapb.OperatorState) bool { return o.Name == "transaction-extents" })
	away = func() {
		job.close()
		s.subtask(s.sink(), &operator.Runtime{}, snapshot).opened()
	}
	return away, func() { s.has("1") }
}

// commitOfEarlierJob upgrades a job of an earlier release, whose later snapshots lack its hanging commit.
func commitOfEarlierJob(s *scene) (away, back func()) {
	job := s.start()
	job.prepare("1")
	away = func() {
		job.commit()
		snapshot := job.publish()
		snapshot.OperatorStates = slices.DeleteFunc(snapshot.OperatorStates, func(o *metapb.OperatorState) bool {
			return strings.HasPrefix(o.Name, "transaction")
		})
		job.close()
		job = s.subtask(s.sink(), &operator.Runtime{}, snapshot).opened()
	}
	return away, func() {
		s.has("1")
		s.says(job.warned(), "")
	}
}

// leftoverInOutage ends an attempt with two transactions that no completed checkpoint contains.
func leftoverInOutage(s *scene) (away, back func()) {
	job := s.start()
	snapshot := job.publish("1")
	job.prepare("prepared")
	s.ok(job.w.Write("open"))
	until(s.t, "the broker has the record", func() bool { return s.openTransactions() == 2 })
	away = func() {
		job.close()
		job = s.restart(job, snapshot)
	}
	return away, func() { s.has("1") }
}

// openTransactions counts the transactions that are open in the topic.
func (s *scene) openTransactions() (n int) {
	all, _ := s.admin.DescribeProducers(s.t.Context(), kadm.TopicsSet{s.topic: {0: {}}}) // the callers try again
	all.EachProducer(func(p kadm.DescribedProducer) {
		if p.CurrentTxnStartOffset >= 0 {
			n++
		}
	})
	return n
}

// expiryInOutage has the coordinator abort a leftover during the outage, as after its timeout.
// Without the permission Read the sink can only warn.
func expiryInOutage(s *scene) (away, back func()) {
	job := s.start()
	job.prepare("aborted")
	away = func() {
		job.close()
		s.terminate(s.idOf(job, "Ongoing").TxnID)
		impatient := s.sink(kafka.TransactionTimeout(time.Second), kafka.RestartAllowance(time.Millisecond))
		job = s.subtask(impatient, &operator.Runtime{JobID: job.rt.JobID, Incarnation: 1}).opened()
	}
	return away, func() {
		if strings.HasPrefix(s.topic, "write-only") {
			job.awaitWarning("can't get past offset 0 of topic " + s.topic)
			return
		}
		s.has()
	}
}

// hangingStranger has the committed transaction of a cancelled job hang in the topic of another.
func hangingStranger(s *scene) (away, back func()) {
	stranger := s.start()
	snapshot := stranger.prepare("1")
	var job *sinkSubtask
	away = func() {
		stranger.commit()
		stranger.close()
		job = s.start()
	}
	return away, func() {
		job.awaitWarning(fmt.Sprintf("transaction %s hangs there", s.idOf(stranger, "CompleteCommit").TxnID))
		s.restart(stranger, snapshot)
		s.has("1")
	}
}

// lastCommitInOutage stops a job, or ends its input. The job must not finish before its commit is complete.
func lastCommitInOutage(s *scene) (away, back func()) {
	feed := weirtest.NewFeed[string](s.t)
	j := weirtest.Run(s.t, func(env *weir.Env) error {
		env.From("in", weirtest.NewFeed[string](nil)).To(s.topic, s.sink())
		return nil
	}, weirtest.ReplaceSource("in", feed), weirtest.Setting("parallelism.default", "1"),
		weirtest.Setting("execution.checkpointing.interval", "6 min"), weirtest.Setting("execution.checkpointing.timeout", "5 min"))
	j.Savepoint() // the first periodic checkpoint may come at any time
	feed.Send("1")
	until(s.t, "the broker has the record", func() bool { return s.end() > 0 })
	var ended sync.WaitGroup
	away = func() {
		if strings.HasSuffix(s.topic, "stop") {
			ended.Go(func() { j.Stop() })
		} else {
			feed.End()
			ended.Go(func() { j.Wait() })
		}
		until(s.t, "the job has committed", func() bool {
			all, _ := s.admin.ListTransactions(s.t.Context(), nil, []string{"CompleteCommit"}) // an error is retried
			return slices.ContainsFunc(all.TransactionalIDs(), func(name string) bool { return strings.Contains(name, "/"+s.topic+"/") })
		})
	}
	return away, func() {
		ended.Wait()
		s.has("1")
	}
}
