package rabbitmq

import (
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weirstream/weir/stream"
)

// A quorum queue counts how often a message was delivered without an acknowledgement, and drops the
// message when the count exceeds its delivery limit, which is 20 by default since RabbitMQ 4.0.
// Failed attempts count. So if a database that the job needs is down for a while, the messages in
// progress would be lost.
//
// Therefore, after some such deliveries, the job moves the whole message into its state. It emits
// the message only after a checkpoint that contains it has completed, and the message has been
// acknowledged.
//
// If an attempt begins with such messages, it reads no others before it has processed these, so
// that the others are not delivered in vain (see reader.Commit).
//
// The order is kept: messages that follow one in the state wait for it.

const (
	// maxDeliveries is the number of earlier deliveries after which a message is moved into the
	// state.
	maxDeliveries = 3
	// riskyDeliveries is the number of earlier deliveries at which the source warns, because the
	// attempts to move the message into the state have failed.
	riskyDeliveries = maxDeliveries + 2
	// maxTaken limits the bytes of message bodies in the state for one queue, to limit the size of
	// checkpoints.
	maxTaken = 32 << 20
)

// taken is a message that was moved into the state.
type taken struct {
	delivery   amqp.Delivery
	checkpoint stream.CheckpointID // first checkpoint that contains it; 0: none yet
	safe       bool                // that checkpoint has completed, so the message can be emitted
}

// deliveries returns how often a message was delivered before. Only quorum queues count that.
func deliveries(d *amqp.Delivery) int64 {
	n, _ := d.Headers["x-delivery-count"].(int64)
	return n
}

// nearLimit reports whether a message should be moved into the state.
func nearLimit(d *amqp.Delivery) bool { return deliveries(d) >= maxDeliveries }

// take moves a message into the state.
func (q *queue) take(d *amqp.Delivery) {
	q.taken = append(q.taken, taken{delivery: *d})
	q.takenBytes += len(d.Body)
}

// releaseOldest removes the oldest message from the state and returns it.
func (q *queue) releaseOldest() amqp.Delivery {
	d := q.taken[0].delivery
	q.taken[0] = taken{}
	q.taken = q.taken[1:]
	q.takenBytes -= len(d.Body)
	return d
}

// waits reports whether a message must wait until earlier ones in the state have been emitted.
func (q *queue) waits(d *amqp.Delivery) bool {
	return len(q.taken) > 0 && (!nearLimit(d) || q.takenBytes+len(d.Body) > maxTaken)
}
