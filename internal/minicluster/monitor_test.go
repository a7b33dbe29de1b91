package minicluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// hooks is a sink that calls a function in each method of subtask 0.
type hooks func(rt *operator.Runtime, call string) error

type hookWriter struct {
	f  hooks
	rt *operator.Runtime
}

func (f hooks) NewWriter(s *weir.Setup) (weir.Writer[uint64], error) {
	return hookWriter{f, s.Runtime()}, nil
}

func (w hookWriter) call(name string) error {
	if w.rt.Subtask != 0 {
		return nil
	}
	return w.f(w.rt, name)
}

func (w hookWriter) Open() error                       { return w.call("Open") }
func (w hookWriter) Write(uint64) error                { return w.call("Write") }
func (w hookWriter) Prepare(stream.CheckpointID) error { return w.call("Prepare") }
func (w hookWriter) Commit(stream.CheckpointID) error  { return w.call("Commit") }
func (w hookWriter) Close() error                      { return w.call("Close") }

func numbers(n int64, opts ...generator.Option) operator.Source[uint64] {
	return generator.Range(n, func(i uint64) uint64 { return i }, opts...)
}

// into returns a job in which the sink "out" is not the head of its chain.
func into(n int64, f hooks) func(*weir.Env) error {
	return func(env *weir.Env) error {
		env.From("in", numbers(n, generator.Rate(20))).KeyBy(weir.Self).Reduce("last", func(_, b uint64) uint64 { return b }).To("out", f)
		return nil
	}
}

func (c *cluster) limit() api.Limit { return c.view().Flow(time.Now()).Limit }

// events returns the texts of the job's events of a type.
func (c *cluster) events(kind string) (texts []string) {
	c.t.Helper()
	all, err := c.JobManager().API().Events(c.t.Context(), c.id, 0, 1000)
	c.must(err)
	for _, e := range all.Events {
		if e.Type == kind {
			texts = append(texts, e.Text)
		}
	}
	return texts
}

// fastAutoscaler are the settings of an autoscaler that acts within seconds.
var fastAutoscaler = map[string]string{
	"job.autoscaler.scaling.enabled": "true", "job.autoscaler.stabilization.interval": "1 s", "job.autoscaler.metrics.window": "20 s",
}

// TestBlockedSink: the headline names a sink that tells the runtime nothing, in whichever call it waits.
func TestBlockedSink(t *testing.T) {
	for _, blocks := range []string{"Open", "Write", "Prepare", "Commit"} {
		t.Run(blocks, func(t *testing.T) {
			var free atomic.Bool
			var since atomic.Int64
			withJob(t, into(100, func(_ *operator.Runtime, call string) error {
				for call == blocks && !free.Load() {
					since.CompareAndSwap(0, time.Now().UnixMilli())
					<-time.After(time.Second)
				}
				return nil
			}), nil, func(c *cluster) {
				defer free.Store(true)
				c.until("the sink is named", func() bool { return c.limit().Cause == api.CauseWaiting })
				w, l := c.view().Waits[0], c.limit()
				if w.UID != "out" || w.Call != blocks || w.Since.Sub(time.UnixMilli(since.Load())).Abs() > time.Second ||
					!strings.HasPrefix(l.Text, "Sink out has been waiting since ") || l.UID != "last" {
					c.t.Errorf("%+v, %+v", w, l)
				}
				free.Store(true)
				c.ends(api.StateFinished)
			})
		})
	}
}

// TestSlowSinkIsNotBlocked: a batch takes a minute, but each call returns.
func TestSlowSinkIsNotBlocked(t *testing.T) {
	slow := hooks(func(_ *operator.Runtime, call string) error {
		if call == "Write" {
			<-time.After(300 * time.Millisecond)
		}
		return nil
	})
	for _, keyed := range []bool{false, true} {
		withJob(t, func(env *weir.Env) error {
			s := env.From("in", numbers(400))
			if keyed {
				s = s.KeyBy(weir.Self).Reduce("last", func(_, b uint64) uint64 { return b })
			}
			s.To("out", slow)
			return nil
		}, map[string]string{"parallelism.default": "2", "execution.checkpointing.interval": "10 s"}, func(c *cluster) {
			c.until("the job ends", func() bool {
				j := c.view()
				if len(j.Waits) > 0 {
					c.t.Fatalf("%+v", j.Waits)
				}
				return j.EndedAt != nil
			})
		})
	}
}

