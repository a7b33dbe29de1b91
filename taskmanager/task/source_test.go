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

// declaring is a polling whose reader asks for small batches.
type declaring struct{ polling }

func (d *declaring) SmallBatches() bool { return true }

func (d *declaring) NewReader(c *operator.SourceContext) (operator.Reader[int], error) {
	_, err := d.polling.NewReader(c)
	return d, err
}

// TestBatchesShrinkOnlyForReadersThatFillThem: a reader may count on room for its own page.
func TestBatchesShrinkOnlyForReadersThatFillThem(t *testing.T) {
	for page, shrinks := range map[int]bool{7: false, 1000: true} {
		synctest.Test(t, func(t *testing.T) {
			polls, last := 0, 0
			source := &polling{poll: func(b *stream.Batch[int]) operator.Polled {
				if polls++; polls > 2 {
					return operator.Polled{Status: operator.PollWait}
				}
				last = cap(b.Values)
				b.Values = b.Values[:min(page, last)]
				return operator.Polled{Status: operator.PollMore}
			}}
			r := newRig(t)
			r.sink("sink", r.source("src", 1, source), forward, 1, nil, &events{})
			r.deploy(0, nil)
			if r.stop(); last < stream.MaxBatch != shrinks {
				t.Errorf("with pages of %d records, the second batch had room for %d", page, last)
			}
		})
	}
}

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
			r.sink("sink", r.source("src", 1, &declaring{polling{poll: poll}}), forward, 1, nil, &events{})
			r.deploy(0, nil)
			defer r.stop()
			<-time.After(20 * time.Second) // in virtual time
			if n := r.task("src", 0).Counters().RecordsIn; n < 12*page {
				t.Errorf("%s: the source has read %d records in 20 polls", name, n)
			}
		})
	}
}
