package kafka_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/kafka"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/snapshot/entries"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// copied runs a bounded job that reads with opts, and returns its records, sorted.
func copied(t *testing.T, c *cluster, opts ...kafka.SourceOption) []string {
	t.Helper()
	var got []string
	weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", kafka.Source(format.Text(), append([]kafka.SourceOption{kafka.Brokers(c.brokers()...)}, opts...)...)).
			To("out", nowhere[string]{})
		return nil
	}, weirtest.Capture("out", &got)).Wait()
	slices.Sort(got)
	return got
}

func TestWhereItBeginsAndEnds(t *testing.T) {
	c := start(t, 3, "lines", "more", "empty")
	c.write("lines", 0, numbers(0, 10)...)
	c.write("lines", 1, numbers(10, 12)...)
	c.write("more", 2, "more")
	middle := time.Now()
	<-time.After(2 * time.Millisecond) // timestamps have a resolution of 1 ms
	c.write("lines", 0, "late")
	all := append(numbers(0, 12), "late")
	var committed kadm.Offsets
	committed.AddOffset("lines", 0, 9, -1)
	if err := c.admin.CommitAllOffsets(t.Context(), "another", committed); err != nil {
		t.Fatal(err)
	}
	for _, x := range []struct {
		name string
		opts []kafka.SourceOption
		want []string
	}{
		{"earliest", []kafka.SourceOption{kafka.Topics("lines"), kafka.UntilLatest()}, all},
		{"latest", []kafka.SourceOption{kafka.Topics("lines"), kafka.FromLatest(), kafka.UntilLatest()}, nil},
		{"time", []kafka.SourceOption{kafka.Topics("lines"), kafka.FromTime(middle), kafka.UntilLatest()}, []string{"late"}},
		{"until", []kafka.SourceOption{kafka.Topics("lines"), kafka.UntilTime(middle)}, numbers(0, 12)},
		{"before all time", []kafka.SourceOption{kafka.Topics("lines"), kafka.FromTime(time.Time{}), kafka.UntilLatest()}, all},
		{"a ms before 1970", []kafka.SourceOption{kafka.Topics("lines"), kafka.FromTime(time.UnixMilli(-1)), kafka.UntilLatest()}, all},
		{"until before all time", []kafka.SourceOption{kafka.Topics("lines"), kafka.UntilTime(time.Time{})}, nil},
		{"offsets", []kafka.SourceOption{kafka.Topics("lines"), kafka.UntilLatest(),
			kafka.FromOffsets(map[string]map[int32]int64{"lines": {0: 9, 1: 1}})}, []string{"00009", "00011", "late"}},
		{"offsets of several sources", []kafka.SourceOption{kafka.Topics("lines"), kafka.UntilLatest(),
			kafka.FromOffsets(map[string]map[int32]int64{"lines": {0: 9, 1: 1, 2: 0}, "more": {0: 1}})}, []string{"00009", "00011", "late"}},
		{"committed", []kafka.SourceOption{kafka.Topics("lines"), kafka.Group("another"), kafka.FromCommitted(), kafka.UntilLatest()}, []string{"00009", "00010", "00011", "late"}},
		{"two topics", []kafka.SourceOption{kafka.Topics("lines", "more", "empty"), kafka.UntilLatest()}, append(slices.Clone(all), "more")},
		{"pattern", []kafka.SourceOption{kafka.Pattern("mor.|empt"), kafka.UntilLatest()}, []string{"more"}},
		{"empty", []kafka.SourceOption{kafka.Topics("empty"), kafka.UntilLatest()}, nil},
	} {
		t.Run(x.name, func(t *testing.T) {
			if got := copied(t, c, x.opts...); !slices.Equal(got, x.want) {
				t.Errorf("read %q, want %q", got, x.want)
			}
		})
	}
}

// If a broker can't tell which record is the first after a time, it is asked again. The partition
// is not read from its beginning or its end instead.
func TestNoOffsetForTime(t *testing.T) {
	c := start(t, 1, "lines")
	c.write("lines", 0, "early")
	middle := time.Now()
	<-time.After(2 * time.Millisecond)
	c.write("lines", 0, "late")
	byTime := func(r kmsg.Request) bool { return r.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp >= 0 }
	c.fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Err: kerr.UnknownServerError, When: byTime})
	if got := copied(t, c, kafka.Topics("lines"), kafka.FromTime(middle), kafka.UntilLatest()); !slices.Equal(got, []string{"late"}) {
		t.Errorf("read %q", got)
	}
}

