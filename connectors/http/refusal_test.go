package http_test

import (
	"context"
	"errors"
	nethttp "net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/format"
	"github.com/weirstream/weir/connectors/http"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
)

// login is a server with a password.
type login struct {
	password atomic.Value
	refused  func() // called before each refusal
}

func (l *login) accepts(password string) bool {
	ok := password == l.password.Load()
	if !ok {
		l.refused()
	}
	return ok
}

// call logs in as a connector does that was never let in.
func (l *login) call(rt *operator.Runtime, password string) error {
	if l.accepts(password) {
		return nil
	}
	return rt.Refused(errors.New("401 Unauthorized"), false)
}

// RoundTrip makes a login the transport of a webhook.
func (l *login) RoundTrip(r *nethttp.Request) (*nethttp.Response, error) {
	w := httptest.NewRecorder()
	if !l.accepts(r.Header.Get("Authorization")) {
		w.WriteHeader(nethttp.StatusUnauthorized)
	}
	return w.Result(), nil
}

// committer is a sink that calls its server only to commit records.
type committer struct {
	server   *login
	password string
	rt       *operator.Runtime
	written  bool
	due      stream.CheckpointID
}

func (c *committer) NewWriter(s *operator.Setup) (operator.Writer[int], error) {
	return &committer{server: c.server, password: c.password, rt: s.Runtime()}, nil
}

func (c *committer) Write(int) error {
	c.written = true
	return nil
}

func (c *committer) Prepare(id stream.CheckpointID) error {
	if c.written {
		c.written, c.due = false, id
	}
	return nil
}

func (c *committer) Commit(id stream.CheckpointID) error {
	if c.due == 0 || id < c.due {
		return nil
	}
	c.due = 0
	return c.server.call(c.rt, c.password)
}

// lateCallers declare operators whose subtasks first call the server for a record.
var lateCallers = map[string]func(in *weir.Stream[int], server *login, password string) *weir.Stream[int]{
	"webhook": func(in *weir.Stream[int], server *login, password string) *weir.Stream[int] {
		client := http.Client(&nethttp.Client{Transport: server})
		in.To("call", http.Webhook("http://127.0.0.1", format.JSON[int](), client, http.Header("Authorization", password)))
		return in
	},
	"commit": func(in *weir.Stream[int], server *login, password string) *weir.Stream[int] {
		in.To("call", &committer{server: server, password: password})
		return in
	},
	"lookup": func(in *weir.Stream[int], server *login, password string) *weir.Stream[int] {
		return in.AsyncMap("call", func(ctx context.Context, v int) (int, error) {
			return v, server.call(ctx.Value((*operator.Runtime)(nil)).(*operator.Runtime), password)
		})
	},
}

// TestLateFirstCall checks what happens if the first call of a subtask is refused after the job has
// taken checkpoints. The job fails only if nothing shows that a restart may help.
func TestLateFirstCall(t *testing.T) {
	for name, declare := range lateCallers {
		for _, c := range []struct {
			name              string
			worked, newSecret bool
		}{
			{name: "wrong from the start"},
			{name: "another subtask has worked", worked: true},
			{name: "the secret has changed", newSecret: true},
		} {
			t.Run(name+"/"+c.name, func(t *testing.T) {
				dir := t.TempDir()
				t.Setenv(weirpb.EnvSecrets, dir)
				setSecret := func(v string) {
					if err := os.WriteFile(filepath.Join(dir, "password"), []byte(v), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				setSecret("first-password")
				server := new(login)
				server.password.Store("first-password")
				server.refused = func() {
					if !c.newSecret { // so that a restart succeeds with the same secret
						server.password.Store("first-password")
					}
				}

				// A record is the number of its subtask. The negative one does not reach the caller.
				feed := weirtest.NewFeed(t, -1)
				j := weirtest.Run(t, func(env *weir.Env) error {
					all := env.From("in", feed).Partition(func(v, _ int) int { return max(v, 0) })
					all.Discard("all")
					some := all.Filter("some", func(v int) bool { return v >= 0 })
					declare(some, server, env.Secret("password")).Discard("called")
					return nil
				}, weirtest.TaskManagers(2), weirtest.Setting("parallelism.default", "2"),
					weirtest.Setting("execution.checkpointing.interval", "20 ms"),
					weirtest.Capture("all", new([]int)), weirtest.Capture("called", new([]int)))
				j.AwaitCaptured("all", 1)
				if c.worked {
					feed.Send(0)
					j.AwaitCaptured("called", 1)
				}
				j.AwaitCheckpoint(1)

				server.password.Store("second-password")
				if c.newSecret {
					setSecret("second-password")
				}
				feed.Send(1)
				feed.End()
				if !c.worked && !c.newSecret {
					if cause := j.WaitFailed(); !strings.Contains(cause, "401") {
						t.Errorf("the job has failed with %s", cause)
					}
				} else if restarts := j.Wait().Restarts; restarts != 1 {
					t.Errorf("the job has finished after %d restarts, want 1", restarts)
				}
			})
		}
	}
}
