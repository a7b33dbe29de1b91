package exchange

import (
	"sync"
	"sync/atomic"

	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

// A consumer's watermark is the minimum of its channels, so on a wide shuffle nearly all watermarks
// change nothing. Both ends know which. A producer delays its watermark while another producer in
// its worker has not passed the one that it has sent last (producers). Watermarks that arrive wait
// in their channels without waking the consumer, until the channel that holds the minimum back, the
// slowest, has news, or anything else arrives (quietLocked).

// producers has the watermarks of a worker's outputs of one edge.
type producers struct {
	lowest atomic.Int64 // minimum of newest

	mu  sync.Mutex
	all []*edgeOutput
}

// edgeOutput is one of producers. It is steady while its last event, apart from barriers, is a watermark.
type edgeOutput struct {
	of     *producers
	wake   func()
	newest int64        // guarded by of.mu; watermark.Max unless it is steady
	sent   atomic.Int64 // the last watermark that it has sent; watermark.Min unless it is steady
}

// join adds a producer. wake is called when a watermark that it may be delaying is needed.
func (ps *producers) join(wake func()) *edgeOutput {
	p := &edgeOutput{of: ps, wake: wake, newest: watermark.Max}
	p.sent.Store(watermark.Min)
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.all = append(ps.all, p)
	return p
}

// needed reports whether consumers may be waiting for the producer's next watermark.
func (p *edgeOutput) needed() bool {
	sent := p.sent.Load()
	return sent == watermark.Min || sent < p.of.lowest.Load()
}

// advance notes the producer's newest watermark, and wakes the others that this makes needed.
func (p *edgeOutput) advance(at int64) {
	ps := p.of
	ps.mu.Lock()
	p.newest = at
	all, lowest := ps.all, watermark.Max
	for _, o := range all {
		lowest = min(lowest, o.newest)
	}
	before := ps.lowest.Swap(lowest)
	ps.mu.Unlock()
	for _, o := range all {
		if sent := o.sent.Load(); o != p && o.wake != nil && before <= sent && sent < lowest {
			o.wake()
		}
	}
}

// leave notes that the producer has sent another event, after which consumers may not wait for it.
func (p *edgeOutput) leave() {
	p.sent.Store(watermark.Min)
	p.advance(watermark.Max)
}

// isOfCheckpoint reports whether e is one of the events that leave event time as it is.
func isOfCheckpoint(e stream.Event) bool {
	return e.Kind == stream.BarrierEvent || e.Kind == stream.CancelBarrierEvent
}

// maxWaitingEvents is the length of a queue from which watermarks in a row are merged. Events need no
// room, so they would otherwise pile up before a blocked consumer.
const maxWaitingEvents = 32

// deliveredLocked notes an event that Poll delivers.
func (c *channel) deliveredLocked(e stream.Event) {
	if isOfCheckpoint(e) {
		return
	}
	if c.steady = mergeable(e) && !c.table; e.Kind == stream.WatermarkEvent {
		c.watermark = e.Time
	}
	if c.gate.timed = c.gate.timed || c.steady; c.gate.slowest == c {
		c.gate.slowest = nil
	}
}

// findSlowestLocked chooses the steady channel with the lowest watermark, unless it is known.
func (g *Gate) findSlowestLocked() {
	if g.slowest != nil || len(g.channels) < wideChannels || !g.timed {
		return
	}
	for _, c := range g.channels {
		if c.steady && (g.slowest == nil || c.watermark < g.slowest.watermark) {
			g.slowest = c
		}
	}
	g.timed = g.slowest != nil
}

// quietLocked reports whether e is a watermark that can't advance that of the consumer, because the
// slowest channel is active and not ahead of c.
func (c *channel) quietLocked(e stream.Event) bool {
	h := c.gate.slowest
	return h != nil && h != c && c.steady && h.watermark <= c.watermark && c.gate.idle && mergeable(e) &&
		(c.queue.Len() == 0 || c.queue.Len() == 1 && mergeable(c.queue.Peek().event))
}

// replaceWatermarkLocked puts e in the place of a watermark at the end of the queue, and reports
// whether it did.
func (c *channel) replaceWatermarkLocked(e stream.Event) bool {
	if c.queue.Len() == 0 || !mergeable(e) {
		return false
	}
	last := &c.queue.At(c.queue.Len() - 1).event
	if !mergeable(*last) {
		return false
	}
	last.Time = max(last.Time, e.Time)
	return true
}
