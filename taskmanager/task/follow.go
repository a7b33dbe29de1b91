package task

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

// followStage is how far a subtask of the new job is in a blue/green upgrade; see coordinator/follow.go.
//
//	following ──barrier of the last target──▶ switching ──such a checkpoint is complete──▶ independent
//
//	following  Each barrier has a target, a checkpoint of the old job. The barrier is held until the subtask has the
//	           target's positions and watermarks, which it never passes. Sinks get no records.
//	switching  All that the old job has published has passed, so sinks get records. Sources and event time stand
//	           still, because other subtasks may not be that far.
type followStage uint8

const (
	independent followStage = iota
	following
	switching
)

// follow is the state of a subtask in a blue/green upgrade.
type follow struct {
	stage    followStage
	target   *weirpb.Follow      // the newest; nil: none has come
	switchID stream.CheckpointID // the barrier with which switching began
	onSwitch []func()
}

// followingHead is the head of a source or of its enumerator.
type followingHead interface {
	// reached reports whether all records before the target have been emitted.
	reached() bool
	// end ends the input.
	end()
	// goOn continues from the last target, without a limit.
	goOn() error
}

// Following reports whether the job follows another one. A sink must then drop its records until publish is called.
func (l *Linker) Following(publish func()) bool {
	f := &l.t.follow
	if f.stage == following {
		f.onSwitch = append(f.onSwitch, publish)
	}
	return f.stage == following
}

// setTarget handles the command Follow.
func (t *Task) setTarget(target *weirpb.Follow) error {
	if t.follow.stage != following {
		return nil // the last target again, after its checkpoint has failed
	}
	for _, in := range t.chain {
		for _, all := range [][]*metapb.OperatorSnapshot{target.From, target.To} {
			if old := subtasksOf(all, in.plan.Uid); old != nil && len(old) != t.vertex.Parallelism {
				t.rt.Operator = in.number
				return operator.Fatal(fmt.Errorf("it has parallelism %d, and %d in the old job: a blue/green upgrade needs the same", t.vertex.Parallelism, len(old)))
			}
		}
	}
	t.follow.target = target
	return nil
}

func subtasksOf(all []*metapb.OperatorSnapshot, uid string) []*metapb.SubtaskSnapshot {
	for _, op := range all {
		if op.Uid == uid {
			return op.Subtasks
		}
	}
	return nil
}

// targetOf returns the operator's part of the target; nil if the old job does not have the operator.
func (t *Task) targetOf(in *instance) *metapb.SubtaskSnapshot {
	if all := subtasksOf(t.follow.target.GetTo(), in.plan.Uid); all != nil {
		return all[t.o.Subtask.Index]
	}
	return nil
}

// splitsOf returns the state of a reader or enumerator, which have no other than their splits.
func splitsOf(s *metapb.SubtaskSnapshot) [][]byte {
	if all := s.GetOperatorStates(); len(all) > 0 {
		return all[0].Entries
	}
	return nil
}

// approach does the next step towards the target of the held barrier id, and reports whether the subtask is there.
func (t *Task) approach(id stream.CheckpointID) (there bool, err error) {
	f := &t.follow
	if f.target.GetCheckpointId() != uint64(id) { // the barrier was faster than the command
		return false, nil
	}
	if h, ok := t.head.(followingHead); ok && t.phase == running {
		if !h.reached() {
			return false, nil
		}
		if t.targetOf(t.chain[0]).GetEnded() {
			h.end()
			t.wakeUp()
		}
	}
	if t.phase == expiring || t.phase == ending {
		return false, nil
	}
	if t.phase == running {
		if there, err := t.approachTime(); !there || err != nil {
			return false, err
		}
	}
	if t.timers != nil {
		if _, some := t.timers.Next(); some {
			t.rt.Operator = 0
			return false, operator.Fatal(errors.New("it has timers of processing time, which two jobs can't fire at the same place of the input: upgrade without --blue-green"))
		}
	}
	if f.target.Last {
		return true, t.beginSwitch(id)
	}
	return true, nil
}

