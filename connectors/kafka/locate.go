package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/operator"
)

// unsure reports whether s needs locate. Without a leader epoch the library silently moves an offset
// into the log, whatever its reset policy. A restored split has none if it was moved in the snapshot,
// or if the job has read nothing from it.
func (s *split) unsure(c *operator.SourceContext) bool { return c.Restored && s.epoch < 0 }

// locate checks that the offsets of splits are in their logs, and finds those of splits that were
// moved to a time. Then it tells the reader, and begins to fetch them. It waits for brokers that
// can't be reached, as fetching does.
func (f *fetcher) locate(ctx context.Context, splits []split) {
	for {
		var topics []string
		for _, s := range splits {
			topics = append(topics, s.topic)
		}
		slices.Sort(topics)
		logs := logs{ctx, kadm.NewClient(f.client), slices.Compact(topics), map[int64]listing{}}
		var located []fetched
		var ready, left []split
		var early []string
		for _, s := range splits {
			tooEarly, err := f.resolve(logs, &s)
			if tooEarly {
				early = append(early, fmt.Sprintf("%v was moved to a time before its oldest record, which has offset %d", s.partition, s.next))
			}
			err = f.classify(ctx, s.topic, err)
			refusal, refused := errors.AsType[*kerr.Error](err)
			switch {
			case errors.Is(err, errDeleted):
				located = append(located, fetched{partition: s.partition, err: err})
				continue
			case operator.IsFatal(err) || refused && !refusal.Retriable:
				f.send(ctx, []fetched{{partition: s.partition, err: err}})
				return
			case err != nil:
				left = append(left, s)
				continue
			case !s.ended():
				ready = append(ready, s)
			}
			located = append(located, fetched{partition: s.partition, high: -1, located: &s})
		}
		if len(early) > 0 {
			f.c.Warn(f.c.UID, "records may have been deleted before the job has read them: "+firstOf(early))
		}
		if len(located) > 0 {
			f.send(ctx, located)
			f.consume(ready)
		}
		if splits = left; len(splits) == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(fetchWait):
		}
	}
}

// resolve is locate for one split. It changes s only if it succeeds. tooEarly means that s was
// moved to a time whose records may be deleted.
func (f *fetcher) resolve(logs logs, s *split) (tooEarly bool, _ error) {
	first, err1 := logs.offset(s.partition, logStart)
	end, err2 := logs.offset(s.partition, logEnd)
	if err := cmp.Or(err1, err2); err != nil {
		return false, err
	}
	if s.skipTo != position.Unresolved {
		if s.next < first || s.next > end {
			return false, f.outsideLog(s, first, end)
		}
		return false, nil
	}
	at, err := logs.offset(s.partition, s.from)
	if err != nil {
		return false, err
	}
	log := f.c.Log.With("topic", s.topic, "partition", s.number, "time", time.UnixMilli(s.from).UTC())
	s.next, s.skipTo = min(at, end), end // see finder.byTime and period
	if s.next == end {
		s.skipTo, s.from = 0, 0
		log.Warn("the partition was moved to a time that no record has yet; continuing at its end", "offset", end)
		return false, nil
	}
	log.Info("the partition was moved to a time", "offset", s.next)
	return s.next == first && first > 0, nil
}

func (f *fetcher) outsideLog(s *split, first, end int64) error {
	why := "it was moved beyond the end, or the partition has lost records"
	if s.next < first {
		why = "it was deleted before the job had read it, by retention or by hand"
	}
	return operator.Fatal(fmt.Errorf("it is not in the log, which begins at offset %d and ends at offset %d: %s; %v",
		first, end, why, s.moveInto(f.c.UID, s.next, first, end)))
}

// moveInto returns the hint that moves p from next to the nearest end of its log.
func (p partition) moveInto(uid string, next, first, end int64) advice.Hint {
	return advice.MoveIntoLog(uid, fmt.Sprintf("%s/%d", p.topic, p.number), min(max(next, first), end))
}

// outOfRange is kerr.OffsetOutOfRange with the ends of the log.
type outOfRange struct {
	error
	first, end int64
}

// Unwrap returns the cause.
func (e outOfRange) Unwrap() error { return e.error }

// withRange turns kerr.OffsetOutOfRange into outOfRange, if the broker tells the ends of the log.
func (f *fetcher) withRange(ctx context.Context, p partition, err error) error {
	if !errors.Is(err, kerr.OffsetOutOfRange) {
		return err
	}
	logs := logs{ctx, kadm.NewClient(f.client), []string{p.topic}, map[int64]listing{}}
	first, err1 := logs.offset(p, logStart)
	end, err2 := logs.offset(p, logEnd)
	if err1 != nil || err2 != nil {
		return err
	}
	return outOfRange{err, first, end}
}

// The timestamps with which Kafka's protocol asks for the ends of a log.
const (
	logStart = -2
	logEnd   = -1
)

// logs asks for offsets in the partitions of topics, with one request for each timestamp.
type logs struct {
	ctx    context.Context
	admin  *kadm.Client
	topics []string
	listed map[int64]listing
}

type listing struct {
	offsets kadm.ListedOffsets // may be incomplete if err is set
	err     error
}

// offset returns the first offset of p at or after a timestamp.
func (l logs) offset(p partition, timestamp int64) (int64, error) {
	all, ok := l.listed[timestamp]
	if !ok {
		switch timestamp {
		case logStart:
			all.offsets, all.err = l.admin.ListStartOffsets(l.ctx, l.topics...)
		case logEnd:
			all.offsets, all.err = l.admin.ListEndOffsets(l.ctx, l.topics...)
		default:
			all.offsets, all.err = l.admin.ListOffsetsAfterMilli(l.ctx, timestamp, l.topics...)
		}
		l.listed[timestamp] = all
	}
	offset, err := listed(all.offsets, p)
	if err != nil {
		err = cmp.Or(all.offsets[p.topic][p.number].Err, all.offsets[p.topic][-1].Err, all.err, err) // partition -1 has the error of a topic
	}
	return offset, err
}
