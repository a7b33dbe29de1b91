package rest

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/network"
)

// logs holds the content of the log files of a fakeCluster, by name.
var logs = map[string]string{
	"taskmanager.log":         "time=2026-11-21T12:00:00Z level=INFO msg=started\n",
	"taskmanager.log.1":       "older\n",
	jobA + "/worker-2.log":    "of an older worker\n",
	jobA + "/worker-3.log":    "<script>alert(1)</script>\x1b[31m\n0123456789\n",
	jobA + "/worker-10.log.1": "older\n",
}

func (m *fakeCluster) LogFiles(_ context.Context, taskManager string) ([]api.LogFile, error) {
	if taskManager == "frozen" {
		return nil, api.NewError(api.ErrConflict, "TASKMANAGER_SILENT", "TaskManager frozen (h1) does not respond")
	}
	all := []api.LogFile{}
	for _, name := range []string{
		jobA + "/worker-10.log.1", jobA + "/worker-2.log", jobA + "/worker-3.log", "taskmanager.log", "taskmanager.log.1",
	} {
		if taskManager != "" || !strings.Contains(name, "/") {
			all = append(all, api.LogFile{Name: name, Bytes: int64(len(logs[name])), Modified: at(len(all))})
		}
	}
	return all, m.err
}

func (m *fakeCluster) ReadLog(_ context.Context, _, name string, offset int64) (io.ReadCloser, error) {
	return io.NopCloser(strings.NewReader(logs[name][offset:])), m.err
}

func (m *fakeCluster) LogLines(ctx context.Context, q api.LogQuery, emit func(*api.LogLine) error) error {
	m.asked = append(m.asked, q)
	if q.TaskManager == "nope" {
		return api.NewError(api.ErrNotFound, "TASKMANAGER_NOT_FOUND", "no TaskManager nope")
	}
	for i := 0; i == 0 || q.Follow; i++ {
		if err := emit(&api.LogLine{
			TaskManager: "tm-1", Log: "worker-3.log", File: 1<<64 - 1, End: int64(10 * (i + 1)), Time: ptr(at(i)),
			Level: "WARN", Text: fmt.Sprintf("<b>line %d</b>", i),
		}); err != nil {
			return err
		}
		if err := emit(nil); err != nil {
			return err
		}
		if q.Follow {
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				m.ended <- context.Cause(ctx)
				return ctx.Err()
			}
		}
	}
	return m.err
}

// TestLogFiles checks that log files are served as plain text, that range requests work, and that a
// file name can't escape the log folder.
func TestLogFiles(t *testing.T) {
	s := newTestServer(t, sampleCluster(), nil)
	for path, want := range map[string]struct {
		code int
		text string
		part string
	}{
		"/taskmanagers/tm-1/log":                                 {200, logs["taskmanager.log"], ""},
		"/v1/taskmanagers/tm-1/log":                              {200, logs["taskmanager.log"], ""},
		"/taskmanagers/tm-1/stdout":                              {200, logs[jobA+"/worker-3.log"], ""},
		"/taskmanagers/tm-1/logs/" + jobA + "-worker-10.log.1":   {200, "older\n", ""},
		"/taskmanagers/tm-1/logs/" + jobA + "%2Fworker-10.log.1": {200, "older\n", ""},
		"/taskmanagers/tm-1/logs/" + jobA + "-worker-3.log":      {206, "6789\n", "bytes=-5"},
		"/taskmanagers/tm-1/logs/taskmanager.log.1":              {206, "lde", "bytes=1-3"},
		"/jobmanager/log":                                        {200, logs["taskmanager.log"], ""},
		"/jobmanager/stdout":                                     {200, "", ""},
		"/taskmanagers/tm-1/logs/..%2F..%2Fetc%2Fpasswd":         {404, "there is no log", ""},
		"/taskmanagers/tm-1/logs/nope.log":                       {404, "there is no log", ""},
		"/taskmanagers/frozen/log":                               {409, "TaskManager frozen (h1) does not respond", ""},
	} {
		w := do(s, "GET", path, func(r *http.Request) {
			if want.part != "" {
				r.Header.Set("Range", want.part)
			}
		})
		if got := w.Body.String(); w.Code != want.code || got != want.text && w.Code < 400 ||
			!strings.Contains(got, want.text) {
			t.Errorf("%s: %d %q, want %d %q", path, w.Code, got, want.code, want.text)
		}
		if kind := w.Header().Get("Content-Type"); w.Code < 400 && kind != "text/plain; charset=utf-8" {
			t.Errorf("%s: content type %q", path, kind)
		}
	}
}

