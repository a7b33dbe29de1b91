package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
)

const id = "0123456789abcdef0123456789abcdef"

func respond(w http.ResponseWriter, status int, v any) {
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(v)
}

func client(t *testing.T, o Options) *Client {
	t.Helper()
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestFollowsTheLeader checks that the client follows the redirect of a standby, and retries while
// there is no leader.
func TestFollowsTheLeader(t *testing.T) {
	var requests atomic.Int32
	leader := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) < 3 {
			respond(w, 503, api.NewError(api.ErrUnavailable, "NO_LEADER", "nobody leads"))
			return
		}
		if r.Header.Get("Authorization") != "Bearer s3cret" {
			respond(w, 401, api.NewError(api.ErrDenied, "TOKEN_REQUIRED", "no token"))
			return
		}
		respond(w, 200, api.Overview{TaskManagers: 3})
	}))
	defer leader.Close()
	standby := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, leader.URL+r.URL.RequestURI(), http.StatusTemporaryRedirect)
	}))
	defer standby.Close()
	c := client(t, Options{Address: strings.TrimPrefix(standby.URL, "http://"), Token: "s3cret"})
	o, err := c.Overview(t.Context())
	if err != nil || o.TaskManagers != 3 {
		t.Fatalf("%+v, %v", o, err)
	}
	standby.Close() // the client must now contact the leader directly
	if _, err := c.Overview(t.Context()); err != nil {
		t.Error(err)
	}
}

type transport func(*http.Request) (*http.Response, error)

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) { return t(r) }

// TestWaitsForTheTakeover checks that the client waits for the next leader while a standby still
// redirects to one that is down.
func TestWaitsForTheTakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		c := client(t, Options{Address: "10.0.0.1:1,10.0.0.2:1",
			HTTP: &http.Client{Transport: transport(func(r *http.Request) (*http.Response, error) {
				a := httptest.NewRecorder()
				switch {
				case r.URL.Host == "10.0.0.1:1":
					return nil, errors.New("connection refused")
				case time.Since(begin) < 5*time.Second:
					http.Redirect(a, r, "http://10.0.0.1:1"+r.URL.RequestURI(), http.StatusTemporaryRedirect)
				default:
					respond(a, 200, api.Overview{TaskManagers: 3})
				}
				return a.Result(), nil
			})}})
		if o, err := c.Overview(t.Context()); err != nil || o.TaskManagers != 3 {
			t.Errorf("%+v, %v", o, err)
		}
	})
}

// TestSlowRecovery checks that a recovery and its dry run wait while the sinks check their targets.
func TestSlowRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := client(t, Options{Address: "127.0.0.1:1",
			HTTP: &http.Client{Transport: transport(func(r *http.Request) (*http.Response, error) {
				io.Copy(io.Discard, r.Body)
				select {
				case <-r.Context().Done():
					return nil, r.Context().Err()
				case <-time.After(time.Minute):
				}
				a := httptest.NewRecorder()
				respond(a, 200, struct{}{})
				return a.Result(), nil
			})}})
		r := api.StartRequest{Recovery: &api.RecoveryRequest{}}
		if _, err := c.CheckStart(t.Context(), id, r); err != nil {
			t.Errorf("the dry run: %v", err)
		}
		if _, err := c.Start(t.Context(), id, r); err != nil {
			t.Errorf("the start: %v", err)
		}
	})
}

// TestKnowsTheOthers checks that a client with a single configured address finds the next leader
// after the JobManager at that address has gone down.
func TestKnowsTheOthers(t *testing.T) {
	next := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		respond(w, 200, api.Overview{TaskManagers: 2})
	}))
	defer next.Close()
	var first *httptest.Server
	first = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.JobManagersHeader,
			strings.TrimPrefix(first.URL, "http://")+", "+strings.TrimPrefix(next.URL, "http://"))
		respond(w, 200, api.Overview{TaskManagers: 1})
	}))
	c := client(t, Options{Address: first.URL})
	if o, err := c.Overview(t.Context()); err != nil || o.TaskManagers != 1 {
		t.Fatalf("%+v, %v", o, err)
	}
	first.Close()
	if o, err := c.Overview(t.Context()); err != nil || o.TaskManagers != 2 {
		t.Errorf("after its end: %+v, %v", o, err)
	}
}