// responseHook calls then after each response of a broker about offsets.
type responseHook struct{ then func() }

func (a responseHook) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(kmsg.ListOffsets) {
		a.then()
	}
}

// A record is written after the first, second, … response about where a source begins and ends. Its
// timestamp is after the given time: a source from that time reads it, and a source until that time
// does not.
func TestWrittenMeanwhile(t *testing.T) {
	c := start(t, 1, "lines")
	for n := range 6 {
		before := numbers(0, n)
		<-time.After(2 * time.Millisecond)
		at := time.Now()
		<-time.After(2 * time.Millisecond)
		var responses atomic.Int64
		write := sync.OnceFunc(func() { c.write("lines", 0, fmt.Sprintf("%05d", n)) })
		meanwhile := kafka.ClientOptions(kgo.WithHooks(responseHook{func() {
			if responses.Add(1) == int64(n) {
				write()
			}
		}}))
		var got []string
		j := weirtest.Run(t, func(env *weir.Env) error {
			env.From("lines", kafka.Source(format.Text(), kafka.Brokers(c.brokers()...), meanwhile, kafka.Topics("lines"), kafka.FromTime(at))).
				To("out", nowhere[string]{})
			return nil
		}, weirtest.Capture("out", &got))
		j.AwaitCheckpoint(1)
		write() // in case response n has not arrived
		j.AwaitCaptured("out", 1)
		j.Stop()
		if !slices.Equal(got, numbers(n, n+1)) {
			t.Errorf("written after response %d: from the time on, %q are read", n, got)
		}
		if got := copied(t, c, kafka.Topics("lines"), kafka.UntilTime(at)); !slices.Equal(got, before) {
			t.Errorf("until the time, %q are read", got)
		}
	}
}

// A job replaces an application that reads and writes with transactions, while the last transaction
// is open. The job waits for it and begins at the offsets that it commits.
func TestTakesOverFromTransaction(t *testing.T) {
	c := start(t, 1, "lines", "out")
	c.write("lines", 0, numbers(0, 10)...)
	var before kadm.Offsets
	before.AddOffset("lines", 0, 2, -1)
	if err := c.admin.CommitAllOffsets(t.Context(), "app", before); err != nil {
		t.Fatal(err)
	}
	p := c.begin("app-0", "out", 0, "2 to 7")
	id, epoch, err := p.ProducerID(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	add := kmsg.NewPtrAddOffsetsToTxnRequest()
	add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = "app-0", id, epoch, "app"
	if r, err := add.RequestWith(t.Context(), p); err != nil || r.ErrorCode != 0 {
		t.Fatal(r, err)
	}
	topics, err := c.admin.ListTopics(t.Context(), "lines")
	if err != nil {
		t.Fatal(err)
	}
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group, commit.Generation = "app-0", id, epoch, "app", -1
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "lines", TopicID: topics["lines"].ID, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 8, LeaderEpoch: -1}}}}
	if r, err := commit.RequestWith(t.Context(), p); err != nil || r.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatal(r, err)
	}
	asked := c.fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetFetch}, Observe: true, Count: -1})
	go func() {
		if err := asked.Wait(t.Context(), 2); err != nil {
			t.Error(err)
		}
		if err := p.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
			t.Error(err)
		}
	}()
	if got := copied(t, c, kafka.Topics("lines"), kafka.Group("app"), kafka.FromCommitted(), kafka.UntilLatest()); !slices.Equal(got, numbers(8, 10)) {
		t.Errorf("read %q", got)
	}
}

