package task

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// timedFeed is a feed whose readers are polled every second, and never call notify.
type timedFeed struct{ *feed }

func (f timedFeed) NewReader(c *operator.SourceContext) (operator.Reader[int], error) {
	r, err := f.feed.NewReader(c)
	return timedReader{r}, err
}

type timedReader struct{ operator.Reader[int] }

func (r timedReader) Start(splits [][]byte, _ func()) error { return r.Reader.Start(splits, nil) }

func (r timedReader) Poll(b *stream.Batch[int]) (operator.Polled, error) {
	p, err := r.Reader.Poll(b)
	p.Wake = time.Second
	return p, err
}

// blockedSink is a sink whose Commit returns when release is closed.
type blockedSink struct{ release chan struct{} }

func (blockedSink) Receive(int) {}

func (s blockedSink) Commit(stream.CheckpointID) error {
	<-s.release
	return nil
}

// A subtask in a blocked sink counts as busy. After Waits has found it there, it still polls its source
// when that is due.
func TestPollAfterBlockedCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, f, s := newRig(t), &feed{}, blockedSink{make(chan struct{})}
		src := r.source("src", 0, timedFeed{f})
		r.from(r.add("sink", sinkKind, 0, func(l *Linker) error {
			In(l, operator.Receiver[int](s))
			l.Lifecycle(s)
			return nil
		}), src, forward, nil)
		r.deploy(0, nil)
		task := r.task("src", 0)
		r.inject(1, stream.CheckpointBarrier)
		r.completed(1, false)
		task.Waits(new(Stacks))
		before := task.Counters()
		time.Sleep(time.Minute)
		if c := task.Counters(); c.BusyMs-before.BusyMs != 60_000 || c.IdleMs != before.IdleMs {
			t.Errorf("a minute in Commit has changed the counters from %v to %v", before, c)
		}
		close(s.release)
		f.put(0, 1)
		time.Sleep(time.Minute)
		r.stop()
		if n := task.Counters().RecordsIn; n != 1 {
			t.Errorf("the source has read %d records, want 1", n)
		}
	})
}
