package rabbitmq

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/stream"
)

func ids(q *queue) string { return strings.Join(slices.Sorted(maps.Keys(q.ids)), " ") }

// TestQueue: an id is kept until the server can't deliver its message again, also over lost
// connections and restores.
func TestQueue(t *testing.T) {
	q := newQueue("orders")
	want := func(what string, ok bool, left string) {
		t.Helper()
		if !ok || ids(q) != left {
			t.Errorf("%s: %v, left %q, want %q", what, ok, ids(q), left)
		}
	}
	q.connected(1)
	want("new ones", q.read(1, "a", 0) && q.read(2, "b", 0), "a b")
	q.prepare(1)
	want("another", q.read(3, "c", 0), "a b c")
	want("nothing has completed", q.complete(0) == 0, "a b c")
	want("the first has", q.complete(1) == 2, "a b c")
	want("and again", q.complete(1) == 0, "a b c")
	q.settled(response{connection: 1, tag: 2, consumers: 1})
	want("the server may be killed, and not remember that they are acknowledged", true, "a b c")

	q.prepare(2)
	q.connected(2)
	want("the connection that had it is gone", q.complete(2) == 0, "a b c")
	want("it comes again", !q.read(1, "c", 0) && q.read(2, "d", 0), "a b c d")
	q.prepare(3)
	want("both are acknowledged with the next", q.complete(3) == 2, "a b c d")
	q.settled(response{connection: 1, tag: 99, consumers: 1})
	want("the old connection's word is none about them", true, "a b c d")

	restored, err := decodeQueue(q.encode())
	if err != nil {
		t.Fatal(err)
	}
	q = restored
	q.connected(3)
	want("after a restore", !q.read(1, "d", 0), "a b c d")
	q.prepare(4)
	q.settled(response{connection: 3, tag: q.complete(4), consumers: 2})
	want("a second consumer has b, for hours perhaps", true, "a b c d")
	want("and returns it", !q.read(2, "b", 0), "a b c d")
	q.prepare(5)
	q.settled(response{connection: 3, tag: q.complete(5), consumers: 0})
	want("a server that does not know how many there are", true, "a b c d")
	want("another", q.read(3, "e", 0), "a b c d e")
	q.prepare(6)
	q.settled(response{connection: 3, tag: q.complete(6), ready: 1, consumers: 1})
	want("what is ready may be c", true, "a b c d e")
	want("it is not", q.read(4, "f", 0), "a b c d e f")
	q.prepare(7)
	q.settled(response{connection: 3, tag: q.complete(7), consumers: 1})
	want("nothing is left that could be a or c", true, "b d e f")
	want("without an id each is new", q.read(5, "", 0) && q.read(6, "", 0), "b d e f")
}

// TestForget: of acknowledged messages, only as many ids are kept as a killed server may have
// forgotten. Of lost messages a limited number is kept, even if another consumer never leaves.
func TestForget(t *testing.T) {
	q := newQueue("q")
	q.connected(1)
	checkpoint, tag := stream.CheckpointID(0), uint64(0)
	read := func(n int) {
		for range n {
			tag++
			q.read(tag, fmt.Sprint(q.connection, " ", tag), 0)
		}
		checkpoint++
		q.prepare(checkpoint)
		q.settled(response{connection: q.connection, tag: q.complete(checkpoint), consumers: 2})
	}
	for range 100 {
		read(1000)
	}
	if n := len(q.ids); n < maxForgotten || n > maxForgotten+1000 || q.ids["1 100000"].cut == nil {
		t.Errorf("%d ids are kept of acknowledged messages", n)
	}
	for connection := range uint64(10) {
		q.connected(connection + 2)
		for tag = 0; tag < maxForgotten; {
			read(1000)
		}
	}
	if n := len(q.ids); n < maxRetired || n > maxRetired+3*maxForgotten || len(q.cuts) > n/1000+1 {
		t.Errorf("%d ids are kept, in %d cuts", n, len(q.cuts))
	}
}