// Another program has an open transaction. A source with UntilLatest does not wait for it, even if
// only aborted records are before it. A source with UntilTime waits if the transaction began before
// the given time.
func TestEndsBeforeOpenTransaction(t *testing.T) {
	c := start(t, 1, "lines")
	c.write("lines", 0, "first")
	aborted := c.begin("one", "lines", 0, "aborted")
	open := c.begin("two", "lines", 0, "open")
	if err := aborted.EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	c.write("lines", 0, "behind")
	<-time.After(2 * time.Millisecond)
	at := time.Now()
	<-time.After(2 * time.Millisecond)
	c.write("lines", 0, "late")
	if got := copied(t, c, kafka.Topics("lines"), kafka.UntilLatest()); !slices.Equal(got, []string{"first"}) {
		t.Errorf("read %q", got)
	}
	var got []string
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", kafka.Source(format.Text(), kafka.Brokers(c.brokers()...), kafka.Topics("lines"), kafka.UntilTime(at))).To("out", nowhere[string]{})
		return nil
	}, weirtest.Capture("out", &got))
	j.AwaitCheckpoint(3)
	if err := open.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	j.Wait()
	if !slices.Equal(got, []string{"first", "open", "behind"}) {
		t.Errorf("until a time, %q are read", got)
	}
}

// The last offsets before an end may be control records, and a partition may contain only aborted
// records. The source ends nevertheless.
func TestEndsBehindTransactions(t *testing.T) {
	c := start(t, 2, "lines")
	committed, aborted := c.begin("one", "lines", 0, "committed"), c.begin("two", "lines", 1, "aborted")
	if err := errors.Join(committed.EndTransaction(t.Context(), kgo.TryCommit), aborted.EndTransaction(t.Context(), kgo.TryAbort)); err != nil {
		t.Fatal(err)
	}
	if got := copied(t, c, kafka.Topics("lines"), kafka.UntilLatest()); !slices.Equal(got, []string{"committed"}) {
		t.Errorf("read %q", got)
	}
	if got := copied(t, c, kafka.Topics("lines"), kafka.UntilLatest(), kafka.ReadUncommitted()); !slices.Equal(got, []string{"aborted", "committed"}) {
		t.Errorf("read uncommitted %q", got)
	}
}

// A job loses its TaskManagers and is rescaled while partitions are written to and added. Each
// record counts once, and the consumer group has the offsets.
func TestLossesAndNewPartitions(t *testing.T) {
	c := start(t, 2, "lines")
	c.write("lines", 0, numbers(0, 100)...)
	var got []string
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", kafka.Source(format.Text(), kafka.Brokers(c.brokers()...), kafka.Topics("lines"), kafka.Group("watchers"), kafka.Discover(50*time.Millisecond))).
			To("out", nowhere[string]{})
		return nil
	}, weirtest.TaskManagers(2), weirtest.Capture("out", &got))
	j.AwaitCaptured("out", 100)
	j.KillTaskManager(0)
	c.write("lines", 1, numbers(100, 200)...)
	j.AwaitCaptured("out", 200)
	if _, err := c.admin.UpdatePartitions(t.Context(), 4, "lines"); err != nil {
		t.Fatal(err)
	}
	c.connect()
	c.write("lines", 3, numbers(200, 300)...)
	j.AwaitCaptured("out", 300)
	j.AddTaskManager()
	j.Rescale(1)
	c.write("lines", 2, numbers(300, 400)...)
	c.write("lines", 0, numbers(400, 500)...)
	j.AwaitCaptured("out", 500)
	_, r := j.Stop()
	slices.Sort(got)
	if !slices.Equal(got, numbers(0, 500)) {
		t.Errorf("%d records, want 500 different ones", len(got))
	}
	if r.Restarts == 0 {
		t.Error("nothing was lost while the job ran")
	}
	offsets, err := c.admin.FetchOffsets(t.Context(), "watchers")
	if err != nil {
		t.Fatal(err)
	}
	for partition, want := range []int64{200, 100, 100, 100} {
		if at, _ := offsets.Lookup("lines", int32(partition)); at.At != want {
			t.Errorf("the group's committed offset is %d in partition %d, want %d", at.At, partition, want)
		}
	}
}

