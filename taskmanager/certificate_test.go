package taskmanager

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/weirstream/weir/internal/base/loop"
)

// TestOneProbe checks that a TaskManager without a certificate probes the JobManager for TLS only
// once, not at each connection attempt, and logs the remedy once.
func TestOneProbe(t *testing.T) {
	s := httptest.NewTLSServer(nil)
	config := s.TLS
	s.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var log bytes.Buffer
	tm := &TaskManager{cfg: Config{JobManagers: []string{l.Addr().String()}}, log: slog.New(slog.NewTextHandler(&log,
		nil)),
		loop: loop.New(loop.Options[event]{Name: "test"}), workers: map[uint64]*worker{}}
	tm.cfg.Launcher = &scripted{}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { tm.connectForever(ctx) })
	running.Go(func() { tm.loop.Run(ctx, func(f event) { f(tm) }) })
	probes := 0
	for attempts := 0; attempts < 4; {
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if tls.Server(c, config).Handshake() == nil {
			probes++
		} else {
			attempts++
		}
		c.Close()
	}
	cancel()
	running.Wait()
	if n := strings.Count(log.String(), "wants a certificate"); probes != 1 || n != 1 {
		t.Errorf("%d probes, and the remedy %d times:\n%s", probes, n, &log)
	}
}
