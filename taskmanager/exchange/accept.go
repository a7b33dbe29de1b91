package exchange

import (
	"context"
	"crypto/hmac"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/cluster/job"
)

const (
	// helloTimeout bounds the wait for the hello of a worker that has connected.
	helloTimeout = 10 * time.Second
	// pingsUntilRefusal is how many ping intervals a connection waits for its incarnation to be
	// deployed here. The refusal after that shows the dialling end that the link works.
	pingsUntilRefusal = 2
	// redialPause is the pause between two attempts to connect.
	redialPause = 50 * time.Millisecond
	// maxHandshakes bounds the number of connections that no fabric uses yet.
	maxHandshakes = 1024
	// maxOfHost bounds those from one host, so that silent connections from it do not keep out other hosts.
	maxOfHost = 128
	// dialTimeout bounds the time to connect, without the handshake.
	dialTimeout = 5 * time.Second
	// acceptPause is the pause after a failed accept, for example when there are no free file descriptors.
	acceptPause = 100 * time.Millisecond
)

// accept accepts the connections of l until n is closed.
func (n *Network) accept(l net.Listener) {
	logged := "" // the last error, until an accept succeeds
	for {
		conn, err := l.Accept()
		switch {
		case err == nil:
		case n.isClosed() || errors.Is(err, net.ErrClosed):
			return
		default: // try again: other workers wait for the greeting
			if err.Error() != logged {
				logged = err.Error()
				n.options.Log.Error("can't accept data connections; trying again", "address", l.Addr().String(), "error", err)
			}
			select {
			case <-time.After(acceptPause):
			case <-n.done:
				return
			}
			continue
		}
		logged = ""
		if !n.track(conn) {
			_ = conn.Close() // too many, or n is closed; the dialling worker reports it
		}
	}
}

// track starts the handshake of conn. It returns false if there are too many handshakes.
func (n *Network) track(conn net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed || len(n.handshakes) >= maxHandshakes || n.handshakesOf(conn) >= maxOfHost {
		return false
	}
	n.handshakes[conn] = struct{}{}
	n.goroutines.Go(func() {
		taken, err := n.handshake(conn)
		n.mu.Lock()
		delete(n.handshakes, conn)
		n.mu.Unlock()
		if err != nil && !errors.Is(err, errNoHello) {
			n.Refused.Add(1)
			n.options.Log.Warn("data connection refused", "from", conn.RemoteAddr().String(), "error", err)
		}
		if !taken {
			_ = conn.Close()
		}
	})
	return true
}

// handshakesOf returns how many handshakes the host of conn has. The caller holds mu.
func (n *Network) handshakesOf(conn net.Conn) (count int) {
	if conn.RemoteAddr().Network() != "tcp" {
		return 0
	}
	host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
	for c := range n.handshakes {
		if h, _, _ := net.SplitHostPort(c.RemoteAddr().String()); h == host {
			count++
		}
	}
	return count
}

// errNoHello says that a connection was closed before its hello, so nothing was refused. The
// JobManager probes the data port of each worker in this way, to see that it is reachable and that
// the process lives. A worker whose deployment is cancelled while it dials does the same.
var errNoHello = errors.New("the connection was closed before a hello")

// beforeHello returns errNoHello if err says that the connection was closed, else err.
func beforeHello(err error) error {
	for _, closed := range []error{io.EOF, io.ErrClosedPipe, net.ErrClosed, syscall.ECONNRESET, syscall.EPIPE} {
		if errors.Is(err, closed) {
			return errNoHello
		}
	}
	return err
}

