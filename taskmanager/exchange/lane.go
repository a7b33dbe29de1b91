package exchange

import (
	"sync"
	"time"

	"github.com/weirstream/weir/stream"
)

// remoteLane is the producer's end of a channel to another worker. Data frames cost credit, which the consumer
// grants. A frame may be sent while credit is positive, so the last one may overdraw it (the channel's reserve).
// Events cost no credit, but keep their place behind waiting data frames.
type remoteLane struct {
	// Immutable after newLane.
	peer           *peer
	edge, from, to int
	mayOvertake    bool // barriers may overtake this edge's records

	mu sync.Mutex
	// Guarded by mu.
	core   *outputCore  // nil until the producer is deployed
	credit int64        // bytes that may still be sent; negative when overdrawn
	window int64        // the first grant
	queue  ring[*frame] // frames that wait for credit
	full   bool         // core counts this lane as full
	urgent bool         // a barrier that overtakes may be in queue
	hint   Hint         // the latest hint, if hinted
	hinted bool         // a hint came before the producer was deployed

	debloater debloater
	unflagged int // records since the last frame with flagAck
}

// frameCost is the credit of a full frame.
const frameCost = headerBytes + frameBytes

// maxOverdraft is the number of bytes that may be sent without credit before a barrier that overtakes. Such records
// were emitted after the channel became full: a batch, and the records that one call emits. Once they are sent, the
// consumer captures them, so the producer need not.
const maxOverdraft = 512 << 10

// newFrame returns a data frame for about payload bytes.
func (l *remoteLane) newFrame(payload int) *frame {
	return l.peer.address(newFrame(payload), dataFrame, l.edge, l.from, l.to)
}

// wantLocked returns the credit below which the lane counts as full: that of a full frame, or a third of a window
// that is smaller than three frames. The consumer returns credit in steps of a quarter of the window, so an idle
// channel always has room.
func (l *remoteLane) wantLocked() int64 {
	if l.window == 0 {
		return frameCost
	}
	return min(frameCost, l.window/3)
}

// connect attaches the producer. Until the first grant the lane is full.
func (l *remoteLane) connect(c *outputCore, d debloater) {
	l.mu.Lock()
	d.setDepth(l.debloater.depth)
	l.core, l.debloater = c, d
	c.credit.Add(l.credit)
	l.full = l.credit < l.wantLocked()
	full, hint, hinted := l.full, l.hint, l.hinted
	l.hinted = false
	if full {
		c.laneFilled() // before unlock: else a grant could call laneFreed first
	}
	l.mu.Unlock()
	if hinted {
		c.hint(hint)
	}
}

// addCreditLocked changes the credit of the lane, and that of its output.
func (l *remoteLane) addCreditLocked(bytes int64) {
	l.credit += bytes
	if l.core != nil {
		l.core.credit.Add(bytes)
	}
}

func (l *remoteLane) hasRoom() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.full
}

// send passes a data frame to the peer, or queues it until there is credit.
func (l *remoteLane) send(now time.Time, f *frame) room {
	l.mu.Lock()
	defer l.mu.Unlock()
	d, h := &l.debloater, f.header()
	d.send(now, int(h.count))
	// The records that the consumer need not acknowledge are too few to keep the lane full.
	if l.unflagged += int(h.count); l.unflagged >= d.limit/2 {
		l.unflagged = 0
		h.flags |= flagAck
		h.put(f.buf)
	}
	r := room{limit: d.limit, batch: d.batch, overdrawn: l.full}
	if l.queue.Len() == 0 && l.credit > 0 {
		l.addCreditLocked(-f.cost())
		l.peer.enqueue(f)
	} else {
		l.queue.Push(f)
		l.core.queued.Add(1)
	}
	if !l.full && (l.credit < l.wantLocked() || l.queue.Len() > 0 || d.full()) {
		l.full, r.filled = true, true
	}
	return r
}

func (l *remoteLane) sendEvent(e stream.Event) {
	f := l.peer.newFrame(eventFrame, l.edge, l.from, l.to)
	f.putEvent(e)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.queue.Len() == 0 {
		l.peer.enqueue(f)
		return
	}
	l.queue.Push(f)
	if e.Barrier.Unaligned && l.mayOvertake {
		l.urgent = true
		l.expediteLocked()
	}
}

// barrierWaits reports whether a barrier waits behind data frames for credit.
func (l *remoteLane) barrierWaits() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.queue.Len() {
		if (*l.queue.At(i)).barrier() != 0 {
			return true
		}
	}
	return false
}

// expedite turns the barrier of checkpoint id, if it waits here, into one that overtakes.
func (l *remoteLane) expedite(id stream.CheckpointID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.queue.Len() {
		if f := *l.queue.At(i); f.barrier() == id {
			f.overtake()
			l.urgent = true
			l.expediteLocked()
			return
		}
	}
}

// expediteLocked sends the last barrier in the queue and the frames before it without credit, up to maxOverdraft.
func (l *remoteLane) expediteLocked() {
	if l.window == 0 {
		return // the consumer is not deployed yet
	}
	last := -1
	for i := range l.queue.Len() {
		if (*l.queue.At(i)).barrier() != 0 {
			last = i
		}
	}
	for ; last >= 0; last-- {
		f := *l.queue.Peek()
		if f.header().kind == dataFrame {
			if -l.credit >= maxOverdraft {
				return
			}
			l.addCreditLocked(-f.cost())
			l.core.queued.Add(-1)
		}
		l.peer.enqueue(l.queue.Pop())
	}
	l.urgent = false
}

// granted adds credit from the consumer, which has processed that many more records, and sends frames that have
// waited for the credit.
func (l *remoteLane) granted(bytes int64, records int) {
	l.mu.Lock()
	l.debloater.release(records)
	if l.window == 0 {
		l.window = bytes
	}
	l.addCreditLocked(bytes)
	for l.queue.Len() > 0 {
		f := *l.queue.Peek()
		if f.header().kind == dataFrame {
			if l.credit <= 0 {
				break
			}
			l.addCreditLocked(-f.cost())
			l.core.queued.Add(-1)
		}
		l.peer.enqueue(l.queue.Pop())
	}
	if l.urgent {
		l.expediteLocked()
	}
	l.unlockAndFree()
}

// setDepth applies the depth that the consumer has sent.
func (l *remoteLane) setDepth(records int) {
	l.mu.Lock()
	l.debloater.setDepth(records)
	l.unlockAndFree()
}

// unlockAndFree unlocks mu. As inside a worker, the producer of a full lane continues when half of the room is free.
func (l *remoteLane) unlockAndFree() {
	var freed *outputCore
	if l.full && l.window > 0 && l.queue.Len() == 0 && l.credit >= l.window/2 && l.debloater.halfEmpty() {
		l.full, freed = false, l.core
	}
	l.mu.Unlock()
	if freed != nil {
		freed.laneFreed()
	}
}

// hintFrom passes the consumer's hint on to the producer.
func (l *remoteLane) hintFrom(h Hint) {
	l.mu.Lock()
	c := l.core
	l.hint, l.hinted = h, c == nil
	l.mu.Unlock()
	if c != nil {
		c.hint(h)
	}
}
