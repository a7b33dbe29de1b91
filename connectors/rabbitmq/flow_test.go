package rabbitmq

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/connectors/internal/pushed"
	"github.com/weirstream/weir/operator"
)

// TestThrottled: a socket that was not read for longer than its deadline is still usable, and Close
// ends the wait for room.
func TestThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		room := pushed.NewRoom(1)
		socket, began := throttle(here, room), time.Now()
		room.Add(1)
		time.AfterFunc(time.Hour, func() { room.Remove(1) })
		go func() { _, _ = there.Write([]byte("x")) }()
		_ = socket.SetReadDeadline(began.Add(heartbeat))
		if _, err := socket.Read(make([]byte, 1)); err != nil || time.Since(began) != time.Hour {
			t.Errorf("read after %v: %v", time.Since(began), err)
		}
		room.Add(1)
		time.AfterFunc(time.Hour, func() { socket.Close() })
		if _, err := socket.Read(make([]byte, 1)); err == nil {
			t.Error("a closed socket was read")
		}
	})
}

func TestMessageLimit(t *testing.T) {
	m := &message{queue: "log", stream: true, offset: 7, delivery: amqp.Delivery{Body: make([]byte, 20<<20+1)}}
	if err := checkSize(80<<20, m); !operator.IsFatal(err) || !strings.Contains(err.Error(), "stream log, offset 7: it has 20971521 bytes, more than 20 MiB") {
		t.Error(err)
	}
	if err := checkSize(81<<20, m); err != nil {
		t.Error(err)
	}
}

// TestKeep: messages that only the state has stay there while the program does not name their queue.
func TestKeep(t *testing.T) {
	q := newQueue("old")
	q.read(1, "a", 0)
	q.take(&amqp.Delivery{MessageId: "a", Body: []byte("x")})
	var log strings.Builder
	r, _ := Messages(Queues("new")).NewReader(&operator.SourceContext{
		Runtime: &operator.Runtime{Context: t.Context(), Log: slog.New(slog.NewTextHandler(&log, nil))},
	})
	defer r.Close()
	if err := r.Start([][]byte{q.encode()}, func() {}); err != nil {
		t.Fatal(err)
	}
	splits, err := r.Snapshot(nil)
	if err != nil || len(splits) != 1 || string(splits[0]) != string(q.encode()) || !strings.Contains(log.String(), "1 unprocessed messages of queue old") {
		t.Errorf("splits %q, %v; log %s", splits, err, &log)
	}
}

func TestInvalidURLWithPassword(t *testing.T) {
	_, err := Messages(URL("amqp://user:hush/hush@x"), Queues("q")).NewEnumerator(nil)
	if err == nil || strings.Contains(err.Error(), "hush") {
		t.Error(err)
	}
}
