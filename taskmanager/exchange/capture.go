package exchange

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// overtakes reports whether a barrier may overtake the records of an edge. It may not where a restore could not
// distribute captured records: a broadcast record must reach all consumers on the same side of the barrier, and
// records of forward and direct edges belong to one consumer, which may not exist after a rescale. A provisional
// forward edge is a rebalanced one after a rescale, so any consumer may get its records then.
func overtakes(e job.Edge) bool {
	return e.Distribution == metapb.Distribution_DISTRIBUTION_HASH || e.Distribution == metapb.Distribution_DISTRIBUTION_REBALANCE || e.Provisional
}

// Announcement announces a barrier that has arrived on a channel and may overtake the records before it.
type Announcement struct {
	Channel int
	Barrier stream.Barrier
	since   time.Time // of its arrival
}

// announces reports whether e is a barrier that may overtake c's records. On a forward edge it can't, but a
// consumer with only such inputs must learn that it is overdue: its own consumers may wait for it.
func (c *channel) announces(e stream.Event) bool {
	return e.Kind == stream.BarrierEvent && (e.Barrier.Unaligned || e.Barrier.AlignmentTimeout > 0) &&
		(!c.strict || c.gate.fabric.graph.Edges[c.edge].Distribution == metapb.Distribution_DISTRIBUTION_FORWARD)
}

// Attend sets a function that is called, from any goroutine, when there is a new Announcement. The task's loop must
// then call News before the next record.
func (g *Gate) Attend(f func()) {
	g.mu.Lock()
	g.attend = f
	early := len(g.news) > 0
	g.mu.Unlock()
	if early {
		f()
	}
}

// Overtakes reports for each channel whether a barrier may overtake its records.
func (g *Gate) Overtakes() []bool {
	all := make([]bool, len(g.channels))
	for i, c := range g.channels {
		all[i] = !c.strict
	}
	return all
}

// StrictDownstream reports whether a subtask after this one has an input whose records no barrier can overtake.
func (g *Gate) StrictDownstream() bool {
	graph := g.fabric.graph
	reached := make([]bool, len(graph.Vertices))
	for todo := []job.VertexID{g.subtask.Vertex}; len(todo) > 0; todo = todo[1:] {
		for _, edge := range graph.Vertices[todo[0]].Outputs {
			if to := graph.Edges[edge].To; !reached[to] {
				reached[to] = true
				todo = append(todo, to)
			}
		}
	}
	return slices.ContainsFunc(graph.Edges, func(e job.Edge) bool { return reached[e.To] && !overtakes(e) })
}

// News returns the announcements since the last call, with the present ages of their barriers. The barriers stay in
// their channels' queues until Poll delivers or Capture removes them.
func (g *Gate) News() []Announcement {
	g.mu.Lock()
	news := g.news
	g.news = nil
	g.mu.Unlock()
	for i := range news {
		news[i].Barrier.Age += time.Since(news[i].since)
	}
	return news
}

// capture collects the records in flight for one unaligned checkpoint.
type capture struct {
	id       stream.CheckpointID
	open     []bool     // by channel: its records are being captured
	restored []Captured // records that were restored and not consumed yet
	inputs   []Captured // by input of the vertex
	bytes    int        // in inputs
}

// Captured holds records in flight to one input. The records of each channel are in order.
type Captured struct {
	Input    int
	Size     int // upper bound of the bytes that Write writes, before a conversion
	frames   []*frame
	unread   *unread // instead of frames
	tooLarge error   // a record can't be stored
}

// unread is the part of a restored source that the task has not consumed.
type unread struct {
	source PieceSource
	from   int64                       // bytes consumed
	keep   func(Piece) ([]byte, error) // selects and converts this subtask's records; nil: all, as they are
}

// Write writes the records to w and releases them. It may be called from any goroutine.
func (c *Captured) Write(ctx context.Context, w *PieceWriter) error {
	if c.tooLarge != nil {
		return c.tooLarge
	}
	if c.unread != nil {
		return c.unread.source.CopyFrom(ctx, c.unread.from, c.unread.keep, w)
	}
	var buf []byte
	for i, f := range c.frames {
		if err := context.Cause(ctx); err != nil {
			return fmt.Errorf("write records in flight: %w", err)
		}
		buf = f.AppendPiece(buf[:0])
		if err := w.Write(buf); err != nil {
			return err
		}
		f.release()
		c.frames[i] = nil
	}
	return nil
}

// Release releases the frames that Write has not released.
func (c *Captured) Release() {
	for _, f := range c.frames {
		if f != nil {
			f.release()
		}
	}
	c.frames = nil
}