// TestUnreachable checks the error for an unreachable JobManager, that a cancelled context ends the
// retries, and that the next address is tried.
func TestUnreachable(t *testing.T) {
	gone := httptest.NewServer(nil)
	gone.Close()
	c := client(t, Options{Address: gone.URL, Wait: time.Millisecond})
	_, err := c.Overview(t.Context())
	if !errors.Is(err, api.ErrUnavailable) || !strings.Contains(err.Error(), "no JobManager responds at 127.0.0.1:") ||
		!strings.Contains(err.Error(), "refused") {
		t.Errorf("%v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c = client(t, Options{Address: gone.URL, Wait: time.Hour})
	if _, err := c.Overview(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
	live := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		respond(w, 200, api.Overview{})
	}))
	defer live.Close()
	c = client(t, Options{Address: gone.URL + "," + live.URL})
	if _, err := c.Overview(t.Context()); err != nil {
		t.Errorf("the second address was not tried: %v", err)
	}
}

// TestErrors checks how the client reports error responses, responses of a server that is not a
// JobManager, and invalid addresses.
func TestErrors(t *testing.T) {
	status, text := 200, ""
	ts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, text)
	}))
	defer ts.Close()
	c := client(t, Options{Address: ts.URL})
	b, _ := json.Marshal(api.NewError(api.ErrNotFound, "JOB_NOT_FOUND", "no such job"))
	for _, c2 := range []struct {
		status int
		text   string
		kind   error
		want   string
	}{
		{404, string(b), api.ErrNotFound, "no such job"},
		{404, "<html>", nil, "is not a JobManager of this version of Weir: it responds with HTTP 404"},
		{200, "hello", nil, "is not a JobManager of this version of Weir: unexpected response to GET /jobs/" + id},
		{500, "", nil, "it responds with HTTP 500"},
	} {
		status, text = c2.status, c2.text
		_, err := c.Job(t.Context(), id)
		if err == nil || api.MarkOf(err) != c2.kind || !strings.Contains(err.Error(), c2.want) {
			t.Errorf("%d %q: %v", c2.status, c2.text, err)
		}
	}
	for _, bad := range []string{
		"localhost", "http://", "ftp://x:1", "127.0.0.1:8081/path", "::::", "a b:1", "http://u:p@h:1",
	} {
		if _, err := New(Options{Address: bad}); !errors.Is(err, api.ErrInvalid) {
			t.Errorf("address %q: %v", bad, err)
		}
	}
}

// TestSubmit checks that a submission is sent again with the same id after its connection breaks.
func TestSubmit(t *testing.T) {
	content := []byte(strings.Repeat("binary", 100_000))
	path := filepath.Join(t.TempDir(), "job")
	if err := os.WriteFile(path, content, 0o755); err != nil {
		t.Fatal(err)
	}
	var tries atomic.Int32
	var first string
	ts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/leader" {
			respond(w, 200, api.Leader{Self: true})
			return
		}
		parts, err := r.MultipartReader()
		if err != nil {
			t.Error(err)
			return
		}
		var got []string
		for {
			p, err := parts.NextPart()
			if err != nil {
				break
			}
			b, _ := io.ReadAll(p)
			got = append(got, p.FormName()+"="+string(b))
			if p.FormName() == api.PartHead {
				if first == "" {
					first = string(b)
				}
				if string(b) != first {
					t.Errorf("second try: %s, first %s", b, first)
				}
				if tries.Add(1) == 1 {
					panic(http.ErrAbortHandler)
				}
			}
		}
		if len(got) != 3 || got[1] != "plan=PLAN" || got[2] != "binary="+string(content) {
			t.Errorf("received %d parts", len(got))
		}
		respond(w, 202, api.Submitted{JobID: id})
	}))
	defer ts.Close()
	var last int64
	got, err := client(t, Options{Address: ts.URL}).Submit(t.Context(), Submission{
		ID: id, Binary: path, Plan: []byte("PLAN"), Settings: map[string]string{"a": "b"}, Progress: func(sent,
			_ int64) {
			last = sent
		},
	})
	if err != nil || got.JobID != id || last != int64(len(content)) || tries.Load() != 2 {
		t.Errorf("%+v, %v, sent %d in %d tries", got, err, last, tries.Load())
	}
	sum := sha256.Sum256(content)
	if !strings.Contains(first,
		fmt.Sprintf(`"binary-size":%d,"binary-sha256":%q`, len(content), hex.EncodeToString(sum[:]))) {
		t.Errorf("head %s", first)
	}
	if _, err := client(t, Options{Address: ts.URL}).Submit(t.Context(),
		Submission{Binary: path + "x"}); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no binary: %v", err)
	}
}

