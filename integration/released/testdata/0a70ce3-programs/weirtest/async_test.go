package weirtest_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	. "github.com/weirstream/weir/weirtest"
)

// TestAsyncEventTimeOverKills: the results of event-time windows behind an asynchronous
// operator are those of a run without failures, and no record is late. At each kill there
// are open requests, with watermarks waiting behind them.
func TestAsyncEventTimeOverKills(t *testing.T) {
	const records = 6000
	var all []reading
	var want []string
	for i := range int64(records) {
		all = append(all, reading{i % 5, i})
	}
	for k := range 5 {
		for s := range records / 1000 {
			want = append(want, fmt.Sprintf("%d %d 200", k, s))
		}
	}
	slices.Sort(want)
	for name, opts := range map[string][]weir.Option{"unordered": nil, "ordered": {weir.Ordered}} {
		t.Run(name, func(t *testing.T) {
			gate := make(chan struct{})
			ask := func(ctx context.Context, r reading) (reading, error) {
				if r.At%997 == 500 { // the response takes longer than the first kill
					select {
					case <-gate:
					case <-ctx.Done():
						return r, ctx.Err()
					}
				}
				return r, nil
			}
			var got []string
			in := NewFeed(t, all[:2000]...)
			j := Run(t, func(env *weir.Env) error {
				env.From("in", unstarted[reading]()).
					EventTime(func(r reading) time.Time { return time.UnixMilli(r.At) }, 0, weir.Idleness(0)).
					AsyncMap("ask", ask, opts...).
					KeyBy(func(r reading) int64 { return r.Key }).
					Process("seconds", func(s *weir.Setup) *perSecond { return &perSecond{s.Map[int64, int]("n")} }).Print()
				return nil
			}, TaskManagers(2), ReplaceSource("in", in), Capture("seconds-print", &got))
			j.AwaitCheckpoint(2)
			j.KillTaskManager(0)
			j.AddTaskManager()
			j.AwaitCheckpoint(1)
			close(gate)
			in.Send(all[2000:4000]...)
			j.AwaitCaptured("seconds-print", 5)
			j.KillTaskManager(0)
			j.AddTaskManager()
			in.Send(all[4000:]...)
			in.End()
			if r := j.Wait(); r.Restarts < 2 {
				t.Errorf("%+v", r)
			}
			slices.Sort(got)
			if d := cmp.Diff(want, got); d != "" {
				t.Errorf("(-want +got):\n%s", d)
			}
		})
	}
}

// unstarted returns a source that is replaced by a Feed.
func unstarted[T any]() weir.Source[T] {
	return generator.Range(0, func(uint64) (v T) { return v })
}

type reading struct{ Key, At int64 }

// perSecond counts the records of each second of a key. The count must be complete when the
// watermark has passed the second.
type perSecond struct{ n *weir.Map[int64, int] }

func (p *perSecond) Process(c *weir.Ctx[int64], r reading, _ *weir.Collector[string]) error {
	if c.WatermarkMillis() >= r.At {
		return fmt.Errorf("record of %d is late at %d", r.At, c.WatermarkMillis())
	}
	second := r.At / 1000
	n, _ := p.n.Get(second)
	p.n.Set(second, n+1)
	c.TimerAtMillis(second*1000 + 999)
	return nil
}

func (p *perSecond) OnTimer(c *weir.Ctx[int64], out *weir.Collector[string]) error {
	second := c.Millis() / 1000
	n, _ := p.n.Get(second)
	out.Emit(fmt.Sprintf("%d %d %d", c.Key(), second, n))
	p.n.Delete(second)
	return nil
}