// TestNoSubtasksForBlockedSink: the sink shows server and error, and its busy time is not taken for load.
func TestNoSubtasksForBlockedSink(t *testing.T) {
	var down atomic.Bool
	build := into(-1, func(rt *operator.Runtime, call string) error {
		for call == "Commit" && down.Load() {
			rt.Waiting("out", "db:5432", errors.New("connection refused"))
			<-time.After(time.Second)
		}
		rt.Waiting("out", "db:5432", nil)
		return nil
	})
	withJob(t, build, fastAutoscaler, func(c *cluster) {
		defer down.Store(false)
		c.until("there is advice", func() bool { return len(c.view().Autoscaling.Operators) > 0 })
		down.Store(true)
		c.until("the sink is named", func() bool { return len(c.view().Waits) > 0 })
		c.until("it has waited for two windows", func() bool {
			j := c.view()
			if a := j.Autoscaling; len(a.Operators) > 0 || !strings.Contains(a.Text, "while a sink waits") {
				c.t.Fatalf("%+v", a)
			}
			return j.Waits[0].DurationMS > 40_000
		})
		if l := c.limit(); !strings.HasPrefix(l.Text, "Sink out has been waiting for db:5432 since ") ||
			!strings.HasSuffix(l.Text, "): connection refused.") || strings.Contains(l.Command, "rescale") {
			c.t.Errorf("%+v", l)
		}
		down.Store(false)
		c.until("the wait has ended", func() bool { return len(c.view().Waits) == 0 })
		c.until("there is advice again", func() bool { return len(c.view().Autoscaling.Operators) > 0 })
		if all := c.events(api.EventAutoscale); len(all) > 0 {
			c.t.Errorf("rescaled: %q", all)
		}
	})
}

// reporting is a source that passes the context of each reader to a function.
type reporting struct {
	operator.Source[uint64]
	f func(*operator.SourceContext)
}

func (s reporting) NewReader(c *operator.SourceContext) (operator.Reader[uint64], error) {
	s.f(c)
	return s.Source.NewReader(c)
}

func TestSourceWithErrorIsShown(t *testing.T) {
	var rt atomic.Pointer[operator.Runtime]
	withJob(t, func(env *weir.Env) error {
		env.From("in", reporting{numbers(-1, generator.Rate(2)), func(c *operator.SourceContext) { rt.Store(c.Runtime) }}).Discard("out")
		return nil
	}, nil, func(c *cluster) {
		c.until("the job runs", func() bool { return c.view().LastCheckpoint != nil })
		rt.Load().Waiting("in", "feed:443", errors.New("status 503 \xff"))
		c.until("the source is named", func() bool { return c.limit().Cause == api.CauseWaiting })
		if l := c.limit(); !strings.HasPrefix(l.Text, "Source in has been waiting for feed:443") || !strings.Contains(l.Text, "status 503") {
			c.t.Errorf("%+v", l)
		}
		rt.Load().Waiting("in", "feed:443", nil)
		c.until("the wait has ended", func() bool { return c.limit().Cause == api.CauseNone })
	})
}

// TestWarningBeforeTheEnd: a warning becomes an event, also as the last thing that a job does.
func TestWarningBeforeTheEnd(t *testing.T) {
	for _, c := range []struct {
		call, state string
		err         error
	}{{"Commit", api.StateFinished, nil}, {"Commit", api.StateFailed, operator.Fatal(errors.New("gone"))}} {
		withJob(t, into(10, func(rt *operator.Runtime, call string) error {
			if call != c.call {
				return nil
			}
			for range 500 {
				rt.Warn("out", "a row is lost")
			}
			rt.Warn("last", "of another operator")
			return c.err
		}), nil, func(cl *cluster) {
			cl.ends(c.state)
			all := cl.events(api.EventWarning)
			if len(all) != 102 || all[0] != "out[0]: a row is lost" || !strings.Contains(all[100], "only in the job's log") ||
				all[101] != "last[0]: of another operator" {
				cl.t.Fatalf("%s: %d warnings: %q", c.call, len(all), slices.Compact(all))
			}
			if w := cl.view().Warnings; len(w) != 5 || w[0].Text != all[101] {
				cl.t.Errorf("%+v", w)
			}
		})
	}
}

