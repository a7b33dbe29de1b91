package http_test

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	nethttp "net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/http"
	"github.com/weirstream/weir/internal/base/secret"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// responder is an http.RoundTripper that gets the number of each request, from 1.
type responder func(n int64, r *nethttp.Request) (*nethttp.Response, error)

func (f responder) option() http.Option {
	return http.Client(&nethttp.Client{Transport: &numbered{f: f}})
}

type numbered struct {
	f responder
	n atomic.Int64
}

func (t *numbered) RoundTrip(r *nethttp.Request) (*nethttp.Response, error) {
	return t.f(t.n.Add(1), r)
}

// observed returns a runtime with a monitor that also gets its log.
func observed(t *testing.T) (*operator.Runtime, *monitor) {
	m := &monitor{}
	return &operator.Runtime{Context: t.Context(), Log: slog.New(slog.NewTextHandler(m, nil)), Monitor: m, Incarnation: 1}, m
}

func (m *monitor) Write(line []byte) (int, error) {
	m.Warn("", string(line))
	return len(line), nil
}

func startReader(t *testing.T, rt *operator.Runtime, url string, f responder) operator.Reader[http.Event] {
	t.Helper()
	source, c := http.Events([]string{url}, f.option()), &operator.SourceContext{Runtime: rt}
	e, err := source.NewEnumerator(c)
	if err != nil {
		t.Fatal(err)
	}
	r, _ := source.NewReader(c)
	err = e.Start(nil, func() {})
	splits, _, _ := e.Next(0, 1, 1)
	if err := errors.Join(err, r.Start(splits, func() {}), r.NoMoreSplits()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

// pollAfter waits for d, and returns a batch.
func pollAfter(r operator.Reader[http.Event], d time.Duration) ([]http.Event, error) {
	<-time.After(d)
	synctest.Wait()
	b := &stream.Batch[http.Event]{Values: make([]http.Event, 0, stream.MaxBatch)}
	_, err := r.Poll(b)
	return b.Values, err
}

// TestNoHeaders: a server that accepts a request and sends nothing fails the attempt. If it has
// responded before, the source reports the wait and asks again.
func TestNoHeaders(t *testing.T) {
	for _, silent := range []int64{1, 2} {
		synctest.Test(t, func(t *testing.T) {
			rt, m := observed(t)
			r := startReader(t, rt, "http://x", func(n int64, r *nethttp.Request) (*nethttp.Response, error) {
				if n == silent {
					<-r.Context().Done()
					return nil, r.Context().Err()
				}
				return text(fmt.Sprintf("retry: 20000\nid: %d\ndata: a\n\n", n)), nil
			})
			got, err := pollAfter(r, 80*time.Second)
			const want = "it has sent no headers in 30s"
			if silent == 1 {
				if err == nil || operator.IsFatal(err) || !strings.Contains(err.Error(), want) {
					t.Error(err)
				}
				return
			}
			if err != nil || len(got) != 2 || !slices.EqualFunc(m.waits, []string{"<nil>", want, "<nil>"}, strings.Contains) {
				t.Errorf("read %v, %v; reported %q", got, err, m.waits)
			}
		})
	}
}

// TestRefusedToken: a token that was accepted before ends the attempt soon, and never the job, so that
// the next attempt reads it again. Nothing shows it, although the server quotes it.
func TestRefusedToken(t *testing.T) {
	secret.Known.Add("refused", "hush-refused")
	const url = "http://user:hush@x/hush-refused?token=hush"
	for name, c := range map[string]struct {
		accepted    int64 // number of requests
		incarnation uint64
		headers     []string
		flaps       bool // every other request has no response
		fatal       bool
	}{
		"at first":         {incarnation: 1, fatal: true},
		"after a restart":  {incarnation: 2},
		"later":            {accepted: 1, incarnation: 1},
		"with Retry-After": {accepted: 1, incarnation: 1, headers: []string{"Retry-After: 2"}},
		"now and then":     {accepted: 1, incarnation: 1, flaps: true},
	} {
		server := responder(func(n int64, r *nethttp.Request) (*nethttp.Response, error) {
			switch {
			case n <= c.accepted:
				return text(""), nil
			case c.flaps && n%2 == 1:
				return nil, io.ErrUnexpectedEOF
			}
			return newResponse(401, strings.NewReader("not for "+r.URL.RequestURI()), c.headers...), nil
		})
		for end, run := range map[string]func(*testing.T, *operator.Runtime) error{
			"source": func(t *testing.T, rt *operator.Runtime) error {
				_, err := pollAfter(startReader(t, rt, url, server), 20*time.Second)
				return err
			},
			"sink": func(t *testing.T, rt *operator.Runtime) error {
				w, err := http.Webhook(url, format.Text(), server.option(), http.Batch(1)).NewWriter(operator.NewSetup(operator.SetupOptions{Runtime: rt}))
				for err == nil {
					err = w.Write("a")
				}
				return err
			},
		} {
			synctest.Test(t, func(t *testing.T) {
				rt, m := observed(t)
				rt.Incarnation = c.incarnation
				began := time.Now()
				err := run(t, rt)
				if err == nil || operator.IsFatal(err) != c.fatal || !strings.Contains(err.Error(), "401") || time.Since(began) > 20*time.Second {
					t.Errorf("%s, %s: after %v: %v", end, name, time.Since(began), err)
				}
				if all := fmt.Sprint(err, m.warnings, m.waits); strings.Contains(all, "hush") {
					t.Errorf("%s, %s: a secret is in %s", end, name, all)
				}
			})
		}
	}
}

func TestInvalidURLWithPassword(t *testing.T) {
	_, err := http.Events([]string{"http://user:hush/hush@x"}).NewEnumerator(nil)
	if err == nil || strings.Contains(err.Error(), "hush") {
		t.Error(err)
	}
}

// TestWebhookReports: the sink reports its server, each error, and the end of the errors. Long records
// are posted before the batch is full.
func TestWebhookReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt, m := observed(t)
		server := responder(func(n int64, _ *nethttp.Request) (*nethttp.Response, error) {
			if n == 1 {
				return refused(503), nil
			}
			return refused(200), nil
		})
		w, err := http.Webhook("http://hook", format.Text(), server.option()).NewWriter(operator.NewSetup(operator.SetupOptions{Runtime: rt}))
		if err == nil {
			err = errors.Join(w.(operator.Opener).Open(), w.Write(strings.Repeat("x", 4<<20)))
		}
		want := []string{"http://hook: <nil>", "http://hook: it responds with 503", "http://hook: <nil>"}
		if err != nil || !slices.EqualFunc(m.waits, want, strings.HasPrefix) {
			t.Errorf("reported %q, %v", m.waits, err)
		}
	})
}