// approachTime advances event time to that of the target, after all records before it. So no record is late that was
// not in the old job, and the same windows have fired.
func (t *Task) approachTime() (there bool, err error) {
	if head := t.chain[0]; t.time.inputs != nil && head.keeper == nil && t.timersLoaded() {
		at := t.time.merged
		if old := t.targetOf(head); old != nil {
			at = old.Watermark
		}
		if at > t.rt.Watermark && at < watermark.Max { // only the end of the inputs ends event time
			t.rt.Watermark = at
			t.wakeUp()
		}
	}
	if done, err := t.finishTimers(); !done || err != nil {
		return false, err
	}
	for _, in := range t.time.keepers {
		in.allowed = watermark.Max
		if old := t.targetOf(in); old != nil {
			in.allowed = old.Watermark
		}
	}
	return true, t.askKeepers(false)
}

// limitTick replaces the result of a keeper before the switch.
func (in *instance) limitTick(k *operator.Tick) {
	if k.Idle = false; in.allowed < watermark.Max {
		k.Watermark = in.allowed
	}
}

// beginSwitch is called at the barrier of the last target.
func (t *Task) beginSwitch(id stream.CheckpointID) error {
	for _, in := range t.chain {
		old := t.targetOf(in)
		if old == nil {
			continue
		}
		t.rt.Operator = in.number
		switch at := t.watermarkOf(in); {
		case in.ended != old.Ended:
			return operator.Fatal(errors.New("its input has ended in only one of the two jobs, so they can't be switched"))
		case !in.ended && (in.keeper != nil || in.number == 0 && t.time.inputs != nil) && at != old.Watermark:
			return operator.Fatal(fmt.Errorf("its watermark is %d, and %d in the old job, so they can't be switched", at, old.Watermark))
		case in.plan.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK && in.setup != nil:
			in.setup.SetResults(old.Results)
		}
	}
	for _, publish := range t.follow.onSwitch {
		publish()
	}
	t.follow.stage, t.follow.switchID = switching, id
	return nil
}

// finishSwitch is called when all subtasks of the job are known to be switching.
func (t *Task) finishSwitch() error {
	if h, ok := t.head.(followingHead); ok {
		t.rt.Operator = 0
		if err := h.goOn(); err != nil {
			return fmt.Errorf("go on where the old job has stopped: %w", err)
		}
	}
	// As after a restore: the subtask may have seen later records than the one of the old job, and its next records
	// would then be late.
	for _, in := range t.time.keepers {
		in.keeper.Resume(in.reached)
	}
	t.follow = follow{}
	return nil
}

// followed is the part of a readerHead for a blue/green upgrade.
type followed struct {
	r      operator.Follower // nil if the reader is none
	target *weirpb.Follow    // the last one that r has got
}

// mayPoll passes a new target to the reader when it has reached the one before, and reports whether it has records to
// read.
func (f *followed) mayPoll(t *Task, state *readerState) (bool, error) {
	t.rt.Operator = 0
	next := t.follow.target
	switch {
	case f.r == nil:
		return false, operator.Fatal(errors.New("the source implements operator.Switchable, but its reader is no operator.Follower"))
	case f.target != nil && !f.r.Reached():
		return true, nil
	case f.target == next:
		return false, nil
	}
	from := next.From
	if f.target != nil { // its checkpoint may have failed
		from = f.target.To
	}
	if err := f.r.Follow(t.sourceState(from), t.sourceState(next.To)); err != nil {
		return false, fmt.Errorf("follow the old job: %w", err)
	}
	f.target, *state = next, readerPolling
	return !f.r.Reached(), nil
}

// sourceState returns the state of the subtask's source in a checkpoint.
func (t *Task) sourceState(all []*metapb.OperatorSnapshot) (s operator.SourceState) {
	source := t.chain[0].plan
	for _, reader := range subtasksOf(all, source.Uid) {
		s.Readers = append(s.Readers, splitsOf(reader))
	}
	for _, in := range source.Inputs {
		for _, e := range subtasksOf(all, t.o.Graph.Plan.Operators[in.From].Uid) {
			s.Enumerator = splitsOf(e)
		}
	}
	return s
}

func (h *readerHead[T]) reached() bool {
	return h.at == len(h.b.Values) && h.followed.target == h.t.follow.target && h.followed.r.Reached()
}

func (h *readerHead[T]) end() {
	h.state = readerAtEnd
	h.t.phase.to(ending)
}

func (h *readerHead[T]) goOn() error {
	h.state, h.followed.target = readerPolling, nil
	return h.followed.r.Switch()
}

func (h *enumeratorHead) reached() bool { return true }

func (h *enumeratorHead) goOn() error { return h.start() }
