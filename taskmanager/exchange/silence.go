package exchange

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/weirstream/weir/internal/base/loop"
)

// TCP is too slow to find a link that drops packets. It sends no keepalives while bytes are
// unacknowledged, as those of the next barrier soon are, and retransmits them for a quarter of an
// hour. It never finds a proxy that has stopped forwarding. So both ends send pings, and each fails
// the link when it reads nothing. Back pressure delays no ping: it withholds credit, and the
// connection is always read.

// defaultTimeout applies under a TaskManager that does not tell the cluster's heartbeat timeout. It is
// long, because such a TaskManager does not report pauses either.
const defaultTimeout = 30 * time.Second

// errSilent marks the failure of a link on which nothing has arrived for NetworkOptions.Timeout.
var errSilent = errors.New("silent")

// pingInterval is at most a second, because the peer may have been started with a shorter timeout.
func (n *Network) pingInterval() time.Duration { return min(time.Second, n.options.Timeout/10) }

// watchLocked starts the timeout of the link, or starts it again. p.mu is held.
func (p *peer) watchLocked() {
	if p.silence == nil {
		p.silence = loop.NewWatchdog(p.fabric.network.options.Timeout, p.failSilent)
	}
	p.silence.Reset()
}

func (p *peer) failSilent() {
	err := fmt.Errorf("the link to %s has been %w for %v (twice heartbeat.timeout); check the network between the hosts",
		cmp.Or(p.location.TCP, p.location.Unix), errSilent, p.fabric.network.options.Timeout)
	p.mu.Lock()
	if p.state == peerAwaited && p.dialErr != nil {
		err = fmt.Errorf("%w: %w", err, p.dialErr)
	}
	p.mu.Unlock()
	p.fail(err)
}

// ping sends pings until the peer ends.
func (p *peer) ping() {
	for p.ctx.Err() == nil {
		loop.Pause(p.ctx, p.fabric.network.pingInterval())
		p.enqueue(p.newFrame(pingFrame, 0, 0, 0))
	}
}

// watchedReader counts all bytes as progress, because a large frame may take longer than the
// timeout on a slow link.
type watchedReader struct {
	conn    io.Reader
	silence *loop.Watchdog
}

// Read implements io.Reader.
func (r watchedReader) Read(b []byte) (int, error) {
	n, err := r.conn.Read(b)
	r.silence.Reset()
	return n, err
}

// PeerPaused starts the timeouts of all links to a worker again. The worker is known to send nothing
// at present, so its silence says nothing about the network.
func (n *Network) PeerPaused(worker string) {
	for _, f := range n.openFabrics() {
		f.mu.Lock()
		p := f.peers[worker]
		f.mu.Unlock()
		if p == nil {
			continue
		}
		p.mu.Lock()
		if p.silence != nil {
			p.silence.Reset()
		}
		p.mu.Unlock()
	}
}
