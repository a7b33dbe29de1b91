package http_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	nethttp "net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/http"
	"github.com/weirstream/weir/internal/base/secret"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
)

// monitor records what a connector reports.
type monitor struct {
	mu       sync.Mutex
	warnings []string
	waits    []string // server and error
}

func (m *monitor) Warn(_, text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.warnings = append(m.warnings, text)
}

func (m *monitor) Waiting(_, server string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waits = append(m.waits, fmt.Sprint(server, ": ", err))
}

// quiet is a connection on which nothing is sent.
type quiet struct{ context.Context }

func (q quiet) Read([]byte) (int, error) {
	<-q.Done()
	return 0, q.Err()
}

// lineage runs programs one after the other, each with two readers and the state of the one before.
type lineage struct {
	monitor
	onCopy, drill    bool
	assigned, splits [][]byte
	requests         []string // the URLs of the last run, each with its Last-Event-ID
	names            []string // of the splits of all runs
}

// run reads one event from each stream. Its id is the one after Last-Event-ID.
func (l *lineage) run(t *testing.T, urls ...string) error {
	l.requests, l.warnings = nil, nil
	client := &nethttp.Client{Transport: transport(func(r *nethttp.Request) io.Reader {
		l.mu.Lock()
		defer l.mu.Unlock()
		last, _ := strconv.Atoi(r.Header.Get("Last-Event-ID"))
		l.requests = append(l.requests, fmt.Sprint(r.URL, " ", last))
		return io.MultiReader(strings.NewReader(fmt.Sprintf("id: %d\ndata: x\n\n", last+1)), quiet{r.Context()})
	})}
	source := http.Events(urls, http.Client(client))
	c := &operator.SourceContext{Restored: l.assigned != nil, Runtime: &operator.Runtime{
		Context: t.Context(), Log: slog.New(slog.DiscardHandler), Monitor: l, OnCopy: l.onCopy, Drill: l.drill,
	}}
	e, err := source.NewEnumerator(c)
	if err == nil {
		err = e.Start(l.assigned, func() {})
	}
	if err != nil {
		return err
	}
	var splits [][]byte
	for i, restored := range [][][]byte{l.splits[:len(l.splits)/2], l.splits[len(l.splits)/2:]} {
		r, _ := source.NewReader(c)
		added, _, err := e.Next(i, 2, 1)
		err = errors.Join(err, r.Start(restored, func() {}), r.AddSplits(added))
		synctest.Wait()
		for polled := (operator.Polled{Status: operator.PollMore}); err == nil && polled.Status == operator.PollMore; {
			polled, err = r.Poll(&stream.Batch[http.Event]{Values: make([]http.Event, 0, 16)})
			l.names = append(l.names, r.(operator.SplitNamer).SplitName(polled.Split), r.Position())
		}
		splits, _ = r.Snapshot(splits)
		if err := errors.Join(err, r.Close()); err != nil {
			return err
		}
	}
	l.splits = splits
	l.assigned, err = e.Snapshot(nil)
	slices.Sort(l.requests)
	return err
}

// released returns a lineage with the state that the releases store after the event 7 of each URL.
func released(urls ...string) *lineage {
	l := &lineage{}
	for _, u := range urls {
		l.assigned = append(l.assigned, fmt.Appendf(nil, "%c%s\x00", len(u), u))
		l.splits = append(l.splits, fmt.Appendf(nil, "%c%s\x017", len(u), u))
	}
	return l
}

// TestUpgrade: a source reads the URLs of the present program, each from its own position. No secret
// is stored or reported.
func TestUpgrade(t *testing.T) {
	const odd = "hush a/b+c"
	for _, s := range [][2]string{{"a", "hush-a-1"}, {"a", "hush-a-2"}, {"a", odd}, {"b", "hush-b-1"}, {"b", "hush-b-2"}, {"pin", "hush"}} {
		secret.Known.Add(s[0], s[1])
	}
	// A program is a list of URLs, each with the id after which it must be requested. A last element
	// without an id is a part of the only warning.
	for name, c := range map[string]struct {
		released []string
		programs [][]string
	}{
		"another URL, and back": {nil, [][]string{{"x/a 0"}, {"x/b 0", "any more"}, {"x/b 1"}, {"x/a 1", "x/b 2"}}},
		"a real parameter":      {nil, [][]string{{"x?s=a 0", "x?s=b 0"}, {"x?s=b 1", "x?s=c 0", "any more"}}},
		"a token":               {nil, [][]string{{"x?s=a&token=1 0"}, {"x?s=a&token=2 1", "other credentials"}, {"x?s=a&token=2 2"}}},
		"a password":            {nil, [][]string{{"u:p@x 0"}, {"u:q@x 1", "other credentials"}}},
		"a second token":        {nil, [][]string{{"x?token=1 0"}, {"x?token=1 1", "x?token=2 0"}, {"x?token=2 1", "any more"}}},
		"a secret": {nil, [][]string{
			{"hush-a-1@x/bothush-a-1/a?k=hush-a-1&p=hush 0"}, {"hush-a-2@x/bothush-a-2/a?k=hush-a-2&p=hush 1"},
		}},
		"an escaped secret": {nil, [][]string{{"x/hush-a-1?k=hush-a-1 0"}, {"x/" + url.PathEscape(odd) + "?k=" + url.QueryEscape(odd) + " 1"}}},
		"two accounts": {nil, [][]string{
			{"x/hush-a-1 0"}, {"x/hush-a-1 1", "x/hush-b-1 0"}, {"x/hush-a-2 2", "x/hush-b-2 1"}, {"x/hush-b-1 2", "any more"},
		}},
		"released":               {[]string{"x/a", "x?k=hush-a-1"}, [][]string{{"x/a 7", "x?k=hush-a-1 7"}, {"x/a 8", "x?k=hush-a-2 8"}}},
		"released, a new secret": {[]string{"x/hushed/a?k=hushed"}, [][]string{{"x/hush-a-2/a?k=hush-b-2 7", "other credentials"}}},
		"released, a new token":  {[]string{"x?api_key=hushed"}, [][]string{{"x?api_key=2 7", "other credentials"}}},
		"released, one less":     {[]string{"x/a", "x/b?k=hushed"}, [][]string{{"x/a 7", "any more"}, {"x/a 8"}}},
		"released, and back":     {[]string{"x/a", "x/b"}, [][]string{{"x/a 7", "any more"}, {"x/a 8", "x/b 7"}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := released(whole(c.released)...)
				for _, program := range c.programs {
					l.check(t, program)
				}
			})
		})
	}
}

