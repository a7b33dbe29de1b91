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

// A subtask that Waits has found in a blocked sink still polls its source when that is due.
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
		task.Waits()
		close(s.release)
		f.put(0, 1)
		time.Sleep(time.Minute)
		r.stop()
		if n := task.Counters().RecordsIn; n != 1 {
			t.Errorf("the source has read %d records, want 1", n)
		}
	})
}
