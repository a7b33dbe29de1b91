package loop

import (
	"fmt"
	"sync"
)

// QueueCapacity is the maximum number of messages in a Queue.
const QueueCapacity = 16 << 10

// ErrBehind is the cause for ending a stream whose peer does not read its messages.
var ErrBehind = fmt.Errorf("%d messages wait for it to read", QueueCapacity)

// Queue passes messages, in order, from an owner that must never wait to the goroutine that sends
// them on a control stream.
//
// It holds up to QueueCapacity messages, far more than any burst. A peer that falls further behind
// has stopped reading. Messages must not be skipped, so Put then returns false and its caller ends
// the stream.
//
// Any goroutine may call Put and Close. Only one may call Take and Drain.
type Queue[T any] struct {
	ready chan struct{} // capacity 1; signalled when a message is added or the queue is closed

	mu sync.Mutex
	// Guarded by mu.
	items  []T
	closed bool
}

// NewQueue returns an empty queue.
func NewQueue[T any]() *Queue[T] { return &Queue[T]{ready: make(chan struct{}, 1)} }

// Put appends v. If the queue is full, Put discards v and returns false, and the caller must
// disconnect the peer. After Close, Put discards v and returns true.
func (q *Queue[T]) Put(v T) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return true
	case len(q.items) >= QueueCapacity:
		return false
	}
	q.items = append(q.items, v)
	q.signal()
	return true
}

func (q *Queue[T]) signal() {
	select {
	case q.ready <- struct{}{}:
	default:
	}
}

// Close closes the queue. Queued messages can still be taken.
func (q *Queue[T]) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.signal()
}

// Ready returns a channel that is signalled when a message is added or the queue is closed.
func (q *Queue[T]) Ready() <-chan struct{} { return q.ready }

// Take removes and returns all queued messages, in order. over is true if the queue is closed.
func (q *Queue[T]) Take() (items []T, over bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items, q.items = q.items, nil
	return items, q.closed
}

// Drain calls send for each message until the queue is closed and empty, send fails,
// or stop is closed.
func (q *Queue[T]) Drain(stop <-chan struct{}, send func(T) error) error {
	for {
		items, over := q.Take()
		for _, v := range items {
			if err := send(v); err != nil {
				return err
			}
		}
		if over {
			return nil
		}
		if len(items) > 0 {
			continue
		}
		select {
		case <-q.Ready():
		case <-stop:
			return nil
		}
	}
}
