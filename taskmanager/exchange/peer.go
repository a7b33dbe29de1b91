package exchange

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
)

// peerState is the phase of a peer:
//
//	peerAwaited → peerGreeting → peerConnected → peerLeft    it sent a bye frame
//	     │             │              ├────────→ peerFailed  refused, broken or silent
//	     └─────────────┴──────────────┴────────→ peerClosed  this worker closed the fabric
type peerState uint8

const (
	peerAwaited   peerState = iota // there is no connection yet
	peerGreeting                   // the handshake is in progress
	peerConnected                  // frames are sent and received
	peerLeft
	peerFailed
	peerClosed
)

// peer is the connection of one incarnation to another worker, with the frames that wait to be written.
type peer struct {
	// Immutable after newPeer.
	fabric   *Fabric
	location Location
	ctx      context.Context // done when the peer has ended
	cancel   context.CancelFunc

	mu   sync.Mutex
	work *sync.Cond // there are frames to write, or the state has changed
	// Guarded by mu.
	state   peerState
	conn    net.Conn // from peerGreeting on
	control []*frame // frames to producers: written before data
	data    []*frame // data and events; those of each channel in order
	lanes   map[laneKey]*remoteLane
	// silence is set once: when this worker starts to dial, or has accepted the connection. There is
	// no timeout for a peer to dial, because its deployment may be slow.
	silence *loop.Watchdog
	dialErr error // of the last attempt to connect, if it has not reached the peer
}

type laneKey struct{ edge, from, to int }

const (
	// writeBytes is the size of the buffer that collects frames for one write.
	writeBytes = 4 * frameCost
	// readBytes is the size of the buffer for headers and small frames. Larger payloads are read directly into
	// their frame.
	readBytes = 64 << 10
	// byeTimeout bounds the time to send the bye frame to a peer that does not read.
	byeTimeout = time.Second
	// maxEarlyEvents bounds the number of events that wait for a consumer to be deployed: barriers of a quarter of
	// an hour, one a second.
	maxEarlyEvents = 1024
)

// errViolation marks frames that the protocol does not allow.
var errViolation = errors.New("protocol violation")