func TestEnumerator(t *testing.T) {
	told := 0
	begin := func(state [][]byte) *enumerator {
		e := &enumerator{names: []string{"a", "b", "c"}, given: map[string]bool{}}
		if err := e.Start(state, func() { told++ }); err != nil {
			t.Fatal(err)
		}
		return e
	}
	next := func(e *enumerator, reader int) string {
		splits, none, err := e.Next(reader, 2, 1)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, b := range splits {
			q, err := decodeQueue(b)
			if err != nil {
				t.Fatal(err)
			}
			names = append(names, q.name)
		}
		return fmt.Sprint(names, none)
	}
	e := begin(nil)
	if got := next(e, 0) + next(e, 0); got != "[a c] false[] false" || told > 0 {
		t.Errorf("%s, logged %d times", got, told)
	}
	state, err := e.Snapshot(nil)
	if err != nil {
		t.Fatal(err)
	}
	e = begin(state)
	if got := next(e, 1) + next(e, 0); got != "[b] true[] true" || told != 1 {
		t.Errorf("restored: %s, logged %d times", got, told)
	}
}

// TestFormat1 reads the state of the connector's first version.
func TestFormat1(t *testing.T) {
	q, err := decodeQueue([]byte("\x01\x06orders\x02\x01a\x02bc"))
	if err != nil {
		t.Fatal(err)
	}
	if q.connected(1); q.name != "orders" || q.read(1, "a", 0) || !q.read(2, "b", 0) || q.read(3, "bc", 0) {
		t.Errorf("queue %q with %s", q.name, ids(q))
	}
	if c := (consumer{offset: q.offset}); c.arguments()[offsetName] != "next" {
		t.Errorf("the stream is consumed with the arguments %v", c.arguments())
	}
}

// TestTaken: a message in the state is unchanged after a restore.
func TestTaken(t *testing.T) {
	d := amqp.Delivery{
		MessageId: "a", Exchange: "e", RoutingKey: "k", Timestamp: time.Unix(1<<40, 0), Body: []byte{0, 1},
		Headers: amqp.Table{
			"a": nil, "b": true, "c": byte(1), "d": int8(-1), "e": int16(-2), "f": uint16(3), "g": int32(-4), "h": uint32(5), "i": int64(-6),
			"j": float32(1.5), "k": -2.5, "l": amqp.Decimal{Scale: 2, Value: -100}, "m": "text", "n": []byte("bytes"), "o": time.Unix(7, 0),
			"p": []any{int32(1), amqp.Table{"q": "r"}, nil}, "s": amqp.Table{}, "t": []any{}, "u": false,
		},
	}
	q := newQueue("q")
	q.take(&d)
	q.take(&amqp.Delivery{Headers: amqp.Table{}, Body: []byte{}})
	again, err := decodeQueue(q.encode())
	if err != nil || len(again.taken) != 2 || !again.taken[0].safe || again.takenBytes != 2 {
		t.Fatalf("%+v, %v", again, err)
	}
	for i := range q.taken {
		if want, got := q.taken[i].delivery, again.taken[i].delivery; !reflect.DeepEqual(got, want) {
			t.Errorf("%+v\nwant %+v", got, want)
		}
	}
}

func FuzzQueue(f *testing.F) {
	q := newQueue("orders")
	q.read(1, "a", 0)
	q.read(2, "bc", 0)
	q.take(&amqp.Delivery{MessageId: "x", Headers: amqp.Table{"n": int64(3), "l": []any{"x", nil, 1.5}}})
	f.Add(q.encode())
	q.edges = []uint64{1}
	q.retired.add("r", 2)
	q.read(3, "d", 3)
	f.Add(q.encode())
	f.Add([]byte("\x01\x01x\x01\x01y"))
	f.Fuzz(func(t *testing.T, b []byte) {
		q, err := decodeQueue(b)
		if err != nil {
			return
		}
		again, err := decodeQueue(q.encode())
		same := func(a, b entry) bool { return a.digest == b.digest }
		if err != nil || again.name != q.name || !maps.EqualFunc(again.ids, q.ids, same) || !bytes.Equal(again.encode(), q.encode()) {
			t.Errorf("%x is written again as %x, %v", b, q.encode(), err)
		}
	})
}