// A partition that is ahead in time does not make the records of another one late.
func TestTimeOfPartitions(t *testing.T) {
	c := start(t, 2, "seconds")
	var got []string
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("seconds", kafka.Source(format.JSON[int64](), kafka.Brokers(c.brokers()...), kafka.Topics("seconds"))).
			EventTime(func(s int64) time.Time { return time.Unix(s, 0) }, 0).
			KeyBy(func(int64) string { return "" }).
			Window(window.Tumbling(10*time.Second)).
			Fold("sum", int64(0), func(sum, s int64) int64 { return sum + s }, func(_ string, _ window.Span, sum int64) string { return fmt.Sprint(sum) }).
			To("out", nowhere[string]{})
		return nil
	}, weirtest.Capture("out", &got), weirtest.Setting("parallelism.default", "1"))
	c.write("seconds", 1, "100")
	j.AwaitCheckpoint(15) // time for several watermarks
	c.write("seconds", 0, "10", "11", "300")
	c.write("seconds", 1, "300")
	j.AwaitCaptured("out", 2)
	j.Cancel()
	if !slices.Equal(got, []string{"21", "100"}) {
		t.Errorf("windows %q", got)
	}
}

// The lag is the number of records that wait in Kafka.
func TestLag(t *testing.T) {
	const more = 88 // than a batch
	c := start(t, 1, "lines")
	c.write("lines", 0, numbers(0, stream.MaxBatch+more)...)
	read := make(chan bool)
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", kafka.Source(format.Text(), kafka.Brokers(c.brokers()...), kafka.Topics("lines"), kafka.UntilLatest())).
			Map("wait", func(v string) string { <-read; return v }).
			To("out", nowhere[string]{})
		return nil
	}, weirtest.Capture("out", new([]string)))
	release := func(n int) {
		for range n {
			read <- true
		}
	}
	release(1)                           // the first batch has begun
	<-time.After(200 * time.Millisecond) // counters are published between batches, at intervals
	release(stream.MaxBatch - 1)
	j.AwaitCounter("records-lag", more)
	release(more)
	j.Wait()
}

func TestWhatCannotBeRead(t *testing.T) {
	c := start(t, 1, "lines", "bad", "nulls", "cut")
	c.write("bad", 0, "1", "2", "no number")
	c.write("nulls", 0, "1", tombstone)
	c.write("cut", 0, "1", "2", "3")
	if err := c.fake.DeleteRecords("cut", 0, 2); err != nil {
		t.Fatal(err)
	}
	offsets := func(topic string, partition int32, offset int64) []kafka.SourceOption {
		return []kafka.SourceOption{kafka.Topics("lines"), kafka.UntilLatest(), kafka.FromOffsets(map[string]map[int32]int64{topic: {partition: offset}})}
	}
	for _, x := range []struct {
		name  string
		opts  []kafka.SourceOption
		wants []string
	}{
		{"no topic", []kafka.SourceOption{kafka.Topics("lins")}, []string{"there is no topic lins"}},
		{"behind the end", []kafka.SourceOption{kafka.Topics("cut"), kafka.UntilLatest(), kafka.FromOffsets(map[string]map[int32]int64{"cut": {0: 9}})},
			[]string{"topic cut, partition 0 is to be read from offset 9", "ends at offset 3"}},
		{"offsets of another topic", offsets("lins", 0, 0), []string{`kafka.FromOffsets names the topic "lins", but the source reads lines`}},
		{"offsets of a topic that is not read", offsets("cut", 0, 0), []string{`kafka.FromOffsets names the topic "cut"`}},
		{"offsets of another partition", offsets("lines", 1, 0), []string{"kafka.FromOffsets names partition 1 of topic lines, which has the partitions 0 to 0"}},
		{"negative offset", offsets("lines", 0, -1), []string{"kafka.FromOffsets has the offset -1 for topic lines, partition 0"}},
		{"no match", []kafka.SourceOption{kafka.Pattern("lin")}, []string{`no topic matches "lin"`}},
		{"poison", []kafka.SourceOption{kafka.Topics("bad")}, []string{"topic bad, partition 0, offset 2", "JSON"}},
		{"null", []kafka.SourceOption{kafka.Topics("nulls")}, []string{"topic nulls, partition 0, offset 1", "tombstone"}},
	} {
		t.Run(x.name, func(t *testing.T) {
			j := weirtest.Run(t, func(env *weir.Env) error {
				env.From("numbers", kafka.Source(format.JSON[int](), append(x.opts, kafka.Brokers(c.brokers()...))...)).To("out", nowhere[int]{})
				return nil
			}, weirtest.Capture("out", new([]int)))
			contains(t, j.WaitFailed(), x.wants...)
		})
	}
}