func newPeer(f *Fabric, l Location) *peer {
	p := &peer{fabric: f, location: l, lanes: map[laneKey]*remoteLane{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.work = sync.NewCond(&p.mu)
	return p
}

// dials reports whether this worker dials. The worker with the smaller id does.
func (p *peer) dials() bool { return p.fabric.worker < p.location.Worker }

// newFrame returns a frame of a channel, with room for an event.
func (p *peer) newFrame(kind frameKind, edge, from, to int) *frame {
	return p.address(newFrame(eventBytes), kind, edge, from, to)
}

// address writes the header of f, and returns f.
func (p *peer) address(f *frame, kind frameKind, edge, from, to int) *frame {
	h := header{
		kind: kind, edge: uint32(edge), from: uint32(from), to: uint32(to),
		incarnation: p.fabric.incarnation,
	}
	h.put(f.buf)
	return f
}

// lane returns the producer's end of a channel to the peer. It creates it on the first call.
func (p *peer) lane(edge, from, to int) *remoteLane {
	k := laneKey{edge, from, to}
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.lanes[k]
	if l == nil {
		l = &remoteLane{peer: p, edge: edge, from: from, to: to, mayOvertake: overtakes(p.fabric.graph.Edges[edge])}
		p.lanes[k] = l
	}
	return l
}

// enqueue passes f to the writing goroutine. If the connection has ended f is dropped, because the incarnation ends
// too.
func (p *peer) enqueue(f *frame) {
	p.mu.Lock()
	if p.state > peerConnected {
		p.mu.Unlock()
		f.release()
		return
	}
	if f.header().kind.isUpstream() {
		p.control = append(p.control, f)
	} else {
		p.data = append(p.data, f)
	}
	p.mu.Unlock()
	p.work.Signal()
}

// grant returns credit to the producer of a channel, and acknowledges records.
func (p *peer) grant(edge, from, to int, bytes int64, records int) {
	f := p.newFrame(creditFrame, edge, from, to)
	f.buf = binary.LittleEndian.AppendUint32(f.buf, uint32(bytes))
	f.buf = binary.LittleEndian.AppendUint32(f.buf, uint32(records))
	p.enqueue(f)
}

// hint sends a hint to the producer of a channel; see Gate.Send.
func (p *peer) hint(edge, from int, h Hint) {
	f := p.newFrame(hintFrame, edge, from, h.Subtask)
	f.buf = append(binary.LittleEndian.AppendUint32(f.buf, uint32(h.Want)), h.Data...)
	p.enqueue(f)
}

// deepen tells the producer of a channel its depth; see Gate.SetDeep.
func (p *peer) deepen(edge, from, to, records int) {
	f := p.newFrame(depthFrame, edge, from, to)
	f.buf = binary.LittleEndian.AppendUint32(f.buf, uint32(records))
	p.enqueue(f)
}

// claim makes conn the peer's connection. It returns false if the peer has or had a connection,
// or is closed.
func (p *peer) claim(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != peerAwaited {
		return false
	}
	p.state, p.conn = peerGreeting, conn
	return true
}

// start starts reading and writing frames after the handshake, unless the peer has ended meanwhile.
func (p *peer) start(conn net.Conn) {
	f := p.fabric
	f.mu.Lock()
	defer f.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if f.closed || p.state != peerGreeting {
		return // end has closed conn
	}
	p.state = peerConnected
	p.watchLocked()
	f.goroutines.Go(p.ping)
	f.goroutines.Go(func() { p.read(conn) })
	f.goroutines.Go(func() { p.write(conn) })
}

// fail ends the connection because of err, and reports the peer. Only the first call has an effect.
func (p *peer) fail(err error) {
	if !p.end(peerFailed) {
		return
	}
	p.fabric.report(p.location.Worker, err)
}

// end moves the peer to its last state s. It returns false if the peer was in one already.
func (p *peer) end(s peerState) bool {
	p.mu.Lock()
	before, conn := p.state, p.conn
	if before > peerConnected {
		p.mu.Unlock()
		return false
	}
	p.state = s
	p.cancel()
	if p.silence != nil {
		p.silence.Stop()
	}
	for _, f := range slices.Concat(p.control, p.data) {
		f.release()
	}
	p.data, p.control = nil, nil
	p.mu.Unlock()
	switch {
	case conn == nil:
	case s == peerClosed && before == peerConnected:
		// The writing goroutine sends a bye frame and closes conn. The deadline is for a peer that does not read.
		// If setting it fails, the connection is broken, and writing fails too.
		_ = conn.SetDeadline(time.Now().Add(byeTimeout))
	default:
		_ = conn.Close() // the cause has been reported
	}
	p.work.Broadcast()
	return true
}

// write writes the frames of all channels, several in one write, until the peer ends.
func (p *peer) write(conn net.Conn) {
	buf := make([]byte, 0, writeBytes)
	var frames []*frame
	broken := false
	for {
		p.mu.Lock()
		for p.state == peerConnected && len(p.control) == 0 && len(p.data) == 0 {
			p.work.Wait()
		}
		state := p.state
		frames = append(append(frames[:0], p.control...), p.data...)
		clear(p.control)
		clear(p.data)
		p.control, p.data = p.control[:0], p.data[:0]
		p.mu.Unlock()
		if state != peerConnected {
			if state == peerClosed {
				bye := p.newFrame(byeFrame, 0, 0, 0)
				bye.seal()
				// If this fails, the peer sees a broken connection.
				_, _ = conn.Write(bye.buf)
				bye.release()
				_ = conn.Close()
			}
			return
		}
		if broken {
			continue
		}
		if err := writeFrames(conn, buf, frames); err != nil {
			// This is no failure if the peer has sent a bye and closed the connection while our frames were on
			// their way. So the reading goroutine decides: it finds the bye, or the broken connection. It needs
			// little time, because everything that the peer has written is already here.
			broken = true
			p.fabric.network.options.Log.Debug("can't write to data connection", "worker", p.location.Worker, "error", err)
			_ = conn.SetReadDeadline(time.Now().Add(byeTimeout)) // fails if conn is closed: then reading fails too
		}
		clear(frames)
	}
}

// writeFrames seals, writes and releases frames. It collects small ones in buf.
func writeFrames(conn net.Conn, buf []byte, frames []*frame) (err error) {
	buf = buf[:0]
	for i, f := range frames {
		f.addAge()
		f.seal()
		last := i == len(frames)-1
		if len(buf) > 0 && len(buf)+len(f.buf) > cap(buf) {
			if err == nil {
				_, err = conn.Write(buf)
			}
			buf = buf[:0]
		}
		switch {
		case err != nil:
		case len(buf) == 0 && (last || len(f.buf) >= cap(buf)):
			_, err = conn.Write(f.buf)
		default:
			buf = append(buf, f.buf...)
		}
		f.release()
	}
	if len(buf) > 0 && err == nil {
		_, err = conn.Write(buf)
	}
	return err
}

// read reads frames until the connection ends. It never waits for a consumer: credit bounds the frames that can
// arrive.
func (p *peer) read(conn net.Conn) {
	r := bufio.NewReaderSize(watchedReader{conn, p.silence}, readBytes)
	for {
		f, h, err := readFrame(r)
		switch {
		case errors.Is(err, io.EOF):
			p.fail(errors.New("the worker closed the connection without a bye; its process has ended"))
			return
		case err != nil:
			p.fail(fmt.Errorf("read frame: %w", err))
			return
		case h.kind == pingFrame:
			f.release()
			continue
		case h.kind == byeFrame:
			f.release()
			p.end(peerLeft)
			return
		}
		if h.incarnation != p.fabric.incarnation {
			p.fabric.stale.Add(1)
			f.release()
			continue
		}
		if err := p.deliver(f, h); err != nil {
			p.fail(err)
			return
		}
	}
}

// deliver passes a frame to its lane or channel, after checking that it leads from or to the peer. It owns f.
func (p *peer) deliver(f *frame, h header) error {
	graph := p.fabric.graph
	if int64(h.edge) >= int64(len(graph.Edges)) {
		f.release()
		return fmt.Errorf("%w: frame of edge %d of %d", errViolation, h.edge, len(graph.Edges))
	}
	e := graph.Edges[h.edge]
	from := job.SubtaskID{Vertex: e.From, Index: int(h.from)}
	to := job.SubtaskID{Vertex: e.To, Index: int(h.to)}
	source, sink := from, to
	if h.kind.isUpstream() {
		source, sink = to, from
	}
	// A subtask that does not exist has no location, so its worker is "".
	if p.fabric.locations[source].Worker != p.location.Worker || !p.fabric.here(sink) {
		f.release()
		return fmt.Errorf("%w: frame of channel %v to %v of edge %d", errViolation, from, to, h.edge)
	}
	switch h.kind {
	case creditFrame:
		bytes := int64(binary.LittleEndian.Uint32(f.payload()))
		records := int(binary.LittleEndian.Uint32(f.payload()[4:]))
		f.release()
		p.lane(int(h.edge), from.Index, to.Index).granted(bytes, records)
		return nil
	case depthFrame:
		records := int(min(binary.LittleEndian.Uint32(f.payload()), unlimited))
		f.release()
		p.lane(int(h.edge), from.Index, to.Index).setDepth(records)
		return nil
	case hintFrame:
		hint := Hint{to.Index, int(int32(binary.LittleEndian.Uint32(f.payload()))), string(f.payload()[4:])}
		f.release()
		p.lane(int(h.edge), from.Index, to.Index).hintFrom(hint)
		return nil
	}
	g, err := p.fabric.gate(to)
	if err != nil { // the fabric is closed, or the subtask fails when it opens its gate
		f.release()
		return nil
	}
	c := g.channelFrom(int(h.edge), from.Index)
	if c == nil {
		f.release()
		return fmt.Errorf("%w: there is no channel %v to %v of edge %d", errViolation, from, to, h.edge)
	}
	if h.kind == eventFrame {
		return c.arriveEvent(f)
	}
	return c.arriveData(f)
}

// arriveData queues a data frame from another worker.
func (c *channel) arriveData(f *frame) error {
	g := c.gate
	g.mu.Lock()
	switch {
	case g.state == gateClosed:
		g.mu.Unlock()
		f.release()
		return nil
	case g.state == gateAwaited, c.unacked+c.owed >= c.window+c.overdraft:
		unacked := c.unacked + c.owed
		g.mu.Unlock()
		f.release()
		return fmt.Errorf("%w: channel %v to %v of edge %d sends without credit; %d bytes of %d are not consumed",
			errViolation, c.from, g.subtask, c.edge, unacked, c.window)
	}
	c.unacked += f.cost()
	h := f.header()
	wake := g.arriveLocked(c, entry{frame: f, bytes: int64(cap(f.buf)), records: h.count, ack: h.flags&flagAck != 0})
	g.mu.Unlock()
	if wake != nil {
		wake()
	}
	return nil
}

// arriveEvent queues an event from another worker.
func (c *channel) arriveEvent(f *frame) error {
	e, err := f.event()
	f.release()
	if err != nil {
		return err
	}
	g := c.gate
	g.mu.Lock()
	early := g.state == gateAwaited && c.queue.Len() >= maxEarlyEvents
	g.mu.Unlock()
	if early {
		return fmt.Errorf("%w: more than %d events for subtask %v, which is not deployed", errViolation, maxEarlyEvents, g.subtask)
	}
	c.handOverEvent(e)
	return nil
}
