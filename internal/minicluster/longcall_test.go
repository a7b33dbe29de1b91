package minicluster_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/operator"
)

// hold blocks at one record until it is closed.
type hold chan struct{}

func (h hold) pass(v uint64) uint64 {
	if v == 3 {
		<-h
	}
	return v
}

// TestLongCallIsNamed: a call is named with its operator, host and stack, and the job is not restarted for it.
func TestLongCallIsNamed(t *testing.T) {
	in := func(env *weir.Env) *weir.Stream[uint64] { return env.From("in", numbers(20, generator.Rate(20))) }
	sink := func(blocks string) func(*weir.Env, hold) {
		return func(env *weir.Env, h hold) {
			in(env).To("slow", hooks(func(_ *operator.Runtime, call string) error {
				if call == blocks {
					h.pass(3)
				}
				return nil
			}))
		}
	}
	for call, build := range map[string]func(*weir.Env, hold){
		"Process": func(env *weir.Env, h hold) {
			in(env).KeyBy(weir.Self).Reduce("last", func(_, b uint64) uint64 { return b }).Map("slow", h.pass).Discard("out")
		},
		"Poll": func(env *weir.Env, h hold) { env.From("slow", generator.Range(20, h.pass)).Discard("out") },
		"Request": func(env *weir.Env, h hold) {
			in(env).AsyncMap("slow", func(_ context.Context, v uint64) (uint64, error) { return h.pass(v), nil }).Discard("out")
		},
		"Open": sink("Open"), "Commit": sink("Commit"),
	} {
		t.Run(call, func(t *testing.T) {
			var h hold
			withJob(t, func(env *weir.Env) error {
				if h == nil { // the channel must be made in virtual time
					h = make(hold)
				}
				build(env, h)
				return nil
			}, map[string]string{"execution.checkpointing.interval": "10 s"}, func(c *cluster) {
				<-time.After(45 * time.Second)
				waits, l := c.view().Waits, c.limit()
				close(h)
				if len(waits) != 1 {
					c.t.Fatalf("%+v, %+v", waits, l)
				}
				w := waits[0]
				first, _, _ := strings.Cut(w.Stack, "\n")
				if w.UID != "slow" || w.Call != call || !strings.HasSuffix(first, "hold.pass") || strings.Contains(w.Stack, "0x") ||
					w.Host == "" || !strings.Contains(l.Text, "on host "+w.Host) {
					c.t.Errorf("%+v, %+v", w, l)
				}
				c.ends(api.StateFinished)
				if n := c.view().Restarts; n > 0 {
					c.t.Errorf("%d restarts", n)
				}
			})
		})
	}
}

// TestShortCallsAreNotNamed: one subtask needs a minute for a batch, and others wait for it.
func TestShortCallsAreNotNamed(t *testing.T) {
	withJob(t, func(env *weir.Env) error {
		env.From("in", numbers(6)).Map("slow", func(v uint64) uint64 {
			<-time.After(20 * time.Second)
			return v
		}).KeyBy(weir.Self).Reduce("last", func(_, b uint64) uint64 { return b }).Discard("out")
		return nil
	}, nil, func(c *cluster) {
		for j := c.view(); j.EndedAt == nil; j = c.view() {
			if len(j.Waits) > 0 {
				c.t.Errorf("%+v", j.Waits)
			}
			<-time.After(time.Second)
		}
	})
}
