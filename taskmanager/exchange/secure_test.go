package exchange

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
)

// relay stands between two workers, and passes the bytes on that it gets. With wrap it first makes TLS connections of
// its own to both.
type relay struct {
	wrap bool

	mu   sync.Mutex
	seen bytes.Buffer
}

// Write implements io.Writer.
func (r *relay) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.seen.Write(b)
}

func (r *relay) via(t testing.TB, to string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	own, err := newCertificate()
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		all.Wait()
	})
	all.Go(func() {
		for {
			a, err := l.Accept()
			if err != nil {
				return
			}
			b, err := net.Dial("tcp", to)
			if err != nil {
				a.Close()
				continue
			}
			if r.wrap {
				a = tls.Server(a, &tls.Config{Certificates: []tls.Certificate{own}})
				b = tls.Client(b, &tls.Config{InsecureSkipVerify: true})
			}
			context.AfterFunc(t.Context(), func() { // before the workers close
				a.Close()
				b.Close()
			})
			for _, way := range [][2]net.Conn{{a, b}, {b, a}} {
				all.Go(func() {
					_, _ = io.Copy(io.MultiWriter(way[1], r), way[0]) // until one end closes
					way[0].Close()
					way[1].Close()
				})
			}
		}
	})
	return l.Addr().String()
}

const canary = "card 4111 1111 1111 1111"

// TestSecure: who stands between two hosts reads records without TLS, and none with it.
func TestSecure(t *testing.T) {
	for _, secure := range []bool{false, true} {
		r := &relay{}
		s := fabrics(t, graphOf(1, 1, hashed), apart, wire{tcp: true, tls: secure, via: r.via})
		e := stringEdge(t)
		out, n := newProducer(t, s["a"].Fabric, 0, e), 0
		c := newConsumer(t, s["b"].Fabric, 0, e, func(v string) {
			if v == canary {
				n++
			}
		})
		for range 1000 {
			out.emit(canary)
		}
		out.Broadcast(endOfInput)
		c.untilEnd()
		if n != 1000 {
			t.Errorf("TLS %v: %d records", secure, n)
		}
		r.mu.Lock()
		if seen := strings.Contains(r.seen.String(), canary); seen == secure {
			t.Errorf("TLS %v: the relay has seen a record: %v", secure, seen)
		}
		r.mu.Unlock()
	}
}

// TestManInTheMiddle: a relay that ends TLS on both sides is refused, because it does not know the job's secret.
func TestManInTheMiddle(t *testing.T) {
	r := &relay{wrap: true}
	s := fabrics(t, graphOf(1, 1, hashed), apart, wire{tcp: true, tls: true, via: r.via})
	e := stringEdge(t)
	newProducer(t, s["a"].Fabric, 0, e).Receive(canary)
	newConsumer(t, s["b"].Fabric, 0, e, func(string) { t.Error("a record came through") })
	if err := <-s["a"].Failed(); !strings.Contains(err.Error(), "secret does not match") {
		t.Error(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if strings.Contains(r.seen.String(), canary) {
		t.Error("the relay has seen a record")
	}
}