func whole(urls []string) (all []string) {
	for _, u := range urls {
		all = append(all, "http://"+u)
	}
	return all
}

// check runs a program of TestUpgrade.
func (l *lineage) check(t *testing.T, program []string) {
	t.Helper()
	var warnings []string
	if last := program[len(program)-1]; !strings.Contains(last, "x") {
		program, warnings = program[:len(program)-1], []string{last}
	}
	var urls []string
	for _, request := range whole(program) {
		urls = append(urls, strings.Fields(request)[0])
	}
	if err := l.run(t, urls...); err != nil || !slices.Equal(l.requests, whole(program)) {
		t.Fatalf("requests %q, want %q; %v", l.requests, program, err)
	}
	if !slices.EqualFunc(l.warnings, warnings, strings.Contains) {
		t.Errorf("%q: warnings %q, want %q", program, l.warnings, warnings)
	}
	if all := fmt.Sprintf("%q", []any{l.assigned, l.splits, l.names, l.warnings, l.waits}); strings.Contains(all, "hush") {
		t.Errorf("a secret is in %s", all)
	}
}

// TestTwoPositions: a release has read a stream with its old and its new token. The error's advice
// leads to a job that reads it once.
func TestTwoPositions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := released("http://x?token=1", "http://x?token=2")
		if err := l.run(t, "http://x?token=2"); !operator.IsFatal(err) || !strings.Contains(err.Error(), "once with all their URLs") {
			t.Fatal(err)
		}
		l.check(t, []string{"x?token=1 7", "x?token=2 7"})
		l.check(t, []string{"x?token=2 8", "any more"})
	})
}

// TestBackAgain: the position of a stream survives in a subtask that has ended for lack of others.
func TestBackAgain(t *testing.T) {
	var ready atomic.Int64
	web := httptest.NewServer(nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		last, _ := strconv.ParseInt(cmp.Or(r.Header.Get("Last-Event-ID"), "0"), 10, 64)
		for id := last + 1; id <= ready.Load(); id++ {
			fmt.Fprintf(w, "id: %d\ndata: %s%[1]d\n\n", id, r.URL.Path[1:])
		}
	}))
	defer web.Close()
	var from []weirtest.Option
	for _, c := range []struct{ paths, want string }{{"a b", "a1 b1"}, {"a", "a2"}, {"a b", "a3 b2 b3"}} {
		ready.Add(1)
		var got []string
		j := weirtest.Run(t, func(env *weir.Env) error {
			var urls []string
			for path := range strings.FieldsSeq(c.paths) {
				urls = append(urls, web.URL+"/"+path)
			}
			env.From("in", http.Events(urls), weir.Parallelism(2)).Map("data", func(e http.Event) string { return e.Data }).Print()
			return nil
		}, append(from, weirtest.Capture("data-print", &got), weirtest.Setting("execution.checkpointing.interval", "50 ms"))...)
		j.AwaitCaptured("data-print", len(strings.Fields(c.want)))
		j.AwaitCheckpoint(2)
		stopped, _ := j.Stop()
		from = []weirtest.Option{weirtest.From(stopped)}
		if slices.Sort(got); strings.Join(got, " ") != c.want {
			t.Fatalf("%s: read %q, want %s", c.paths, got, c.want)
		}
	}
}

// TestOnCopy checks that a recovery continues a stream on another server, or refuses.
func TestOnCopy(t *testing.T) {
	for _, c := range []struct {
		first, second, requests string // no requests: refused
		drill                   bool
		warnings                int
	}{
		{"http://x/a", "http://x/a http://x/b", "http://x/a 1 http://x/b 0", false, 0},
		{"http://x/a http://x/b", "http://y/a https://z/b", "http://y/a 1 https://z/b 1", false, 2},
		{"http://x/a", "http://y/b", "", false, 0},
		{"http://x/a", "http://y/b", "http://y/b 0", true, 1},
		{"http://w/a http://x/a", "http://y/a http://z/a", "", false, 0},
		{"http://w/a http://x/a", "http://y/a", "", false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := &lineage{}
			err := l.run(t, strings.Fields(c.first)...)
			if err != nil {
				t.Fatal(err)
			}
			l.onCopy = true
			l.drill = c.drill
			err = l.run(t, strings.Fields(c.second)...)
			if operator.IsFatal(err) != (c.requests == "") || strings.Join(l.requests, " ") != c.requests || len(l.warnings) != c.warnings {
				t.Errorf("%+v: requests %q, warnings %q, %v", c, l.requests, l.warnings, err)
			}
		})
	}
}