// readTwo returns a job that has read two records of the topic lines, and the savepoint that it was
// stopped with.
func readTwo(t *testing.T, c *cluster) (job func(*weir.Env) error, at *weirtest.Savepoint) {
	t.Helper()
	c.write("lines", 0, "1", "2")
	job = func(env *weir.Env) error {
		env.From("lines", kafka.Source(format.Text(), kafka.Brokers(c.brokers()...), kafka.Topics("lines"))).To("out", nowhere[string]{})
		return nil
	}
	j := weirtest.Run(t, job, weirtest.Capture("out", new([]string)))
	j.AwaitCaptured("out", 2)
	at, _ = j.Stop()
	return job, at
}

// If records are deleted before they were read, the job fails and names the partition, also if they
// were deleted while the job was down.
func TestRecordsLost(t *testing.T) {
	c := start(t, 1, "lines")
	job, at := readTwo(t, c)
	c.write("lines", 0, "3", "4", "5")
	if err := c.fake.DeleteRecords("lines", 0, 4); err != nil {
		t.Fatal(err)
	}
	cause := weirtest.Run(t, job, weirtest.From(at), weirtest.Capture("out", new([]string))).WaitFailed()
	contains(t, cause, "topic lines, partition 0", "no record with offset 2 any more")
	to := t.TempDir()
	line := strings.Fields(advicetest.Command(t, strings.Split(cause, "\n")[0], advice.MoveIntoLog("lines", "lines/0", 4)))
	offset, _ := strconv.ParseInt(line[10], 10, 64)
	edit := entries.Edit{Operator: line[6], Move: &position.Target{Split: line[8], Offset: offset}}
	if _, err := edit.Write(t.Context(), at.Path, to); err != nil {
		t.Fatal(err)
	}
	var got []string
	j := weirtest.Run(t, job, weirtest.From(weirtest.SavepointAt(to)), weirtest.Capture("out", &got))
	j.AwaitCaptured("out", 1)
	if j.Stop(); !slices.Equal(got, []string{"5"}) {
		t.Errorf("after the edit the job reads %q", got)
	}
}

func TestMistakesOfSources(t *testing.T) {
	for _, x := range []struct {
		opts []kafka.SourceOption
		want string
	}{
		{[]kafka.SourceOption{kafka.Topics("x")}, "no brokers"},
		{[]kafka.SourceOption{kafka.Brokers("h:1")}, "no topics"},
		{[]kafka.SourceOption{kafka.Brokers("h:1"), kafka.Topics("x"), kafka.Pattern("y")}, "both given"},
		{[]kafka.SourceOption{kafka.Brokers("h:1"), kafka.Pattern("(")}, "kafka.Pattern"},
		{[]kafka.SourceOption{kafka.Brokers("h:1"), kafka.Topics("x"), kafka.FromCommitted()}, "kafka.Group"},
	} {
		_, _, err := weir.Program(func(env *weir.Env) error {
			env.From("in", kafka.Source(format.Text(), x.opts...)).Print()
			return nil
		})
		if err == nil {
			err = errNone
		}
		contains(t, err.Error(), x.want)
	}
}

// A topic that was deleted and created again while the job was down is another topic: with the old
// offsets the job would skip its first records.
func TestTopicMadeAgain(t *testing.T) {
	c := start(t, 1, "lines")
	job, at := readTwo(t, c)
	if _, err := c.admin.DeleteTopics(t.Context(), "lines"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.admin.CreateTopics(t.Context(), 1, 1, nil, "lines"); err != nil {
		t.Fatal(err)
	}
	c.connect()
	c.write("lines", 0, "a", "b", "c")
	cause := weirtest.Run(t, job, weirtest.From(at), weirtest.Capture("out", new([]string))).WaitFailed()
	contains(t, cause, "topic lines, partition 0 is gone", "another topic has its name", "up to offset 2")
}
