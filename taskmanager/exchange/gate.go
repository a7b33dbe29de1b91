package exchange

import (
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/base/invariants"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Item is a batch or an event that Gate.Poll returns.
type Item struct {
	Channel int // number in the gate, or Restored
	Input   int // the vertex's input that the channel belongs to
	// Batch is a *stream.Batch[T] of the input's record type with at least one record, or nil. The caller passes
	// the item to Gate.Release after the last record.
	Batch any
	// Event is set (Kind is not 0) when Batch and Err are nil.
	Event stream.Event
	// Err: records in flight can't be restored. No more items follow.
	Err error

	bytes   int64  // length of the frame that the batch has come in
	records uint16 // see entry
	ack     bool
}

// Restored is the Channel of items that were restored from a checkpoint (Gate.Restore).
const Restored = -1

// gateState is the phase of a Gate: gateAwaited → gateAttached → gateClosed.
type gateState uint8

const (
	gateAwaited  gateState = iota // a producer has opened it; the consumer is not deployed yet
	gateAttached                  // the consumer polls
	gateClosed                    // items that arrive are dropped
)

// Gate is the consumer's end of all channels of one subtask. Only the subtask's goroutine may call its methods.
type Gate struct {
	owner invariants.Owned // the consumer's goroutine

	// Immutable after newGate.
	fabric   *Fabric
	subtask  job.SubtaskID
	channels []*channel
	first    []int // number of the first channel of each input

	// Immutable after attach.
	edges []*edgeCore
	wake  func()

	// Of the consumer's goroutine.
	restored *StoredRecords // records to deliver before all others; nil: none, or all were delivered
	capture  *capture       // of an unaligned checkpoint, or nil
	metered  bool           // see Meter
	polled   uint64         // bytes that Poll has delivered while metered
	scratch  []byte         // for edgeCore.sizeOf
	taken    GateStats      // without Queued, Memory and Room
	spare    []any          // for each input, a used batch to decode the next frame into
	deep     bool           // see SetDeep
	unseen   []unseen       // scratch of LookAhead

	mu sync.Mutex
	// Guarded by mu, as are the channels' queues.
	state   gateState
	ready   ring[*channel] // channels that have items and are not blocked, in turn
	idle    bool           // Poll found nothing: the next item that arrives must call wake
	timed   bool           // a channel may be steady
	slowest *channel       // see quietLocked; nil: there is none, or it must be found again
	// Batches and frames in all channels, and the sum of the channels' room.
	queued, room int
	memory       int64          // of those batches and frames, in bytes
	news         []Announcement // since the last call of News
	// reader prefetches restored records. It is kept until Close, which must close it.
	reader *pieceReader
	attend func() // called without lock when there is an Announcement
}

// channel is the consumer's end of one channel.
type channel struct {
	// Immutable after newGate.
	gate   *Gate
	number int
	input  int
	edge   int // index into the graph's edges
	from   job.SubtaskID
	peer   *peer // of the producer's worker; nil when that is this worker
	strict bool  // barriers can't overtake its records
	table  bool  // see job.Graph.IsTable

	// Guarded by gate.mu.
	queue    ring[entry]
	queued   bool // is in gate.ready
	blocked  bool
	broken   bool        // a frame could not be decoded
	captured int         // number of entries at the front of queue that are in gate.capture already
	free     []any       // used batches, for a producer in this worker
	producer *outputCore // in this worker, once it is deployed
	hinted   bool        // a hint came before the producer was deployed
	hint     Hint        // the latest hint, if hinted
	// For yieldsLocked.
	watermark int64 // the last one that Poll has delivered
	yielded   int   // turns left to others since its last one
	steady    bool  // no event after that watermark has made the channel idle or ended it; see quietLocked
	room      int   // for GateStats: about how many batches or frames make it full
	// Of a channel inside this worker.
	debloater debloater
	capacity  int  // batches that its memory suffices for, without the reserve of one
	unused    int  // batches handed over and not released
	full      bool // the producer counts this channel as full
	// Of a channel between workers, in bytes of frames.
	window    int64 // credit granted at attach
	overdraft int64 // more that may come before a barrier that overtakes
	unacked   int64 // received and not released
	owed      int64 // released, but the credit is not returned yet
	// The same as owed, in records and in frames.
	owedRecords, owedFrames int
}

// entry is one entry of a channel's queue: a batch, a frame or an event.
type entry struct {
	batch   any    // *stream.Batch[T]
	frame   *frame // an encoded batch
	bytes   int64  // memory of batch or frame
	records uint16 // in batch or frame
	ack     bool   // the frame has flagAck
	seen    bool   // LookAhead has passed it on
	event   stream.Event
	since   time.Time // of a barrier: when it arrived here
}

func newGate(f *Fabric, sub job.SubtaskID) *Gate {
	g := &Gate{fabric: f, subtask: sub, idle: true}
	vertex := f.graph.Vertices[sub.Vertex]
	g.spare = make([]any, len(vertex.Inputs))
	for input, edge := range vertex.Inputs {
		g.first = append(g.first, len(g.channels))
		e := f.graph.Edges[edge]
		add := func(from int) {
			s := job.SubtaskID{Vertex: e.From, Index: from}
			c := &channel{
				gate: g, number: len(g.channels), input: input, edge: edge, from: s,
				capacity: maxBatches, window: f.window(edge), watermark: math.MinInt64, strict: !overtakes(e),
				table: f.graph.IsTable(e),
			}
			if e.Distribution == metapb.Distribution_DISTRIBUTION_BROADCAST {
				// A barrier waits for all that the channel holds, so it holds as little as possible.
				c.capacity, c.window = minBatches, minWindow
			}
			if !c.strict {
				c.overdraft = maxOverdraft
			}
			g.channels = append(g.channels, c)
		}
		if e.Distribution == metapb.Distribution_DISTRIBUTION_FORWARD {
			add(sub.Index)
			continue
		}
		for from := range f.graph.Vertices[e.From].Parallelism {
			add(from)
		}
	}
	return g
}

// channelFrom returns the channel from the producer with subtask index from over an edge of the graph; nil if there
// is none.
func (g *Gate) channelFrom(edge, from int) *channel {
	for input, first := range g.first {
		end := len(g.channels)
		if input+1 < len(g.first) {
			end = g.first[input+1]
		}
		if first == end || g.channels[first].edge != edge {
			continue
		}
		i := first
		if g.fabric.graph.Edges[edge].Distribution != metapb.Distribution_DISTRIBUTION_FORWARD {
			i += from
		}
		if i < end && g.channels[i].from.Index == from {
			return g.channels[i]
		}
		return nil
	}
	return nil
}

// Channels returns the number of channels. They are numbered from 0, input by input, in the order of the producers'
// subtask indices.
func (g *Gate) Channels() int { return len(g.channels) }

// ChannelInput returns the input of the vertex that channel ch belongs to, and the channel's producer.
func (g *Gate) ChannelInput(ch int) (input int, from job.SubtaskID) {
	c := g.channels[ch]
	return c.input, c.from
}

// Timed reports whether the records of channel ch have event times.
func (g *Gate) Timed(ch int) bool { return g.edges[g.channels[ch].input].timed }

// HasUnread reports whether channel ch has a batch or an event that Poll has not returned yet.
func (g *Gate) HasUnread(ch int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.channels[ch].queue.Len() > 0
}

// Strict reports whether the records of it come from a channel on which no barrier can overtake them.
func (g *Gate) Strict(it Item) bool { return it.Channel != Restored && g.channels[it.Channel].strict }

// Poll returns the next batch or event of a channel that is not blocked. Channels take turns, and those that are behind in
// event time get more. ok is false if there is none; wake is then called once, as soon as there is one.
func (g *Gate) Poll() (it Item, ok bool) {
	g.owner.Touch()
	if g.restored != nil {
		if it, ok, over := g.pollRestored(); !over {
			return it, ok
		}
	}
	return g.poll(false)
}

// PollStrict is Poll for the channels whose records no barrier can overtake. Their items may come
// before the restored records of other inputs.
func (g *Gate) PollStrict() (it Item, ok bool) {
	g.owner.Touch()
	if g.restored != nil {
		for _, c := range g.restored.channels {
			if g.channels[g.first[c.Input]].strict {
				return Item{}, false
			}
		}
	}
	return g.poll(true)
}

// nextLocked removes the channel whose turn it is from ready; nil if none has an item.
func (g *Gate) nextLocked(strictOnly bool) *channel {
	for skipped := 0; skipped < g.ready.Len(); {
		c := g.ready.Pop()
		c.queued = false
		switch {
		case c.blocked || c.broken || c.queue.Len() == 0:
		case strictOnly && !c.strict:
			g.enqueueLocked(c)
			skipped++
		case !strictOnly && g.yieldsLocked(c):
			g.enqueueLocked(c)
		default:
			return c
		}
	}
	return nil
}

func (g *Gate) poll(strictOnly bool) (it Item, ok bool) {
	for {
		g.mu.Lock()
		c := g.nextLocked(strictOnly)
		if c == nil {
			g.idle = true
			g.findSlowestLocked()
			g.mu.Unlock()
			return Item{}, false
		}
		e := c.queue.Pop()
		if e.event.Kind != 0 {
			c.deliveredLocked(e.event)
		}
		captured := c.captured > 0
		if captured {
			c.captured--
		}
		g.enqueueLocked(c)
		if e.event.Kind == 0 {
			g.queued--
			g.memory -= e.bytes
		}
		g.mu.Unlock()

		if !captured && g.capturing(c) {
			g.captureEntry(c, e)
		}
		it = Item{Channel: c.number, Input: c.input, Batch: e.batch, Event: e.event, records: e.records, ack: e.ack}
		switch {
		case e.event.Kind == stream.BarrierEvent:
			it.Event.Barrier.Age += time.Since(e.since)
		case e.frame != nil:
			if it.Batch, it.bytes, ok = g.decode(c, e.frame); !ok {
				continue
			}
			g.taken.Remote++
			g.taken.Bytes += uint64(it.bytes)
		}
		if it.Batch != nil {
			g.taken.Buffers++
		}
		if g.metered && it.Batch != nil {
			g.meter(it)
		}
		return it, true
	}
}

// maxYields is how many turns in a row a channel leaves to others.
const maxYields = 7

// yieldsLocked reports whether c leaves its turn to the next channel, because that one is behind in event time. Back pressure then
// slows the producer that is ahead, whose records would only wait in windows and joins until the other has caught up.
func (g *Gate) yieldsLocked(c *channel) bool {
	if c.yielded < maxYields && g.ready.Len() > 0 && (*g.ready.Peek()).watermark < c.watermark {
		c.yielded++
		return true
	}
	c.yielded = 0
	return false
}

// GateStats are counters of a gate. A buffer is a batch from a subtask of this worker, or a frame from another one.
type GateStats struct {
	Buffers uint64 // that Poll has delivered
	Remote  uint64 // of them, frames
	Bytes   uint64 // of frames
	Queued  int    // buffers that wait for Poll
	Memory  int64  // bytes of those buffers
	Room    int    // buffers that the channels may hold before producers must wait
}

// Stats returns the counters.
func (g *Gate) Stats() GateStats {
	s := g.taken
	g.mu.Lock()
	s.Queued, s.Memory, s.Room = g.queued, g.memory, g.room
	g.mu.Unlock()
	return s
}

// Queued returns the number of buffers that wait for Poll, and their bytes. Any goroutine may call it.
func (g *Gate) Queued() (buffers int, bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.queued, g.memory
}

func (c *channel) setRoom(buffers int) {
	c.gate.room += buffers - c.room
	c.room = buffers
}

// Meter starts or stops counting the bytes that Poll delivers, and returns the number so far.
func (g *Gate) Meter(on bool) uint64 {
	n := g.polled
	if on != g.metered {
		g.metered, g.polled = on, 0
	}
	return n
}

// meter adds the bytes of a batch: the size of its frame or, inside a worker, an estimate.
func (g *Gate) meter(it Item) {
	n := int(it.bytes)
	if n == 0 {
		n, g.scratch = g.edges[it.Input].sizeOf(it.Batch, g.scratch)
	}
	g.polled += uint64(n)
}

// PollBarrier is Poll for barriers and cancelled barriers only: it returns one that is next in its channel.
func (g *Gate) PollBarrier() (it Item, ok bool) {
	g.owner.Touch()
	if g.restored != nil {
		return Item{}, false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range g.ready.Len() {
		c := *g.ready.At(i)
		if c.blocked || c.broken || c.queue.Len() == 0 {
			continue
		}
		e := *c.queue.Peek()
		if e.event.Kind != stream.BarrierEvent && e.event.Kind != stream.CancelBarrierEvent {
			continue
		}
		c.queue.Pop() // c stays in ready
		if c.captured > 0 {
			c.captured--
		}
		if e.event.Kind == stream.BarrierEvent {
			e.event.Barrier.Age += time.Since(e.since)
		}
		return Item{Channel: c.number, Input: c.input, Event: e.event}, true
	}
	g.idle = true
	return Item{}, false
}

// enqueueLocked adds c to ready if it has items to deliver.
func (g *Gate) enqueueLocked(c *channel) {
	if !c.queued && !c.blocked && !c.broken && c.queue.Len() > 0 {
		c.queued = true
		g.ready.Push(c)
	}
}

// decode decodes a frame into a batch. If that fails, the peer has failed: the checksum was right, so the peer has
// sent a wrong frame.
func (g *Gate) decode(c *channel, f *frame) (batch any, bytes int64, ok bool) {
	bytes = int64(len(f.buf))
	batch, err := g.edges[c.input].decode(f, g.spare[c.input])
	g.spare[c.input] = nil
	f.release()
	if err != nil {
		g.mu.Lock()
		c.broken = true // else a later barrier would be delivered although records are missing
		g.mu.Unlock()
		c.peer.fail(fmt.Errorf("decode frame of channel %v to %v: %w", c.from, g.subtask, err))
		return nil, 0, false
	}
	return batch, bytes, true
}

// Release returns the batch of an item after its last record. For events it does nothing. The caller must not use the
// batch afterwards, but may keep its records.
func (g *Gate) Release(it Item) {
	g.owner.Touch()
	if it.Batch == nil {
		return
	}
	if it.Channel == Restored {
		g.releaseRestored(it)
		return
	}
	c := g.channels[it.Channel]
	g.edges[c.input].recycle(it.Batch)
	if c.peer != nil {
		g.releaseRemote(c, it)
		return
	}
	g.mu.Lock()
	c.unused--
	c.debloater.release(int(it.records))
	if len(c.free) < max(c.room, min(c.capacity, localBatches))+2 {
		c.free = append(c.free, it.Batch)
	}
	c.unlockAndFree()
}

// unlockAndFree unlocks gate.mu. The producer in this worker is woken when half of the room is free, not for each batch.
func (c *channel) unlockAndFree() {
	g := c.gate
	var freed *outputCore
	if c.full && c.unused <= c.capacity/2 && c.debloater.halfEmpty() && g.state != gateClosed {
		c.full, freed = false, c.producer
	}
	g.mu.Unlock()
	if freed != nil {
		freed.laneFreed()
	}
}

func (g *Gate) releaseRemote(c *channel, it Item) {
	var grant int64
	var records int
	g.spare[c.input] = it.Batch
	g.mu.Lock()
	c.unacked -= costOf(it.bytes)
	c.owed += costOf(it.bytes)
	c.owedRecords += int(it.records)
	c.owedFrames++
	// Credit is returned in steps of a quarter of the window, which makes few credit frames; see
	// remoteLane.wantLocked. The producer asks for it after half of its limit of records.
	if (c.owed >= c.window/4 || it.ack) && g.state == gateAttached {
		if it.ack {
			c.setRoom(2 * c.owedFrames)
		} else {
			c.setRoom(max(1, int(c.window*int64(c.owedFrames)/c.owed)))
		}
		grant, records = c.owed, c.owedRecords
		c.owed, c.owedRecords, c.owedFrames = 0, 0, 0
	}
	g.mu.Unlock()
	if grant > 0 {
		c.peer.grant(c.edge, c.from.Index, g.subtask.Index, grant, records)
	}
}

func (c *channel) usedBatchLocked() any {
	n := len(c.free)
	if n == 0 {
		return nil
	}
	b := c.free[n-1]
	c.free[n-1] = nil
	c.free = c.free[:n-1]
	return b
}

// Block stops Poll from delivering items of channel ch. Its producer can fill the channel, and then has no room.
func (g *Gate) Block(ch int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.channels[ch].blocked = true
}

// Unblock undoes Block.
func (g *Gate) Unblock(ch int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.channels[ch]
	c.blocked = false
	g.enqueueLocked(c)
}

// Send sends a hint to the producer of channel ch, and sets its Subtask. Only the latest hint counts. It wakes the
// producer, which reads it with Output.Hints.
func (g *Gate) Send(ch int, h Hint) {
	c := g.channels[ch]
	if h.Subtask = g.subtask.Index; c.peer != nil {
		c.peer.hint(c.edge, c.from.Index, h)
		return
	}
	g.mu.Lock()
	p := c.producer
	c.hint, c.hinted = h, p == nil
	g.mu.Unlock()
	if p != nil {
		p.hint(h)
	}
}

// arriveLocked queues e on c. If the consumer must be woken it returns its wake function, which the caller calls
// after unlocking.
func (g *Gate) arriveLocked(c *channel, e entry) (wake func()) {
	c.queue.Push(e)
	if e.event.Kind == 0 {
		g.queued++
		g.memory += e.bytes
	}
	g.enqueueLocked(c)
	if g.idle && c.queued {
		g.idle = false
		return g.wake
	}
	return nil
}

// handOver queues a batch of a producer in this worker. bytes is its memory. free is a used batch for the
// producer, or nil.
func (c *channel) handOver(now time.Time, batch any, records, bytes int) (free any, r room, dropped bool) {
	g := c.gate
	g.mu.Lock()
	if g.state == gateClosed {
		g.mu.Unlock()
		return nil, room{}, true
	}
	c.unused++
	d := &c.debloater
	d.send(now, records)
	r = room{limit: d.limit, batch: d.batch, overdrawn: c.full}
	if !c.full && (c.unused >= c.capacity || d.full()) {
		c.full, r.filled = true, true
	}
	c.setRoom(min(c.capacity, max(1, d.limit*c.unused/d.inFlight)))
	free = c.usedBatchLocked()
	wake := g.arriveLocked(c, entry{batch: batch, bytes: int64(bytes), records: uint16(records)})
	g.mu.Unlock()
	if wake != nil {
		wake()
	}
	return free, r, false
}

// handOverEvent queues an event.
func (c *channel) handOverEvent(e stream.Event) {
	g := c.gate
	in := entry{event: e}
	if e.Kind == stream.BarrierEvent {
		in.since = time.Now()
	}
	g.mu.Lock()
	var wake, attend func()
	switch quiet := c.quietLocked(e); {
	case g.state == gateClosed:
	case (quiet || c.queue.Len() >= maxWaitingEvents) && c.replaceWatermarkLocked(e):
	case quiet:
		c.queue.Push(in)
		g.enqueueLocked(c)
	default:
		wake = g.arriveLocked(c, in)
		if c.announces(e) {
			g.news = append(g.news, Announcement{Channel: c.number, Barrier: e.Barrier, since: in.since})
			attend = g.attend
		}
	}
	g.mu.Unlock()
	if wake != nil {
		wake()
	}
	if attend != nil {
		attend()
	}
}

// attach connects the consumer to the gate, and grants the first credit to producers in other workers.
func (g *Gate) attach(edges []*edgeCore, wake func()) error {
	g.mu.Lock()
	if g.state != gateAwaited {
		g.mu.Unlock()
		return fmt.Errorf("gate of subtask %v exists already in incarnation %d", g.subtask, g.fabric.incarnation)
	}
	g.state, g.edges, g.wake = gateAttached, edges, wake
	g.mu.Unlock()
	for _, c := range g.channels {
		if c.peer != nil {
			c.peer.grant(c.edge, c.from.Index, g.subtask.Index, c.window, 0)
		}
	}
	return nil
}

// Close drops all queued items and those that arrive later, and wakes the consumer. Its producers have no room any
// more.
func (g *Gate) Close() {
	g.mu.Lock()
	if g.state == gateClosed {
		g.mu.Unlock()
		return
	}
	g.state = gateClosed
	var filled []*outputCore
	for _, c := range g.channels {
		for c.queue.Len() > 0 {
			if e := c.queue.Pop(); e.frame != nil {
				e.frame.release()
			}
		}
		c.free = nil
		if c.producer != nil && !c.full {
			c.full = true
			filled = append(filled, c.producer)
		}
	}
	g.ready, g.queued, g.memory = ring[*channel]{}, 0, 0
	wake, reader := g.wake, g.reader
	g.mu.Unlock()
	if reader != nil {
		reader.Close()
	}
	for _, p := range filled {
		p.laneFilled()
	}
	if wake != nil {
		wake()
	}
}

// connect attaches a producer in this worker. The memory of the channel suffices for that many batches.
func (c *channel) connect(p *outputCore, batches int, d debloater) {
	c.gate.mu.Lock()
	d.setDepth(c.debloater.depth)
	c.producer, c.capacity, c.debloater = p, min(c.capacity, batches), d
	c.setRoom(min(c.capacity, d.limit/d.batch))
	if g := c.gate; g.state == gateClosed {
		c.full = true
		p.laneFilled()
	}
	hint, hinted := c.hint, c.hinted
	c.hinted = false
	c.gate.mu.Unlock()
	if hinted {
		p.hint(hint)
	}
}

// hasRoom reports whether the channel has room for another batch.
func (c *channel) hasRoom() bool {
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	return !c.full
}
