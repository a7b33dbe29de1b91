package conformance

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/gorilla/websocket"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	weirhttp "github.com/weirstream/weir/connectors/http"
	"github.com/weirstream/weir/connectors/socket"
	"github.com/weirstream/weir/integration/servers"
)

var (
	withOneType   = because("its records have one type", "type", "type-from-savepoint")
	withoutReplay = because("the server does not keep a record that was read", "older-savepoint", "fork")
	withOneReader = because("the server decides which connection gets a record, and the source can't tell", "drill")
	withoutCheck  = because("the sink can't read its target", "target-behind")
)

func pushAdapters() []adapter {
	covers := []string{"http"}
	events := func(scheme string, tokenInURL bool) func(*testing.T, string) *system {
		return func(t *testing.T, _ string) *system { return openEvents(t, scheme, tokenInURL) }
	}
	return []adapter{
		{name: "http-events", covers: covers, without: withOneType, open: events("http", false)},
		{name: "http-events-token-in-url", covers: covers, without: withOneType, open: events("http", true)},
		{
			name: "websocket", covers: covers, guarantee: atMostOnce, consumes: true,
			without: except(withOneType, withoutReplay, withOneReader), open: events("ws", false),
		},
		{name: "webhook", covers: covers, guarantee: atLeastOnce, without: withoutCheck, open: openWebhook},
		{
			name: "socket", covers: []string{"socket"}, guarantee: atMostOnce, consumes: true, exclusive: true,
			without: except(withOneType, withoutReplay, because("the protocol has no login", "password")), open: openSocket,
		},
	}
}

// logs is the state of a server: records by target, and a password.
type logs struct {
	mu        sync.Mutex
	records   map[string][]record
	sent      map[string]int   // by target: the records that broadcast has sent
	listeners map[string][]int // by target: the numbers of the open connections, the newest last
	turnover  int              // the number of connections that have begun or ended
	changed   chan struct{}    // closed at the next change
	password  string
}

func newLogs() *logs {
	return &logs{records: map[string][]record{}, sent: map[string]int{}, listeners: map[string][]int{}, changed: make(chan struct{})}
}

func (l *logs) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *logs) add(target string, records []record) {
	l.change(func() { l.records[target] = append(l.records[target], records...) })
}

func (l *logs) setPassword(password string) { l.change(func() { l.password = password }) }

func (l *logs) connectionChanges() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.turnover
}