// handshake performs the accepting end's handshake. taken: a peer owns conn now.
func (n *Network) handshake(conn net.Conn) (taken bool, err error) {
	if err := conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return false, fmt.Errorf("set deadline of handshake: %w", err)
	}
	conn, binding, err := n.secure(context.Background(), conn, false)
	if err != nil {
		return false, beforeHello(err)
	}
	greeting, err := sendGreeting(conn)
	if err != nil {
		return false, beforeHello(err)
	}
	h, body, sum, err := readHello(conn)
	if err != nil {
		return false, errors.Join(beforeHello(err), writeResponse(conn, nil, nil, h.nonce, refusedMalformed, "no hello of this protocol"))
	}
	refuse := func(secret []byte, r refusal, format string, args ...any) (bool, error) {
		reason := fmt.Sprintf(format, args...)
		return false, errors.Join(fmt.Errorf("worker %q, incarnation %d: %s", h.fromWorker, h.incarnation, reason),
			writeResponse(conn, secret, binding, h.nonce, r, reason))
	}
	switch {
	case h.job != string(n.options.Job):
		return refuse(nil, refusedJob, "this worker runs another job")
	case h.binary != n.options.Binary:
		return refuse(nil, refusedBinary, "this worker runs another binary of the job")
	}
	f, why := n.await(h.incarnation)
	if err := conn.SetDeadline(time.Now().Add(helloTimeout)); err != nil {
		return false, fmt.Errorf("set deadline of handshake: %w", err)
	}
	switch {
	case why == refusedStale:
		return refuse(nil, why, "incarnation %d has ended", h.incarnation)
	case why != accepted:
		// This is not counted as a refusal. The write fails if the peer's deployment was cancelled.
		return false, beforeHello(writeResponse(conn, nil, binding, h.nonce, why, "the incarnation is not deployed yet"))
	case !hmac.Equal(sum, helloMAC(f.secret, greeting, body, binding)):
		return refuse(nil, refusedSecret, "the job's secret does not match")
	case h.worker != f.worker:
		return refuse(f.secret, refusedWorker, "this is worker %q, not %q", f.worker, h.worker)
	}
	// The worker with the smaller id dials.
	if _, known := f.workers[h.fromWorker]; !known || h.fromWorker >= f.worker {
		return refuse(f.secret, refusedWorker, "no connection from worker %q is expected", h.fromWorker)
	}
	p, err := f.peer(h.fromWorker)
	if err != nil {
		return refuse(f.secret, refusedStale, "incarnation %d has ended", h.incarnation)
	}
	if !p.claim(conn) {
		return refuse(f.secret, refusedSecond, "worker %q is or was connected already", h.fromWorker)
	}
	// The peer owns conn: from here on an error fails the peer, because its records would be lost.
	if err := writeResponse(conn, f.secret, binding, h.nonce, accepted, ""); err != nil {
		p.fail(err)
		return true, err
	}
	if err := conn.SetDeadline(time.Time{}); err != nil {
		p.fail(fmt.Errorf("clear deadline: %w", err))
		return true, nil
	}
	p.start(conn)
	return true, nil
}

// await waits until incarnation i is deployed here.
func (n *Network) await(i job.Incarnation) (*Fabric, refusal) {
	timeout := time.NewTimer(pingsUntilRefusal * n.pingInterval())
	defer timeout.Stop()
	for {
		n.mu.Lock()
		f, ended, changed := n.fabrics[i], i <= n.newest, n.changed
		n.mu.Unlock()
		switch {
		case f != nil:
			return f, accepted
		case ended:
			return nil, refusedStale
		}
		select {
		case <-changed:
		case <-timeout.C:
			return nil, refusedUnknown
		case <-n.done:
			return nil, refusedUnknown
		}
	}
}

// dial connects to the peer. It tries for as long as the peer responds that it is not deployed yet, and
// until the link's timeout if there is no response.
func (p *peer) dial() {
	p.mu.Lock()
	if p.state == peerAwaited {
		p.watchLocked()
	}
	p.mu.Unlock()
	for p.ctx.Err() == nil {
		began := time.Now()
		err := p.dialOnce()
		switch {
		case err == nil:
			return
		case errors.Is(err, errNotDeployed):
			p.silence.Reset()
			err = nil
		case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		case time.Since(began) >= dialTimeout && !errors.Is(err, ErrRefused): // one of the ends has timed out
		default:
			p.fail(err)
			return
		}
		p.mu.Lock()
		p.dialErr = err
		p.mu.Unlock()
		loop.Pause(p.ctx, redialPause)
	}
}

// dialOnce opens a connection, performs the dialling end's handshake, and starts the peer.
func (p *peer) dialOnce() error {
	f, o := p.fabric, p.fabric.network.options
	raw, err := p.connect(p.ctx)
	if err != nil {
		return err
	}
	keep := context.AfterFunc(p.ctx, func() { _ = raw.Close() })
	conn, binding, err := f.network.secure(p.ctx, raw, true)
	if err == nil {
		err = greet(conn, f.secret, binding, hello{
			incarnation: f.incarnation, binary: o.Binary, job: string(o.Job),
			fromWorker: f.worker, worker: p.location.Worker,
		})
	}
	keep()
	if err == nil && !p.claim(conn) {
		err = ErrClosed
	}
	if err != nil {
		_ = raw.Close()
		return fmt.Errorf("handshake: %w", err)
	}
	p.start(conn)
	return nil
}

// connect opens a connection to the peer: by unix socket if it is on this host, else or if that fails by TCP.
func (p *peer) connect(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	l, o := p.location, p.fabric.network.options
	var unixErr error
	if l.Unix != "" && l.Machine == o.Machine {
		conn, err := o.Dial(ctx, "unix", l.Unix)
		if err == nil {
			return conn, nil
		}
		unixErr = fmt.Errorf("connect to unix socket %s: %w", l.Unix, err)
	}
	if l.TCP == "" {
		return nil, errors.Join(unixErr, fmt.Errorf("worker %s on %q has no TCP address", l.Worker, l.Machine))
	}
	conn, err := o.Dial(ctx, "tcp", l.TCP)
	if err != nil {
		return nil, errors.Join(unixErr, fmt.Errorf("connect to %s: %w", l.TCP, err))
	}
	return conn, nil
}
