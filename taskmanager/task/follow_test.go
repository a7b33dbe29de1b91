package task

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// upTo is a source of the numbers from 1 to 100 that can follow. Its split is the last number read.
type upTo struct {
	feedReader
	read, limit int
}

func (u *upTo) NewReader(*operator.SourceContext) (operator.Reader[int], error)  { return u, nil }
func (*upTo) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) { return nil, nil }
func (*upTo) Start([][]byte, func()) error                                       { return nil }
func (*upTo) Close() error                                                       { return nil }
func (u *upTo) Reached() bool                                                    { return u.read == u.limit }
func (u *upTo) Switch() error                                                    { u.limit = 100; return nil }

func (u *upTo) Follow(_, to operator.SourceState) (err error) {
	u.limit, err = strconv.Atoi(string(to.Readers[0][0]))
	return err
}

func (u *upTo) Poll(b *stream.Batch[int]) (operator.Polled, error) {
	for ; u.read < u.limit; u.read++ {
		b.Values = append(b.Values, u.read+1)
	}
	return operator.Polled{Status: operator.PollWait}, nil
}

// A following job has the position and the watermarks of its target at each barrier, and goes no further until the
// checkpoint of the switch is complete.
func TestFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src, fired := &upTo{}, 0
		r, a, _ := alarmRigOn(t, 1, func(r *rig) int { return r.source("src", 1, src) })
		a.fire = func(int) { fired++ }
		r.following = true
		r.deploy(0, nil)
		aim := func(id uint64, read int, times, alarm int64, last bool) {
			target := &weirpb.Follow{CheckpointId: id, Last: last, To: []*metapb.OperatorSnapshot{
				{Uid: "src", Subtasks: []*metapb.SubtaskSnapshot{{OperatorStates: []*metapb.OperatorState{{Entries: [][]byte{[]byte(strconv.Itoa(read))}}}}}},
				{Uid: "times", Subtasks: []*metapb.SubtaskSnapshot{{Watermark: times}}},
				{Uid: "alarm", Subtasks: []*metapb.SubtaskSnapshot{{Watermark: alarm}}},
			}}
			r.each(func(t *Task) { t.Post(Command{Kind: Follow, Target: target}) })
		}
		check := func(when string, id stream.CheckpointID, want ...int) {
			t.Helper()
			time.Sleep(time.Minute)
			synctest.Wait()
			equal(t, "records, timers and acks "+when, []int{src.read, fired, len(r.reports.acked(id))}, want...)
		}
		r.inject(1, stream.CheckpointBarrier)
		check("without a target", 1, 0, 0, 0)
		aim(1, 20, 15, 12, false)
		r.completed(1, false)
		check("at a target", 1, 20, 12, 2)
		aim(2, 40, 30, 35, true) // beyond its input, as when that was idle
		r.inject(2, stream.CheckpointBarrier)
		r.each(func(t *Task) { t.Post(Command{Kind: Abort, ID: 2}) })
		r.completed(1, false) // as a new leader repeats it
		check("after the switch has failed", 2, 40, 35, 2)
		aim(3, 40, 30, 35, true)
		r.inject(3, stream.CheckpointBarrier)
		check("at the next try", 3, 40, 35, 2)
		r.completed(3, false)
		check("after the switch", 3, 100, 100, 2)
		r.stop()
	})
}
