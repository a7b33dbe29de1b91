package rabbitmq

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/connectors/internal/pushed"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/operator"
)

// The server sends as many messages as Prefetch allows, whatever their size, and the library buffers
// them all. So a consumer counts their bytes, and stops reading from its socket while there are too
// many. TCP slows down the server then.

const (
	// defaultMemory is assumed if the runtime does not know the worker's memory.
	defaultMemory = 2 << 30 // bytes
	// The queues of a source share the worker's memory divided by bufferShare, but each gets minBuffer
	// bytes. The share is large, because a server may close a connection that is not read for 30 s.
	minBuffer, bufferShare = 8 << 20, 8
	// A message may have minMessageLimit bytes, or the worker's memory divided by messageShare if that
	// is more. While it is received and decoded, several copies of it exist.
	minMessageLimit, messageShare = 16 << 20, 4
)

// bufferSize returns how many bytes of each of a number of queues may wait for the subtask.
func bufferSize(memory int64, queues int) int64 {
	return max(minBuffer, cmp.Or(memory, defaultMemory)/bufferShare/int64(queues))
}

// checkSize returns a fatal error for a message that is too long for the worker.
func checkSize(memory int64, m *message) error {
	limit := max(minMessageLimit, cmp.Or(memory, defaultMemory)/messageShare)
	if int64(len(m.delivery.Body)) <= limit {
		return nil
	}
	place := fmt.Sprintf("queue %s, message %q", m.queue, userdata.Of(m.delivery.MessageId))
	if m.stream {
		place = fmt.Sprintf("stream %s, offset %d", m.queue, m.offset)
	}
	return operator.Fatal(fmt.Errorf("%s: it has %d bytes, more than %d MiB, the limit for the memory of this worker; "+
		"raise taskmanager.memory.process.size until the worker has %d times the length", place, len(m.delivery.Body), limit>>20, messageShare))
}

// sizeOf returns the bytes that a message counts for. Its other parts are short.
func sizeOf(d *amqp.Delivery) int {
	n := cap(d.Body)
	for name, v := range d.Headers {
		n += len(name)
		switch v := v.(type) {
		case string:
			n += len(v)
		case []byte:
			n += len(v)
		}
	}
	return n
}

// counted passes deliveries on, and adds each to room as soon as the library has it. When ctx is done
// it discards them. It returns when in is closed, and all were passed on or discarded.
func counted(ctx context.Context, in <-chan amqp.Delivery, out chan<- amqp.Delivery, room *pushed.Room) {
	defer close(out)
	var queue []amqp.Delivery
	for (in != nil || len(queue) > 0) && ctx.Err() == nil {
		to, first := out, amqp.Delivery{}
		if len(queue) > 0 {
			first = queue[0]
		} else {
			to = nil
		}
		select {
		case d, ok := <-in:
			if !ok {
				in = nil
				continue
			}
			room.Add(sizeOf(&d))
			queue = append(queue, d)
		case to <- first:
			queue[0] = amqp.Delivery{}
			queue = queue[1:]
		case <-ctx.Done():
		}
	}
	for i := range queue {
		room.Remove(sizeOf(&queue[i]))
	}
	if in != nil {
		for range in {
		}
	}
}

// throttled is a socket that is not read while room is full.
type throttled struct {
	net.Conn
	room   *pushed.Room
	open   context.Context // done after Close
	cancel context.CancelFunc
}

func throttle(socket net.Conn, room *pushed.Room) net.Conn {
	open, cancel := context.WithCancel(context.Background())
	return &throttled{socket, room, open, cancel}
}

// Read implements net.Conn.
func (t *throttled) Read(b []byte) (int, error) {
	if t.room.Full() {
		if !t.room.Wait(t.open) {
			return 0, net.ErrClosed
		}
		// The library's deadline for the next heartbeat may have passed, which is not the server's fault.
		if err := t.SetReadDeadline(time.Now().Add(2 * heartbeat)); err != nil {
			return 0, err
		}
	}
	return t.Conn.Read(b)
}

// Close implements net.Conn.
func (t *throttled) Close() error {
	t.cancel()
	return t.Conn.Close()
}
