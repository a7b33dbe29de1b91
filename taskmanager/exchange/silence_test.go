package exchange

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/base/network"
)

// faultyConn is the dialling end of a link that can lose or delay what it sends.
type faultyConn struct {
	net.Conn
	drops, slow atomic.Bool
}

func (c *faultyConn) RemoteAddr() net.Addr { return &net.TCPAddr{} }

func (c *faultyConn) Write(b []byte) (int, error) {
	if c.drops.Load() {
		return len(b), nil
	}
	if !c.slow.Load() {
		return c.Conn.Write(b)
	}
	for i := range b {
		<-time.After(defaultTimeout / 2)
		if _, err := c.Conn.Write(b[i : i+1]); err != nil {
			return i, err
		}
	}
	return len(b), nil
}

// onLink runs test with worker b of a link whose consumer reads nothing, and whose producer has no room.
func onLink(t *testing.T, test func(t *testing.T, conn *faultyConn, b *site)) {
	synctest.Test(t, func(t *testing.T) {
		memory, conn := &network.Memory{}, &faultyConn{}
		s := fabrics(t, graphOf(1, 1, forwardless), apart, wire{memory: memory, budget: minWindow})
		s["a"].network.options.Dial = func(ctx context.Context, network, address string) (_ net.Conn, err error) {
			conn.Conn, err = memory.Dial(ctx, network, address)
			return conn, err
		}
		e := &Edge[int]{Codec: codecOf[int](t)}
		out := newProducer(t, s["a"].Fabric, 0, e)
		newConsumer(t, s["b"].Fabric, 0, e, func(int) {})
		out.await()
		for out.Room() {
			out.Receive(1)
			out.Flush()
		}
		staysUp(t, s["b"].Fabric, 2*defaultTimeout)
		test(t, conn, s["b"])
	})
}

func staysUp(t *testing.T, f *Fabric, d time.Duration) {
	t.Helper()
	select {
	case err := <-f.Failed():
		t.Fatalf("the link fails: %v", err)
	case <-time.After(d):
	}
}

// fallsSilent checks that the link to peer fails at its deadline.
func fallsSilent(t *testing.T, f *Fabric, peer string) {
	t.Helper()
	staysUp(t, f, defaultTimeout-2*time.Second)
	select {
	case err := <-f.Failed():
		want := "the link to " + peer + " has been silent for 30s (twice heartbeat.timeout)"
		if !err.Silent || err.Worker != peer || !strings.Contains(err.Error(), want) {
			t.Errorf("failure %v (silent: %v), want %q", err, err.Silent, want)
		}
	case <-time.After(2*time.Second + time.Millisecond):
		t.Error("the silent link does not fail")
	}
}

// TestSilentLink: back pressure does not fail a link, and loss in one direction does.
func TestSilentLink(t *testing.T) {
	onLink(t, func(t *testing.T, conn *faultyConn, b *site) {
		conn.drops.Store(true)
		fallsSilent(t, b.Fabric, "a")
	})
}

// TestSlowLink: a frame may take longer than the timeout.
func TestSlowLink(t *testing.T) {
	onLink(t, func(t *testing.T, conn *faultyConn, b *site) {
		conn.slow.Store(true)
		staysUp(t, b.Fabric, 3*defaultTimeout)
	})
}

// TestPausedPeer: the timeout counts from the last report that the peer is paused.
func TestPausedPeer(t *testing.T) {
	onLink(t, func(t *testing.T, conn *faultyConn, b *site) {
		conn.drops.Store(true)
		for range 4 {
			staysUp(t, b.Fabric, defaultTimeout/2)
			b.network.PeerPaused("a")
		}
		fallsSilent(t, b.Fabric, "a")
	})
}

// TestSilentDial: a link that can't be established is silent, too.
func TestSilentDial(t *testing.T) {
	for name, dial := range map[string]func(context.Context, string, string) (net.Conn, error){
		"connect hangs": func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
		"no route": func(context.Context, string, string) (net.Conn, error) { return nil, syscall.EHOSTUNREACH },
		"TLS hangs": func(context.Context, string, string) (net.Conn, error) {
			conn, _ := net.Pipe()
			return &faultyConn{Conn: conn}, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := fabrics(t, graphOf(1, 1, forwardless), apart, wire{memory: &network.Memory{}, tls: true})["a"]
				a.network.options.Dial = dial
				newProducer(t, a.Fabric, 0, stringEdge(t))
				fallsSilent(t, a.Fabric, "b")
			})
		})
	}
}