// follow sends what next returns, which is called under the lock, until ctx is done or send fails.
func (l *logs) follow(ctx context.Context, next func() []record, send func(record) error) {
	for {
		l.mu.Lock()
		records, changed := next(), l.changed
		l.mu.Unlock()
		for _, r := range records {
			if send(r) != nil {
				return
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// broadcast sends each record of a target once, to the newest open connection. That may be one of
// an attempt that has ended, whose request has arrived late.
func (l *logs) broadcast(ctx context.Context, target string, send func(record) error) {
	var number int
	l.change(func() {
		l.turnover++
		number, l.listeners[target] = l.turnover, append(l.listeners[target], l.turnover)
	})
	defer l.change(func() {
		l.turnover++
		l.listeners[target] = slices.DeleteFunc(l.listeners[target], func(n int) bool { return n == number })
	})
	l.follow(ctx, func() (records []record) {
		if slices.Max(l.listeners[target]) == number {
			records, l.sent[target] = l.records[target][l.sent[target]:], len(l.records[target])
		}
		return records
	}, send)
}

// serve starts an HTTP server that asks for the password, and returns a proxy to it.
func (l *logs) serve(t *testing.T, handle func(w http.ResponseWriter, r *http.Request, target string)) *servers.Proxy {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		l.mu.Lock()
		password := l.password
		l.mu.Unlock()
		if r.Header.Get("Authorization") != "Bearer "+password && r.URL.Query().Get("token") != password {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		handle(w, r, r.URL.Path[1:])
	}))
	server.Config.BaseContext = func(net.Listener) context.Context { return t.Context() }
	server.Start()
	t.Cleanup(server.Close)
	return servers.NewProxy(t, server.Listener.Addr().String())
}

// streams is the number of streams of server-sent events that share the records of a target.
const streams = 2

// serveEvents sends the stream at TARGET/NUMBER. The id of an event is that of its record.
func (l *logs) serveEvents(w http.ResponseWriter, r *http.Request, path string) {
	target, number, _ := strings.Cut(path, "/")
	last, err := strconv.ParseInt(r.Header.Get("Last-Event-ID"), 10, 64)
	if err != nil {
		last = -1
	}
	w.Header().Set("Content-Type", "text/event-stream")
	response := http.NewResponseController(w)
	fmt.Fprint(w, "retry: 100\n\n")
	_ = response.Flush() // the next one fails too
	l.follow(r.Context(), func() []record { return l.records[target] }, func(rec record) error {
		if rec.ID <= last || fmt.Sprint(rec.ID%streams) != number {
			return nil
		}
		last = rec.ID
		fmt.Fprintf(w, "id: %d\ndata: %s\n\n", rec.ID, rec.json())
		return response.Flush()
	})
}

func (l *logs) serveWebSocket(w http.ResponseWriter, r *http.Request, target string) {
	conn, err := new(websocket.Upgrader).Upgrade(w, r, nil)
	if err != nil {
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	go func() {
		defer cancel()
		_, _, _ = conn.ReadMessage() // it responds to pings until the connection ends
	}()
	l.broadcast(ctx, target, func(rec record) error { return conn.WriteMessage(websocket.TextMessage, rec.json()) })
}

func openEvents(t *testing.T, scheme string, tokenInURL bool) *system {
	l := newLogs()
	handle, paths := l.serveEvents, []string{"/0", "/1"}
	if scheme == "ws" {
		handle, paths = l.serveWebSocket, []string{""}
	}
	proxy := l.serve(t, handle)
	s := &system{proxy: proxy, add: l.add, setPassword: l.setPassword, connectionChanges: l.connectionChanges}
	s.read = func(b build) *weir.Stream[record] {
		query, opts := "", []weirhttp.Option{weirhttp.Header("Authorization", "Bearer "+b.password)}
		if tokenInURL {
			query, opts = "?token="+b.password, nil
		}
		var urls []string
		for _, path := range paths {
			urls = append(urls, scheme+"://"+proxy.Address()+"/"+b.target+path+query)
		}
		return b.from(weirhttp.Events(urls, opts...), func(e weirhttp.Event) record { return parse([]byte(e.Data)) })
	}
	return s
}

func openWebhook(t *testing.T, _ string) *system {
	l := newLogs()
	proxy := l.serve(t, func(w http.ResponseWriter, r *http.Request, target string) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		var records []record
		for line := range bytes.Lines(body) {
			records = append(records, parse(line))
		}
		l.add(target, records)
	})
	return &system{
		proxy: proxy, setPassword: l.setPassword,
		write: func(b build, in *weir.Stream[record]) {
			url, login := "http://"+proxy.Address()+"/"+b.target, weirhttp.Header("Authorization", "Bearer "+b.password)
			b.toEither(in, weirhttp.Webhook(url, format.JSON[record](), login), weirhttp.Webhook(url, format.JSON[renamed](), login))
		},
		published: func(target string) ([]record, error) {
			l.mu.Lock()
			defer l.mu.Unlock()
			return slices.Clone(l.records[target]), nil
		},
	}
}

// openSocket returns a system in which each target is a server. The proxy is that of the newest.
func openSocket(t *testing.T, _ string) *system {
	l := newLogs()
	var addresses sync.Map
	s := &system{add: l.add, connectionChanges: l.connectionChanges, read: func(b build) *weir.Stream[record] {
		address, _ := addresses.Load(b.target)
		return b.from(socket.Lines([]string{address.(string)}, socket.Reconnect()), func(line string) record { return parse([]byte(line)) })
	}}
	s.create = func(target string) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		t.Cleanup(func() { listener.Close() })
		s.proxy = servers.NewProxy(t, listener.Addr().String())
		addresses.Store(target, s.proxy.Address())
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go func() {
					defer conn.Close()
					ctx, cancel := context.WithCancel(t.Context())
					go func() {
						defer cancel()
						_, _ = io.Copy(io.Discard, conn) // it returns when the connection ends
					}()
					l.broadcast(ctx, target, func(r record) error {
						_, err := conn.Write(append(r.json(), '\n'))
						return err
					})
				}()
			}
		}()
	}
	return s
}
