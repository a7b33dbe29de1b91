package socket_test

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/socket"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// serve responds to connection n, counted from 0, with text(n), and closes it.
func serve(t *testing.T, text func(n int) string) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var done sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		done.Wait()
	})
	done.Go(func() {
		for n := 0; ; n++ {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write([]byte(text(n))) // the reader may have closed the connection
			conn.Close()
		}
	})
	return l.Addr().String()
}

// TestLines: all lines of all addresses arrive, with any line end and length, and the job ends with
// the connections.
func TestLines(t *testing.T) {
	long := strings.Repeat("x", 300_000)
	var many bytes.Buffer
	var want []string
	for i := range 5000 {
		fmt.Fprintln(&many, i)
		want = append(want, fmt.Sprint(i))
	}
	a := serve(t, func(int) string { return many.String() })
	b := serve(t, func(int) string { return "one\r\n\n" + long + "\nlast" })
	var got []string
	weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", socket.Lines([]string{a, b})).Print()
		return nil
	}, weirtest.Capture("lines-print", &got)).Wait()
	want = append(want, "one", "", long, "last")
	slices.Sort(want)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("%d lines, want %d", len(got), len(want))
	}
}

// TestReconnect: the source connects again after the server has closed the connection, is
// unreachable, or was cut off. Later lines arrive, too.
func TestReconnect(t *testing.T) {
	way := servers.NewProxy(t, serve(t, func(n int) string { return fmt.Sprintln("line", n) }))
	var got []string
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", socket.Lines([]string{way.Address()}, socket.Reconnect())).Print()
		return nil
	}, weirtest.Capture("lines-print", &got), weirtest.Setting("execution.checkpointing.interval", "50 ms"))
	j.AwaitCaptured("lines-print", 3)
	way.Cut(true)
	j.AwaitCheckpoint(2)
	way.Heal()
	j.AwaitCaptured("lines-print", 6)
	way.Interrupt(t, time.Second)
	j.AwaitCaptured("lines-print", 9)
	j.Cancel()
	last := -1
	for _, line := range got { // a line in transit may be lost
		var n int
		if _, err := fmt.Sscanf(line, "line %d", &n); err != nil || n <= last {
			t.Fatalf("%q, %v", got, err)
		}
		last = n
	}
}

// TestBroken: an incomplete line of a broken connection is dropped.
func TestBroken(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var done sync.WaitGroup
	t.Cleanup(done.Wait)
	t.Cleanup(func() { l.Close() })
	done.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Write([]byte("amount 1000\namount 10")) // the reader may have closed the connection
			_ = conn.(*net.TCPConn).SetLinger(0)                // the connection is reset
			conn.Close()
		}
	})
	var got []string
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", socket.Lines([]string{l.Addr().String()}, socket.Reconnect())).Print()
		return nil
	}, weirtest.Capture("lines-print", &got))
	j.AwaitCaptured("lines-print", 5)
	j.Cancel()
	if slices.Contains(got, "amount 10") {
		t.Errorf("%q", got)
	}
}

// TestMistakes: invalid addresses are reported before the job runs, and errors while it runs with
// the address.
func TestMistakes(t *testing.T) {
	for what, source := range map[string]*socket.Source{
		"no address is given":            socket.Lines(nil),
		`address "x" is not HOST:PORT`:   socket.Lines([]string{"x"}),
		`address "x:" is not HOST:PORT`:  socket.Lines([]string{"x:"}),
		`address "a:1:2" is not HOST:PO`: socket.Lines([]string{"a:1:2"}),
	} {
		if _, err := source.NewEnumerator(nil); err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("%v; want an error with %q", err, what)
		}
	}
	endless := serve(t, func(int) string { return strings.Repeat("x", 17<<20) })
	j := weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", socket.Lines([]string{endless})).Print()
		return nil
	}, weirtest.Capture("lines-print", new([]string)))
	if cause := j.WaitFailed(); !strings.Contains(cause, "a line is longer than 16 MiB") || !strings.Contains(cause, endless) {
		t.Error(cause)
	}
}

// TestWatermarkOfEachAddress checks that an address that is ahead does not make the lines of another
// one in the same subtask late.
func TestWatermarkOfEachAddress(t *testing.T) {
	release := make(chan struct{})
	a := serve(t, func(int) string { return "9000\n" })
	b := serve(t, func(int) string {
		select {
		case <-release:
		case <-t.Context().Done():
		}
		return "1000\n"
	})
	var read, got []string
	j := weirtest.Run(t, func(env *weir.Env) error {
		lines := env.From("lines", socket.Lines([]string{a, b}), weir.Parallelism(1)).
			EventTime(func(line string) time.Time { return time.Unix(int64(line[0]), 0) }, 0)
		lines.Discard("read")
		lines.WindowAll(window.Tumbling(time.Second)).Reduce("first", func(a, _ string) string { return a }).Discard("out")
		return nil
	}, weirtest.Capture("read", &read), weirtest.Capture("out", &got))
	j.AwaitCaptured("read", 1)
	j.AwaitCheckpoint(2)
	close(release)
	if j.Wait(); len(got) != 2 {
		t.Errorf("windows %q, want two", got)
	}
}