// BeginCapture starts the capture for checkpoint id. It captures the item that the task is processing (it.Batch, if
// any, from record at on), and restored records that were not consumed yet, by reference. Capture adds the channels.
func (g *Gate) BeginCapture(id stream.CheckpointID, it Item, at int) {
	g.owner.Touch()
	g.capture = &capture{id: id, open: make([]bool, len(g.channels)), inputs: make([]Captured, len(g.edges))}
	g.mu.Lock()
	for _, c := range g.channels {
		c.captured = 0
	}
	g.mu.Unlock()
	switch {
	case it.Batch == nil:
	case it.Channel == Restored: // before the unread restored records
		g.capture.restored = append(g.capture.restored, Captured{Input: it.Input})
		g.capture.add(&g.capture.restored[0], g.edges[it.Input], it.Batch, at)
	default:
		g.capture.add(&g.capture.inputs[it.Input], g.edges[it.Input], it.Batch, at)
	}
	g.capture.restored = append(g.capture.restored, g.unreadRestored()...)
}

// add captures the records of a batch. It encodes them immediately, because the batch is recycled after it was processed.
func (k *capture) add(to *Captured, e *edgeCore, batch any, from int) {
	to.tooLarge = cmp.Or(to.tooLarge, e.frames(batch, from, func(f *frame) { k.addFrame(to, f) }))
}

// addFrame captures a frame. If the frame is also in a channel's queue, the caller has called retain.
func (k *capture) addFrame(to *Captured, f *frame) {
	bytes := pieceHeaderBytes + len(f.payload())
	to.frames = append(to.frames, f)
	to.Size += bytes
	k.bytes += bytes
}

// capturing reports whether records that c delivers must be captured.
func (g *Gate) capturing(c *channel) bool { return g.capture != nil && g.capture.open[c.number] }

// captureEntry captures an entry of c's queue.
func (g *Gate) captureEntry(c *channel, e entry) {
	switch {
	case e.batch != nil:
		g.capture.add(&g.capture.inputs[c.input], g.edges[c.input], e.batch, 0)
	case e.frame != nil:
		e.frame.retain()
		g.capture.addFrame(&g.capture.inputs[c.input], e.frame)
	}
}

// Capture captures the records in channel ch before the checkpoint's barrier. If the barrier has arrived, Capture
// removes it from the queue and returns true. Otherwise records that Poll delivers from ch are captured too, and the
// caller must call Capture again when News announces the barrier.
func (g *Gate) Capture(ch int) (ended bool) {
	g.owner.Touch()
	c, k := g.channels[ch], g.capture
	k.open[ch] = true
	// Only this goroutine removes entries, so they can be encoded after unlocking.
	g.mu.Lock()
	var entries []entry
	for i := c.captured; i < c.queue.Len(); i++ {
		e := *c.queue.At(i)
		if e.event.Kind == stream.BarrierEvent && e.event.Barrier.ID >= k.id {
			ended = e.event.Barrier.ID == k.id
			if ended {
				c.queue.Remove(i)
			}
			break
		}
		entries = append(entries, e)
	}
	c.captured += len(entries)
	if ended {
		c.captured = 0
		k.open[ch] = false
	}
	g.mu.Unlock()
	for _, e := range entries {
		g.captureEntry(c, e)
	}
	return ended
}

// CloseCapture ends the capture of channel ch: Poll has delivered its barrier.
func (g *Gate) CloseCapture(ch int) { g.capture.open[ch] = false }

// Capturing reports whether channel ch is being captured.
func (g *Gate) Capturing(ch int) bool { return g.capturing(g.channels[ch]) }

// CaptureBytes returns the number of captured bytes, without restored records.
func (g *Gate) CaptureBytes() int {
	if g.capture == nil {
		return 0
	}
	return g.capture.bytes
}

// CaptureLimit is the limit of CaptureBytes: twice the memory of all channels of the worker. More bytes come only if a
// producer keeps sending records, but not the barrier.
func (g *Gate) CaptureLimit() int {
	return int(2 * max(g.fabric.memory, defaultMemory))
}

// EndCapture ends the capture and returns its records. The caller releases them.
func (g *Gate) EndCapture() (all []Captured) {
	if g.capture == nil {
		return nil
	}
	all = g.capture.restored
	for input, c := range g.capture.inputs {
		if c.Input = input; c.Size > 0 || c.tooLarge != nil {
			all = append(all, c)
		}
	}
	g.capture = nil
	return all
}

// DropCapture ends the capture and releases its records.
func (g *Gate) DropCapture() {
	for _, c := range g.EndCapture() {
		c.Release()
	}
}
