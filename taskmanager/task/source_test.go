package task

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// polling is a source whose reader calls a function to poll.
type polling struct {
	feed
	operator.Reader[int]
	poll func(b *stream.Batch[int]) operator.Polled
}

func (p *polling) NewReader(c *operator.SourceContext) (_ operator.Reader[int], err error) {
	p.Reader, err = p.feed.NewReader(c)
	return p, err
}

func (p *polling) Poll(b *stream.Batch[int]) (operator.Polled, error) { return p.poll(b), nil }

// TestSmallBatchesDoNotThrottleReaders has readers whose rate depends on the size of the batch. If that size only
// followed their rate, they would never get more than a record.
func TestSmallBatchesDoNotThrottleReaders(t *testing.T) {
	const page = 100
	pause := operator.Polled{Status: operator.PollWait, Wake: time.Second}
	for name, poll := range map[string]func(b *stream.Batch[int]) operator.Polled{
		"a pause after each batch": func(b *stream.Batch[int]) operator.Polled {
			b.Values = b.Values[:min(page, cap(b.Values))]
			return pause
		},
		"only whole pages": func(b *stream.Batch[int]) operator.Polled {
			if cap(b.Values) < page {
				return operator.Polled{Status: operator.PollMore}
			}
			b.Values = b.Values[:page]
			return pause
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.sink("sink", r.source("src", 1, &polling{poll: poll}), forward, 1, nil, &events{})
			r.deploy(0, nil)
			defer r.stop()
			<-time.After(20 * time.Second) // in virtual time
			if n := r.task("src", 0).Counters().RecordsIn; n < 12*page {
				t.Errorf("%s: the source has read %d records in 20 polls", name, n)
			}
		})
	}
}
