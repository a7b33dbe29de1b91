//go:build servers

package connectors

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/kafka"
	"github.com/weirstream/weir/connectors/rabbitmq"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/snapshot/position"
)

// followMove checks that the source fails with want and the hint, and makes the move that it prints.
func (d *sourceDriver[T]) followMove(want string, hint advice.Hint) {
	d.t.Helper()
	last, cause := d.snapshot(), d.failure().Error()
	if !strings.Contains(cause, want) {
		d.t.Errorf("the source fails with %q, want %q", cause, want)
	}
	var to position.Target
	_, err := fmt.Sscanf(advicetest.Command(d.t, cause, hint), "weir snapshot edit LAST TO --operator in --split %s --offset %d", &to.Split, &to.Offset)
	d.must(err)
	d.move(last, to)
}

// produce writes a record for each value. The one at offset n has the time 1000+n seconds.
func (b *broker) produce(topic string, from int64, values ...string) {
	b.t.Helper()
	for i, v := range values {
		r := &kgo.Record{Topic: topic, Key: []byte("k"), Value: []byte(v), Timestamp: time.Unix(1000+from+int64(i), 0),
			Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte{0xff}}}}
		if err := b.client.ProduceSync(b.t.Context(), r).FirstErr(); err != nil {
			b.t.Fatal(err)
		}
	}
}

func testKafkaSkipFilter(t *testing.T, b *broker) {
	b.createTopic("screen", map[string]string{"retention.ms": "-1"})
	b.produce("screen", 0, "1", "2", "666", "4", "5")
	checkSkipFilter[int8](t, input{5, 1, []string{
		`topic screen, partition 0, offset 2: {"value":"666","key":"k","headers":[{"trace":{"base64":"/w=="}}],"timestamp":1002000}`,
	}, `{"split":"screen/0","topic":"screen","partition":0,"offset":1}`},
		kafka.Source(format.JSON[int8](), kafka.Brokers(b.Address), kafka.Topics("screen"), kafka.FromEarliest()))
}

// testKafkaMove moves a partition whose log has the offsets 2 to 7.
func testKafkaMove(t *testing.T, b *broker) {
	b.createTopic("moved", map[string]string{"retention.ms": "-1"})
	b.produce("moved", 0, "0", "1", "2", "3", "4", "5", "6", "7")
	var before kadm.Offsets
	before.AddOffset("moved", 0, 2, -1)
	if _, err := b.admin.DeleteRecords(t.Context(), before); err != nil {
		t.Fatal(err)
	}
	source := func(more kafka.SourceOption) *sourceDriver[string] {
		d := &sourceDriver[string]{t: t, source: kafka.Source(format.Text(), kafka.Brokers(b.Address), kafka.Topics("moved"), kafka.FromEarliest(), more)}
		d.start(nil)
		d.expect("2")
		return d
	}
	d := source(kafka.ClientOptions(kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())))
	d.move(d.snapshot(), position.Target{Offset: 6})
	d.expect("6", "7")
	d.move(d.snapshot(), position.Target{Split: "moved/0", Offset: 3})
	d.expect("3")
	for _, offset := range []int64{1, 9} {
		d.move(d.snapshot(), position.Target{Offset: offset})
		d.followMove(fmt.Sprintf("topic moved, partition 0, offset %d: it is not in the log, which begins at offset 2 and ends at offset 8", offset),
			advice.MoveIntoLog("in", "moved/0", min(max(offset, 2), 8)))
		if offset == 1 {
			d.expect("2")
		}
	}
	d.move(d.snapshot(), position.Target{Time: time.Unix(1004, 1)})
	d.start(d.snapshot()) // a checkpoint before the time is resolved
	d.expect("5")
	d.move(d.snapshot(), position.Target{Time: time.Unix(1, 0)})
	d.expect("2")

	bounded := source(kafka.UntilLatest())
	bounded.refuses(position.Target{Offset: 9}, "up to offset 8")
	bounded.move(bounded.snapshot(), position.Target{Time: time.Unix(1007, 0)})
	bounded.expect("7")
	bounded.refuses(position.Target{Offset: 3}, "has been read to the end")

	d.move(d.snapshot(), position.Target{Time: time.Unix(2000, 0)})
	d.must(d.until(func() bool { return strings.Contains(d.shown(d.snapshot()), `"offset":8`) }))
	b.produce("moved", 8, "8")
	d.expect("8")
}

func testStreamPositions(t *testing.T, s *servers.RabbitMQ) {
	fillQueue(t, s, "places", amqp.Table{"x-queue-type": "stream"}, 663, 669)
	options := []rabbitmq.SourceOption{rabbitmq.URL(s.URL), rabbitmq.Queues("places")}
	checkSkipFilter[int](t, input{6, 1, []string{
		`stream places, offset 3: {"body":"666","id":"666","exchange":"","routing-key":"places","headers":{"x-stream-offset":3}}`,
	}, `{"split":"places","offset":1}`}, rabbitmq.Source(except666{}, options...))

	d := &sourceDriver[string]{t: t, source: rabbitmq.Source(format.Text(), options...)}
	d.start(nil)
	d.expect("663")
	d.move(d.snapshot(), position.Target{Offset: 4})
	d.expect("667", "668")
	d.move(d.snapshot(), position.Target{Time: time.Unix(1000, 0)})
	d.expect("663")
	d.move(d.snapshot(), position.Target{Offset: 7})
	d.followMove("stream places, offset 7: it is not in the stream, which begins at offset 0 and ends at offset 6",
		advice.MoveIntoLog("in", "places", 6))
	fillQueue(t, s, "places", amqp.Table{"x-queue-type": "stream"}, 669, 670)
	d.expect("669")

	fillQueue(t, s, "no-places", nil, 0, 1)
	d = &sourceDriver[string]{t: t, source: rabbitmq.Source(format.Text(), rabbitmq.URL(s.URL), rabbitmq.Queues("no-places"))}
	d.start(nil)
	d.expect("0")
	d.refuses(position.Target{}, `queue "no-places" is not a stream`)
}

// except666 decodes all numbers but one.
type except666 struct{}

func (except666) Decode(b []byte) (n int, err error) {
	if _, err = fmt.Sscan(string(b), &n); n == 666 {
		err = fmt.Errorf("%d is refused", n)
	}
	return n, err
}

func (s *server) testScanSkipFilter(t *testing.T) {
	s.create(t, "screened", "id BIGINT NOT NULL PRIMARY KEY, name VARCHAR(40) NOT NULL, amount INT NOT NULL")
	s.exec(t, "INSERT INTO screened VALUES (1, 'a', 1), (2, 'b', 2), (3, 'c', 666), (5, 'e', 5), (6, 'f', 6), (7, 'g', 7)")
	type row struct {
		Name   string
		Amount int8
	}
	db := s.Database(servers.SQLLogin)
	checkSkipFilter(t, input{6, 1, []string{
		`table screened, key hash 233591967196766: {"id":2,"name":"b","amount":2}`,
		`table screened, key hash 85793054220990: {"id":3,"name":"c","amount":666}`,
	}, `{"key-column":"id","after":1,"up-to":7}`}, sqltable.Scan[row](db, "screened"), sqltable.Scan[row](db, "screened", sqltable.SplitRows(2)))
}