// TestLogQuery checks how the parameters of /log-lines are parsed, and how errors are reported
// before and after the first line.
func TestLogQuery(t *testing.T) {
	m := sampleCluster()
	s := newTestServer(t, m, nil)
	for query, want := range map[string]api.LogQuery{
		"/jobs/" + jobA + "/log-lines": {JobID: jobA},
		"/jobs/" + jobA + "/log-lines?since=5s&last=7&level=warn": {
			JobID: jobA, Since: at(5), Last: 7, Level: "warn",
		},
		"/taskmanagers/tm-1/log-lines?since=2026-11-21T12:00:03.5Z": {
			TaskManager: "tm-1", Since: at(3).Add(500 * time.Millisecond),
		},
		"/jobmanager/log-lines?since=2026-11-21T13:00:03%2B01:00&level=": {Since: at(3)},
	} {
		w := do(s, "GET", query, nil)
		got, _ := m.asked[len(m.asked)-1].(api.LogQuery)
		got.Since = got.Since.UTC()
		if w.Code != 200 || got != want {
			t.Errorf("%s: %d, asked %+v, want %+v", query, w.Code, got, want)
		}
	}
	for _, query := range []string{"since=yesterday", "since=-5s", "last=x", "last=-1", "level=loud"} {
		if w := do(s, "GET", "/jobmanager/log-lines?"+query, nil); w.Code != 400 ||
			!strings.Contains(w.Body.String(), "is not") {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		}
	}
	if w := do(s, "GET", "/taskmanagers/nope/log-lines", nil); w.Code != 404 {
		t.Errorf("an unknown TaskManager: %d", w.Code)
	}
	m.err = fmt.Errorf("disk")
	if w := do(s, "GET", "/jobmanager/log-lines", nil); w.Code != 200 ||
		!strings.HasSuffix(w.Body.String(), "\n"+`{"text":"","problem":"disk"}`+"\n") {
		t.Errorf("an error after the first line: %d %s", w.Code, w.Body)
	}
}

// TestFollow checks that a request with ?follow streams a log for longer than responseTimeout, both
// directly and through a standby. The stream must end when the client disconnects.
func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var wire network.Memory
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		serve := func(name string, m *fakeCluster) *Server {
			l, err := wire.Listen("tcp", name)
			if err != nil {
				t.Fatal(err)
			}
			s := newTestServer(t, m, nil)
			go func() { ended <- s.Serve(ctx, l) }()
			return s
		}
		leading, standby := sampleCluster(), sampleCluster()
		leading.ended = make(chan error, 1)
		standby.lead = api.Leader{RESTAddress: "127.0.0.1:1"}
		serve("127.0.0.1:1", leading)
		s := serve("127.0.0.1:2", standby)
		s.proxy.Transport.(*http.Transport).DialContext = wire.Dial
		client := &http.Client{Transport: &http.Transport{DialContext: wire.Dial}}
		for _, address := range []string{"127.0.0.1:1", "127.0.0.1:2"} {
			asking, gone := context.WithCancel(ctx)
			r, err := http.NewRequestWithContext(asking, "GET", "http://"+address+"/jobs/"+jobA+"/log-lines?follow", nil)
			if err != nil {
				t.Fatal(err)
			}
			a, err := client.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			in := json.NewDecoder(bufio.NewReader(a.Body))
			for i := range 3 * int(responseTimeout/time.Second) {
				var l api.LogLine
				if err := in.Decode(&l); err != nil || l.Text != fmt.Sprintf("<b>line %d</b>", i) || l.File != 1<<64-1 {
					t.Fatalf("%s, line %d: %+v, %v", address, i, l, err)
				}
			}
			gone()
			if err := <-leading.ended; err == nil {
				t.Error("the stream continues without a client")
			}
			a.Body.Close()
		}
		client.CloseIdleConnections()
		s.proxy.Transport.(*http.Transport).CloseIdleConnections()
		cancel()
		for range 2 {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	})
}
