package task

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/barriercore"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// waitingBarrier is a barrier that this subtask has sent, and that waits for credit in an output.
type waitingBarrier struct {
	id  stream.CheckpointID // 0: none
	due time.Duration       // when it may overtake, as in clock
}

// clock returns the time for the core of barriers.
func (t *Task) clock() time.Duration { return t.o.Now().Sub(t.begun) }

// checkOvertaking passes announced barriers to the core, and lets barriers overtake that have waited for their
// alignment timeout.
func (t *Task) checkOvertaking() error {
	// In phase ending no barrier is handled, and no record is in flight because every input has ended.
	if t.gate != nil && t.phase != ending {
		for _, n := range t.gate.News() {
			e := barriercore.Event{Kind: barriercore.BarrierSeen, Channel: n.Channel, Barrier: n.Barrier}
			if t.gate.Capturing(n.Channel) && t.capture(n.Channel) {
				e = barriercore.Event{Kind: barriercore.Captured, Channel: n.Channel}
			}
			if err := t.receiveBarrier(e); err != nil {
				return err
			}
		}
		if due, ok := t.barriers.Aligner().Due(); ok && t.clock() >= due {
			if err := t.stepBarriers(barriercore.Event{Kind: barriercore.TimeUp}); err != nil {
				return err
			}
		}
	}
	if t.waiting.id != 0 && t.clock() >= t.waiting.due {
		for _, o := range t.outputs {
			o.Expedite(t.waiting.id)
		}
		t.waiting = waitingBarrier{}
	}
	t.setAlarm()
	if id := t.barriers.Aligner().Capturing(); id != 0 && t.gate.CaptureBytes() > t.gate.CaptureLimit() {
		t.decline(id, fmt.Errorf("%d bytes are in flight and a barrier is still missing", t.gate.CaptureBytes()))
		return t.stepBarriers(barriercore.Event{Kind: barriercore.Aborted, First: id, ID: id})
	}
	return nil
}

// maxOverdraft is the number of records that a subtask may emit into full outputs to reach an
// overdue barrier, unless their limit is lower. It can be exceeded by the results of one batch.
const maxOverdraft = stream.MaxBatch

// overdraft is the state of a subtask that continues although its outputs are full.
type overdraft struct {
	active bool   // in this turn
	limit  uint64 // of the number of emitted records; 0: unused since the outputs last had room
}

// mayOverdraw reports whether the subtask may read strict channels although its outputs are full.
// Under back pressure room comes rarely, and most broadcast records need none.
func (t *Task) mayOverdraw() bool {
	if !t.overdue() || t.phase != running || t.isSource() {
		return false
	}
	var emitted uint64
	for _, o := range t.outputs {
		emitted += o.Stats().Records
	}
	if t.overdraft.limit == 0 {
		records := 0
		for _, o := range t.outputs {
			records = min(maxOverdraft, records+exchange.Limit(o))
		}
		t.overdraft.limit = emitted + uint64(records)
	}
	return emitted < t.overdraft.limit
}

// setAlarm sets the timer that raises Attention when the next barrier may overtake.
func (t *Task) setAlarm() {
	due, ok := t.barriers.Aligner().Due()
	ok = ok && t.phase != ending // the alarm would ring again and again; endStep raises Attention
	if t.waiting.id != 0 && (!ok || t.waiting.due < due) {
		due, ok = t.waiting.due, true
	}
	if ok && t.alarm != nil {
		t.alarm.Reset(max(due-t.clock(), 0))
	}
}

// watchBarrier sets t.waiting if the barrier that was just sent waits in an output and may overtake later.
func (t *Task) watchBarrier(b stream.Barrier) {
	t.waiting = waitingBarrier{}
	if b.Unaligned || b.AlignmentTimeout <= 0 {
		return
	}
	for _, o := range t.outputs {
		if o.BarrierWaits() {
			t.waiting = waitingBarrier{id: b.ID, due: t.clock() + b.AlignmentTimeout - b.Age}
			return
		}
	}
}

// beginCapture captures the rest of the batch that is being processed. The channels follow with the core's Capture
// effects.
func (t *Task) beginCapture(id stream.CheckpointID) {
	var it exchange.Item
	at := 0
	if h, ok := t.head.(*gateHead); ok {
		it, at = h.item.Item, h.item.at
	}
	t.gate.BeginCapture(id, it, at)
}

// capture captures the records in channel ch. It returns true if the channel's barrier has arrived.
func (t *Task) capture(ch int) (ended bool) {
	begin := t.o.Now()
	ended = t.gate.Capture(ch)
	m := t.snapshots[t.barriers.Aligner().Capturing()].ack.Timings
	m.SyncNs += int64(t.o.Now().Sub(begin))
	m.LongestStallNs = max(m.LongestStallNs, m.SyncNs)
	return ended
}

// storeCapture ends the capture for s, and starts a goroutine that stores the records. It returns an event if there are
// none.
func (t *Task) storeCapture(s *snapshot) barriercore.Event {
	s.ack.Timings.ProcessedBytes = t.processed()
	all := t.gate.EndCapture()
	if len(all) == 0 {
		return s.written(nil)
	}
	f := t.newChannelFile(s, all)
	t.async.Go(func() {
		err := f.write(t.rt.Context)
		t.Post(Command{Kind: stored, snapshot: s, file: f, Err: err})
	})
	return barriercore.Event{}
}