// TestPickJob checks how ids, names and their prefixes are resolved to a job.
func TestPickJob(t *testing.T) {
	mk := func(id, name, state string) *api.Job { return &api.Job{ID: id, Name: name, State: state} }
	jobs := []*api.Job{
		mk("aa1", "orders", api.StateRunning), mk("ab2", "orders", api.StateFinished),
		mk("b03", "words", api.StateFailed),
		mk("b14", "words", api.StateFinished), mk("c05", "twice", api.StateRunning), mk("c16", "twice", api.StateCreated),
		{ID: "d07", Name: "shop", State: api.StateCanceled, Follows: &api.Follows{Job: "d18"}},
		mk("d18", "shop", api.StateFinished),
	}
	for ref, want := range map[string]string{
		"shop": "d18", "d0": "d07",
		"orders": "aa1", "words": "b03", "aa": "aa1", "ab": "ab2", "ord": "aa1", "b": "JOB_AMBIGUOUS", "b0": "b03",
		"c1":    "c16",
		"twice": "JOB_AMBIGUOUS", "tw": "JOB_AMBIGUOUS", "a": "JOB_AMBIGUOUS", "nope": "JOB_NOT_FOUND",
		"": "JOB_NOT_FOUND",
	} {
		j, err := pickJob(jobs, ref)
		got := ""
		if e := (*api.Error)(nil); errors.As(err, &e) {
			got = e.Code
		} else if j != nil {
			got = j.ID
		}
		if got != want {
			t.Errorf("%q: %s, want %s", ref, got, want)
		}
	}
}

// TestUpload checks that a binary is uploaded under the given name, and deleted by the id that the
// cluster assigned to it.
func TestUpload(t *testing.T) {
	file := filepath.Join(t.TempDir(), "job")
	if err := os.WriteFile(file, []byte("binary"), 0o755); err != nil {
		t.Fatal(err)
	}
	var requests []string
	ts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Method {
		case "GET":
			respond(w, 200, api.Leader{Self: true})
			return
		case "POST":
			f, head, err := r.FormFile(api.PartBinary)
			if err != nil {
				t.Error(err)
				return
			}
			content, _ := io.ReadAll(f)
			requests = append(requests, head.Filename+"="+string(content))
		}
		requests = append(requests, r.Method+" "+r.URL.Path)
		respond(w, 200, map[string]string{"filename": "/flink-web-upload/12_orders"})
	}))
	defer ts.Close()
	c := client(t, Options{Address: ts.URL})
	up, err := c.Upload(t.Context(), file, "orders", nil)
	if err == nil {
		err = c.DeleteUpload(t.Context(), up)
	}
	if got := strings.Join(requests, ", "); err != nil ||
		got != "orders=binary, POST /jars/upload, DELETE /jars/12_orders" {
		t.Errorf("asked for %s: %v", got, err)
	}
}

// TestFirstHostIsOff checks that the second address is tried even if the first one has used up
// firstContactWait without responding.
func TestFirstHostIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := client(t, Options{Address: "off:1,on:1",
			HTTP: &http.Client{Transport: transport(func(r *http.Request) (*http.Response, error) {
				if r.URL.Host == "off:1" {
					<-r.Context().Done()
					return nil, r.Context().Err()
				}
				w := httptest.NewRecorder()
				respond(w, http.StatusOK, api.Overview{SlotsTotal: 3})
				return w.Result(), nil
			})}})
		if o, err := c.Overview(t.Context()); err != nil || o.SlotsTotal != 3 {
			t.Errorf("%+v, %v", o, err)
		}
	})
}

// TestLeaderIsSwitchedOff checks that tries which fail quickly, as during an election, do not
// lengthen the wait for a host that has gone silent meanwhile.
func TestLeaderIsSwitchedOff(t *testing.T) {
	for quick := range 6 {
		synctest.Test(t, func(t *testing.T) {
			tries := 0
			c := client(t, Options{Address: "a:1,b:1,c:1",
				HTTP: &http.Client{Transport: transport(func(r *http.Request) (*http.Response, error) {
					tries++
					w := httptest.NewRecorder()
					switch {
					case tries <= quick:
						respond(w, http.StatusServiceUnavailable, api.NewError(api.ErrUnavailable, "NO_LEADER", "no leader"))
					case tries == quick+1:
						<-r.Context().Done()
						return nil, r.Context().Err()
					default:
						respond(w, http.StatusOK, api.Overview{})
					}
					return w.Result(), nil
				})}})
			if _, err := c.Overview(t.Context()); err != nil {
				t.Errorf("after %d quick failures: %v", quick, err)
			}
		})
	}
}
