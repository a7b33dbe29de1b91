package rabbitmq

import (
	"reflect"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/internal/snapshot/position"
)

// TestQueueGolden fixes the layout of format 2, with ids and a message.
func TestQueueGolden(t *testing.T) {
	const stored = "\x02\x06orders\x01" + "\x01\x02\x01a\x02bc" + "\x01\x01m\x01x\x01k\x0a\x04body" + "F\x01\x01hS\x01v"
	q, err := decodeQueue([]byte(stored))
	if err != nil {
		t.Fatal(err)
	}
	if q.name != "orders" || q.offset != -1 || q.ids["a"].cut == nil || q.ids["bc"].cut == nil || len(q.taken) != 1 {
		t.Fatalf("read as %+v", q)
	}
	want := amqp.Delivery{
		MessageId: "m", Exchange: "x", RoutingKey: "k", Timestamp: time.Unix(5, 0),
		Body: []byte("body"), Headers: amqp.Table{"h": "v"},
	}
	if got := q.taken[0].delivery; !reflect.DeepEqual(got, want) {
		t.Errorf("the message is %+v, want %+v", got, want)
	}
	if got := q.encode(); string(got) != inFormat4(stored, 9) {
		t.Errorf("written as %q", got)
	}
}

// TestMovedQueueGolden fixes the layout of format 3.
func TestMovedQueueGolden(t *testing.T) {
	const stored = "\x03\x06orders\x00\xd8\x04\x00\x00"
	q, err := decodeQueue([]byte(stored))
	if err != nil || q.name != "orders" || q.offset != 0 || !q.moved || q.since != 300 {
		t.Fatalf("read as %+v, %v", q, err)
	}
	if got := q.encode(); string(got) != "\x04\x06orders\x00\xd8\x04"+"\x01\x00\x00\x00\x00"+"\x00\x00" {
		t.Errorf("written as %q", got)
	}
}

// TestQueueOriginGolden fixes the layout of format 4, and the digest.
func TestQueueOriginGolden(t *testing.T) {
	const stored = "\x04\x06orders\x0a\x00\x06\x07\x03h:1\x01c\x01/\x00\x00"
	want := position.QueueOrigin{
		Broker: position.Broker{Address: "h:1", Cluster: "c", VirtualHost: "/"}, Digest: 7, Stopped: true, Unverified: true,
	}
	q, err := decodeQueue([]byte(stored))
	if err != nil || q.offset != 5 || q.moved || q.origin != want {
		t.Fatalf("read as %+v, %v", q, err)
	}
	if got := q.encode(); string(got) != stored {
		t.Errorf("written as %q", got)
	}
	if got := digestOf(&amqp.Delivery{Body: []byte("123456789"), MessageId: "m"}); got != 0x4fab11af {
		t.Errorf("the digest is %#x", got)
	}
}

// TestPastGolden fixes the layout of digests, edges and retired ids, and the hash.
func TestPastGolden(t *testing.T) {
	const stored = "\x02\x06orders\x00" + "\x03\x01\x01a" + "\x00\x01\x16" +
		"\x04\x00\x00\x00\x07" + "\x08\x00\x00\x00\x00\x00\x00\x00\x09" + "\x45\x43\x49\xe4\x22\xf0\x52\x96" + "\x00"
	q, err := decodeQueue([]byte(stored))
	if err != nil || ids(q) != "a" || q.ids["a"].digest != 7 || !reflect.DeepEqual(q.edges, []uint64{9}) ||
		!q.retired.has("r", 1) || q.retired.has("r", 2) || q.retired.has("a", 7) {
		t.Fatalf("read as %+v, %v", q, err)
	}
	if got := q.encode(); string(got) != inFormat4(stored, 9) {
		t.Errorf("written as %q", got)
	}
}

// inFormat4 returns how a queue of format 2 is written, whose rest begins at the given index.
func inFormat4(stored string, rest int) string {
	return "\x04" + stored[1:rest] + "\x00\x00\x00\x00\x00\x00" + stored[rest:]
}