// TestWarningWithoutLeader: warnings outlast a broken connection, and each is listed once.
func TestWarningWithoutLeader(t *testing.T) {
	var rt atomic.Pointer[operator.Runtime]
	withJob(t, into(-1, func(r *operator.Runtime, _ string) error { rt.Store(r); return nil }), nil, func(c *cluster) {
		c.until("the job runs", func() bool { return c.view().LastCheckpoint != nil })
		rt.Load().Warn("out", "before")
		c.until("it is an event", func() bool { return len(c.events(api.EventWarning)) == 1 })
		c.Disconnect(0)
		c.Disconnect(1)
		rt.Load().Warn("out", "meanwhile")
		c.until("both are events", func() bool { return len(c.events(api.EventWarning)) > 1 })
		if all := c.events(api.EventWarning); !slices.Equal(all, []string{"out[0]: before", "out[0]: meanwhile"}) {
			c.t.Errorf("%q", all)
		}
	})
}

// TestNewSecret: a job with an outdated password says that it keeps failing, reads the new one with
// its next attempt, and shows neither.
func TestNewSecret(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("WEIR_SECRETS_DIR", dir)
	set := func(value string) {
		if err := os.WriteFile(filepath.Join(dir, "token"), []byte(value), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const outdated, current = "hunter/1 \"a\"", "hunter/2 \"b\""
	set(outdated)
	withJob(t, func(env *weir.Env) error {
		token := env.Secret("token")
		return into(-1, func(rt *operator.Runtime, call string) error {
			switch {
			case call != "Open":
			case token != current:
				return fmt.Errorf("post %q, also as %s: 401", token, url.QueryEscape(token))
			default:
				rt.Warn("out", "not "+outdated+" but "+token)
				rt.Waiting("out", "chat/"+url.PathEscape(token), errors.New(token))
			}
			return nil
		})(env)
	}, nil, func(c *cluster) {
		c.until("it keeps failing", func() bool { return c.limit().Cause == api.CauseFailing })
		if l := c.limit(); !strings.Contains(l.Detail, `post "***", also as ***: 401`) {
			c.t.Errorf("%+v", l)
		}
		set(current)
		c.until("it runs", func() bool { return c.limit().Cause == api.CauseWaiting })
		shown, err := json.Marshal([]any{c.view(), c.events(api.EventFailure), c.events(api.EventWarning)})
		if err != nil || strings.Contains(string(shown), "hunter") || !strings.Contains(string(shown), "not *** but ***") {
			c.t.Errorf("%v: %s", err, shown)
		}
	})
}

// TestSecretInSplit: a record is named without the secret in the name of its split, and is skipped
// all the same.
func TestSecretInSplit(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("WEIR_SECRETS_DIR", dir)
	for name, content := range map[string]string{"token": "hunter-file", "hunter-file.csv": "N\n1\nhunter-file\n2\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	withJob(t, func(env *weir.Env) error {
		env.From("in", file.CSV[row](filepath.Join(dir, env.Secret("token")+".csv"))).Map("n", func(r row) uint64 { return r.N }).To("out", sums{})
		return nil
	}, nil, func(c *cluster) {
		id := c.named().ID
		shown, err := json.Marshal([]any{c.view(), c.events(api.EventFailure), c.events(api.EventPoison)})
		if err != nil || strings.Contains(string(shown), "hunter") || !strings.Contains(string(shown), "***.csv") {
			c.t.Errorf("%v: %s", err, shown)
		}
		_, err = c.skip(id)
		c.must(err)
		if api.Terminal(c.view().State) {
			c.startAgain()
		}
		c.ends(api.StateFinished)
		if sum := c.view().Result.Sums["checksum"]; sum != 3 {
			c.t.Errorf("the sum is %d", sum)
		}
	})
}
