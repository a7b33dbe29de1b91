package pushed

import (
	"context"
	"sync/atomic"
)

// MaxBatchBytes ends a batch of records early.
const MaxBatchBytes = 1 << 20

// Room counts the bytes that goroutines have received and the subtask has not taken yet. It is safe
// for concurrent use.
type Room struct {
	size  int64
	used  atomic.Int64
	freed chan struct{} // used has fallen below size
}

// NewRoom returns an empty Room for size bytes.
func NewRoom(size int64) *Room { return &Room{size: size, freed: make(chan struct{}, 1)} }

// Full reports whether Wait would block.
func (r *Room) Full() bool { return r.used.Load() >= r.size }

// Wait returns true as soon as the room is not full, and false if ctx is done before. A record of
// any length may be added then, so each goroutine can exceed the size by one record.
func (r *Room) Wait(ctx context.Context) bool {
	if !r.Full() {
		return true
	}
	for r.Full() {
		select {
		case <-r.freed:
		case <-ctx.Done():
			return false
		}
	}
	r.signal() // others may be waiting, too
	return true
}

// Add counts n bytes.
func (r *Room) Add(n int) { r.used.Add(int64(n)) }

// Remove is the inverse of Add.
func (r *Room) Remove(n int) {
	if now := r.used.Add(-int64(n)); now < r.size && now+int64(n) >= r.size {
		r.signal()
	}
}

func (r *Room) signal() {
	select {
	case r.freed <- struct{}{}:
	default:
	}
}