// repeated is a body that repeats a text for ever.
type repeated struct {
	text string
	sent atomic.Int64
}

func (r *repeated) Read(b []byte) (int, error) {
	n := copy(b, r.text[r.sent.Load()%int64(len(r.text)):])
	r.sent.Add(int64(n))
	return n, nil
}

// TestBuffersCountBytes: few long events are read ahead, and few are in a batch.
func TestBuffersCountBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt, _ := observed(t)
		body := &repeated{text: "data: " + strings.Repeat("x", 512<<10) + "\n\n"}
		r := startReader(t, rt, "http://x", func(int64, *nethttp.Request) (*nethttp.Response, error) { return feed(body), nil })
		for polled := range int64(10) {
			got, err := pollAfter(r, 0)
			synctest.Wait()
			if ahead := body.sent.Load()>>20 - polled; len(got) != 2 || err != nil || ahead > 8 {
				t.Fatalf("%d events in a batch, %d MiB read ahead, %v", len(got), ahead, err)
			}
		}
	})
}

// TestEventLimit: the limit follows the worker's memory, and the error names the event.
func TestEventLimit(t *testing.T) {
	for memory, limit := range map[int64]int64{0: 16, 20 << 27: 20} {
		for _, endless := range []string{strings.Repeat("x", 4096), strings.Repeat("x", 4096) + "\ndata: "} {
			synctest.Test(t, func(t *testing.T) {
				rt, _ := observed(t)
				rt.Memory = memory
				body := &repeated{text: endless}
				_, err := pollAfter(startReader(t, rt, "http://x", func(int64, *nethttp.Request) (*nethttp.Response, error) {
					return feed(io.MultiReader(strings.NewReader("id: 7\n\ndata: "), body)), nil
				}), 0)
				if !operator.IsFatal(err) || !strings.Contains(err.Error(), fmt.Sprintf("longer than %d MiB", limit)) ||
					!strings.Contains(err.Error(), `after the id "7"`) || body.sent.Load()>>20 > limit {
					t.Errorf("after %d bytes: %v", body.sent.Load(), err)
				}
			})
		}
	}
}
