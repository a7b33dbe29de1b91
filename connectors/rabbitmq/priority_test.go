package rabbitmq

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/weirstream/weir/stream"
)

// consumption reads new messages from a queue, with a checkpoint after each batch.
type consumption struct {
	*queue
	messages   int
	checkpoint stream.CheckpointID
}

// batch reads n messages, and returns the result of settled for the server's response.
func (c *consumption) batch(n int, priority uint8, ready, consumers int) risk {
	for range n {
		c.messages++
		c.notePriority(priority)
		c.read(c.last+1, strconv.Itoa(c.messages), 0)
	}
	c.checkpoint++
	c.prepare(c.checkpoint)
	tag := c.complete(c.checkpoint)
	return c.settled(response{connection: c.connection, tag: tag, ready: ready, consumers: consumers, prefetch: n})
}

// A returned message is recognized however many messages with a higher priority overtake it. Its id
// is removed once the queue has been empty.
func TestOvertakenMessage(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		prefetch := 1 + random.IntN(20)
		c := consumption{queue: newQueue("q")}
		c.connected(1)
		c.read(1, "acknowledged", 0)
		c.read(2, "returned", 0)
		c.connected(2)
		if random.IntN(2) == 0 { // priorities appear only after the first response
			c.batch(prefetch, 0, 1+random.IntN(20), 1)
		}
		for range random.IntN(100) {
			c.batch(prefetch, 9, 1+random.IntN(20), 1)
		}
		if c.read(c.last+1, "returned", 0) {
			t.Fatalf("seed %d: the message is processed twice", seed)
		}
		c.batch(prefetch, 9, 0, 1)
		early := c.batch(prefetch, 9, 0, 1)
		if c.ids["acknowledged"].cut != nil || early != noRisk {
			t.Fatalf("seed %d: an id is kept or reported after the queue was empty", seed)
		}
	}
}

// Ids that exceed the limit are reported if their messages may still be delivered.
func TestIdsForgottenEarly(t *testing.T) {
	for _, x := range []struct {
		priority  uint8
		consumers int
		want      risk
	}{{0, 1, noRisk}, {0, 2, awaitedAtCap}, {9, 1, awaitedAtCap}} {
		c := consumption{queue: newQueue("q")}
		c.connected(1)
		c.batch(7, x.priority, maxRetired, x.consumers)
		c.connected(2)
		c.batch(maxRetired, x.priority, maxRetired, x.consumers)
		c.connected(3)
		got := c.batch(1, x.priority, maxRetired, x.consumers)
		if got != x.want {
			t.Errorf("%+v: the risk is %d", x, got)
		}
	}
}