// channelFile stores the records in flight of one subtask and checkpoint.
type channelFile struct {
	all    []exchange.Captured
	states []*metapb.ChannelState // parallel to all; after write: those with records
	store  objstore.Store         // nil: the records are sent in the ack
	object string
	bytes  uint64
}

// newChannelFile decides whether the records are stored in an object or sent in the ack. write writes them.
func (t *Task) newChannelFile(s *snapshot, all []exchange.Captured) *channelFile {
	f := &channelFile{all: all}
	size := 0
	for _, c := range all {
		edge := t.o.Graph.Edges[t.vertex.Inputs[c.Input]]
		f.states = append(f.states, &metapb.ChannelState{
			FromUid: t.o.Graph.Plan.Operators[edge.FromOperator].Uid, Input: uint32(edge.Input), Distribution: edge.Distribution,
			RecordSchema: t.chain[0].plan.Inputs[edge.Input].RecordSchema,
		})
		size += c.Size
	}
	if size > t.o.InlineLimit && t.o.Store != nil {
		f.store = t.o.Store
		f.object = fmt.Sprintf("%v/inflight-%v-v%d-%d", s.id, t.o.Attempt, int(t.o.Subtask.Vertex), t.o.Subtask.Index)
		for _, state := range f.states {
			state.Attempt = t.o.Attempt.String()
		}
	}
	return f
}

// write writes and releases the captured records. They may be megabytes, so it does not run in the loop.
func (f *channelFile) write(ctx context.Context) error {
	defer func() {
		for i := range f.all {
			f.all[i].Release()
		}
	}()
	w, err := exchange.NewPieceWriter(ctx, f.store, f.object)
	if err != nil {
		return err
	}
	defer w.Abort()
	var states []*metapb.ChannelState
	for i, c := range f.all {
		any, err := w.Part(f.states[i], func() error { return c.Write(ctx, w) })
		if err != nil {
			return err
		}
		if any {
			states = append(states, f.states[i])
		}
	}
	f.states, f.bytes = states, w.Bytes()
	return w.Commit(ctx)
}

// channelsStored handles the end of channelFile.write: with an error it declines the checkpoint.
func (t *Task) channelsStored(c Command) error {
	s := c.snapshot
	if c.Err != nil {
		// Restored records were wrong, so the present state is wrong too. After an abort the error proves nothing,
		// because the restored objects that write reads may have been deleted by now.
		if isDamaged(c.Err) && !t.barriers.Failed(s.id) {
			return &restoreError{fmt.Errorf("restore records in flight: %w", c.Err)}
		}
		return t.stepBarriers(s.written(fmt.Errorf("store records in flight: %w", c.Err)))
	}
	s.ack.Operators[0].Subtasks[0].ChannelStates = c.file.states
	s.ack.ChannelBytes = c.file.bytes
	s.ack.NewBytes += s.ack.ChannelBytes
	return t.stepBarriers(s.written(nil))
}

// restoreChannels gives the gate the records that were in flight when the restored checkpoint was taken.
func (t *Task) restoreChannels() error {
	in := t.chain[0]
	var channels []exchange.StoredChannel
	for _, c := range in.restored.Channels {
		at := -1
		for i, e := range t.vertex.Inputs {
			if t.o.Graph.Edges[e].Input == int(c.Input) {
				at = i
			}
		}
		if t.gate == nil || at < 0 {
			return operator.Fatal(fmt.Errorf("operator %q has no input %d for the records in flight from %q", in.plan.Uid, c.Input, c.State.FromUid))
		}
		own := stream.RangeOf(t.o.Subtask.Index, t.vertex.Parallelism)
		theirs := stream.KeyGroupRange{First: stream.KeyGroup(c.FirstGroup), Last: stream.KeyGroup(c.LastGroup)}
		groups, _ := own.Intersect(theirs)
		source, err := t.sourceOf(c)
		if err != nil {
			return fmt.Errorf("restore records in flight from %q: %w", c.State.FromUid, err)
		}
		channels = append(channels, exchange.StoredChannel{
			Input: at, Groups: groups, All: groups == theirs, Source: source, SkipFilter: t.skipFilterOf(c, in, int(c.Input)),
			Rekey: own == stream.AllKeyGroups,
		})
	}
	if len(channels) == 0 {
		return nil
	}
	return t.gate.Restore(t.rt.Context, channels)
}

// sourceOf returns the source of a restored channel's records.
func (t *Task) sourceOf(c *weirpb.RestoredChannel) (exchange.PieceSource, error) {
	s := exchange.PieceSource{State: c.State}
	if c.State.File == "" {
		return s, nil
	}
	s.Store, s.Name = t.o.Store, c.State.File
	if c.BasePath == "" && s.Store != nil {
		return s, nil
	}
	from, err := objstore.OpenShared(c.BasePath)
	if err != nil {
		return s, err
	}
	if s.Store == nil || from.URL() != s.Store.URL() { // the snapshot is not in this job's folder
		s.Store, s.Name = from, strings.TrimSuffix(c.BasePath, "/")+"/"+c.State.File
	}
	return s, nil
}

// restoreError is an error of the restored checkpoint that was found after the attempt has started to run.
type restoreError struct{ err error }

func (e *restoreError) Error() string { return e.err.Error() }
func (e *restoreError) Unwrap() error { return e.err }

// isDamaged reports whether err means that a snapshot is corrupt or incomplete.
func isDamaged(err error) bool {
	return errors.Is(err, statebackend.ErrCorrupt) || errors.Is(err, objstore.ErrNotFound)
}
