package weirtest

import (
	"maps"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/window"
)

// Start is the initial time of the processing-time clock of a Harness.
var Start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// Harness runs one operator, a sink writer, or the operators of a Pipeline. T is the type of its
// input records, B of its output records. It starts with one subtask; RestoreAt changes that.
type Harness[T, B any] struct {
	t    testing.TB
	make func(s *subtask[T, B], setup *operator.Setup) error
	info operator.KeyInfo
	// route returns the subtasks for a record: the one that has the key with that hash, or
	// all. If route is nil, subtasks get records in turn.
	route   func(v T) (hash uint64, all bool, err error)
	options harnessOptions
	// pipeline runs the operators of Pipeline, in place of subtasks. It is nil for one operator.
	pipeline *pipeline[T, B]

	declared []*metapb.State
	ids      map[string]statebackend.StateID

	subtasks    []*subtask[T, B] // the running ones
	incarnation uint64           // number of their start, from 1
	turn        int              // number of records so far, without a key
	now         time.Time
	reached     int64 // the watermark
	output      []window.Element[B]
	sides       map[string][]any
	cuts        stream.CheckpointID
	disk        *disk
	steps       int                           // number of restores by RestoreEveryStep
	refuses     bool                          // OneSlot: the output had no room in the last step
	owner       *operator.Runtime             // its Own goroutine is the one that may emit
	stray       atomic.Pointer[subtask[T, B]] // a subtask that has emitted from another goroutine
}

// begin plans the operator and starts its first subtask.
func (h *Harness[T, B]) begin() *Harness[T, B] {
	h.t.Helper()
	h.now = Start
	setup := operator.PlanSetup(uid, h.info)
	if err := h.make(&subtask[T, B]{h: h, rt: setup.Runtime()}, setup); err != nil {
		h.t.Fatalf("plan the operator: %v", err)
	}
	if err := setup.Err(); err != nil {
		h.t.Fatalf("plan the operator: %v", err)
	}
	h.declared, h.sides = setup.Declared(), map[string][]any{}
	h.start(1, &Snapshot{})
	h.t.Cleanup(func() {
		h.close()
		if s := h.stray.Load(); s != nil {
			_, err := s.rt.Err()
			h.t.Error(err)
		}
	})
	return h
}

// start starts n subtasks from a snapshot.
func (h *Harness[T, B]) start(n int, from *Snapshot) {
	h.t.Helper()
	h.ids = maps.Clone(from.ids)
	if h.ids == nil {
		h.ids = map[string]statebackend.StateID{}
	}
	for _, d := range h.declared {
		if _, ok := h.ids[d.Name]; !ok {
			h.ids[d.Name] = statebackend.StateID(len(h.ids) + 1)
		}
	}
	if h.incarnation++; from.disk != nil {
		h.disk = from.disk
	} else if h.disk == nil {
		h.disk = &disk{files: map[string][]byte{}}
	}
	h.turn = 0
	parts, err := h.divide(n, from)
	if err != nil {
		h.t.Fatalf("restore at parallelism %d: %v", n, err)
	}
	h.reached = math.MaxInt64
	for i := range n {
		if from.id == 0 {
			parts[i].Watermark = restore.NoWatermark
		}
		h.reached = min(h.reached, parts[i].Watermark)
		h.subtasks = append(h.subtasks, h.newSubtask(i, n, from, parts[i]))
	}
	for _, s := range h.subtasks {
		s.open()
	}
	if from.id > 0 {
		h.commit(from.id)
	}
}

// divide divides a snapshot over n subtasks, as the JobManager does.
func (h *Harness[T, B]) divide(n int, from *Snapshot) ([]restore.Operator, error) {
	const source = "source"
	op := &metapb.Operator{
		Uid: uid, Kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, States: h.declared,
		Inputs: []*metapb.Input{{Distribution: metapb.Distribution_DISTRIBUTION_HASH}},
	}
	graph, err := job.NewGraph(&metapb.Plan{Operators: []*metapb.Operator{{Uid: source, Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE}, op}}, n)
	if err != nil {
		return nil, err
	}
	var m *metapb.CheckpointMetadata
	if from.id > 0 {
		m = &metapb.CheckpointMetadata{CheckpointId: uint64(from.id), Operators: []*metapb.OperatorSnapshot{{
			Uid: uid, Parallelism: uint32(len(from.subtasks)), Subtasks: from.subtasks,
		}}}
	}
	plan, err := restore.Plan(m, graph, restore.Options{})
	if err != nil {
		return nil, err
	}
	parts := make([]restore.Operator, n)
	for _, s := range plan {
		for _, part := range s.Operators {
			if part.UID == uid {
				parts[s.ID.Index] = part
			}
		}
	}
	return parts, nil
}

// Push passes a record with event time at to the operator: to the subtask for its key or,
// without a key, to each subtask in turn. An error of the operator fails the test.
func (h *Harness[T, B]) Push(at time.Time, v T) {
	h.t.Helper()
	if s, err := h.deliver(at, v); h.pipeline != nil {
		h.pipeline.check(err)
	} else if err != nil {
		s.check("Process", err)
	}
	h.stepped()
}

// TryPush is Push for a record that the operator may refuse. It returns the error.
func (h *Harness[T, B]) TryPush(at time.Time, v T) error {
	h.t.Helper()
	if _, err := h.deliver(at, v); err != nil {
		return err
	}
	h.stepped()
	return nil
}

// deliver passes v to the subtasks that must get it. s is the last one that got it.
func (h *Harness[T, B]) deliver(at time.Time, v T) (s *subtask[T, B], err error) {
	h.t.Helper()
	if h.pipeline != nil {
		return nil, h.pipeline.push(at, v)
	}
	to, hash := h.subtasks, uint64(0)
	if h.route == nil {
		h.turn++
		to = to[(h.turn-1)%len(to):][:1]
	} else {
		var all bool
		if hash, all, err = h.route(v); err != nil {
			return to[0], err
		}
		if !all {
			to = to[stream.SubtaskOf(stream.GroupOf(hash), len(to)):][:1]
		}
	}
	for _, s = range to {
		if err := s.push(at, hash, v); err != nil {
			return s, err
		}
	}
	return s, nil
}

// Advance moves the processing-time clock forward by d. Timers that become due on the way
// fire at their times. So do the timeouts and retries of asynchronous calls; see Pipeline.
func (h *Harness[T, B]) Advance(d time.Duration) {
	h.t.Helper()
	until := h.now.Add(d)
	if h.pipeline != nil {
		h.pipeline.advance(until)
		h.stepped()
		return
	}
	for {
		next := until
		found := false
		for _, s := range h.subtasks {
			if at, ok := s.next(); ok && !at.After(next) {
				next, found = at, true
			}
		}
		if !found {
			break
		}
		if next.After(h.now) {
			h.setClock(next)
		}
		for h.fire(operator.ProcessingTime) {
			h.stepped()
		}
	}
	h.setClock(until)
	h.stepped()
}

// fire calls the first timer that is due in any subtask, and reports whether there was one.
func (h *Harness[T, B]) fire(d operator.TimeDomain) bool {
	h.t.Helper()
	for _, s := range h.subtasks {
		if s.fire(d) {
			return true
		}
	}
	return false
}

func (h *Harness[T, B]) setClock(now time.Time) {
	h.now = now
	for _, s := range h.subtasks {
		s.rt.Turn = now
		if s.store != nil {
			s.store.SetTime(now.UnixMilli())
		}
	}
}

// Now returns the time of the processing-time clock.
func (h *Harness[T, B]) Now() time.Time { return h.now }

// Watermark advances event time to at in every subtask, and fires the timers up to it, each
// at its time. An earlier time than before is ignored.
func (h *Harness[T, B]) Watermark(at time.Time) {
	h.t.Helper()
	if p := h.pipeline; p != nil {
		p.check(p.add(event[T]{kind: stream.WatermarkEvent, at: operator.EventMillis(at)}))
		h.stepped()
		return
	}
	h.watermark(operator.EventMillis(at))
}

func (h *Harness[T, B]) watermark(at int64) {
	h.t.Helper()
	h.reached = max(h.reached, at)
	for _, s := range h.subtasks {
		s.flush()
		s.rt.Watermark = max(s.rt.Watermark, h.reached)
	}
	for h.fire(operator.EventTimeDomain) {
		h.stepped()
	}
	for _, s := range h.subtasks {
		s.pass()
	}
	h.stepped()
}

// EndOfInput ends the input. All event-time timers fire, and then EndOfInput of the
// operator is called once in each subtask, even if it is restored in between. The clock
// advances until all asynchronous calls have ended.
func (h *Harness[T, B]) EndOfInput() {
	h.t.Helper()
	if h.pipeline != nil {
		h.pipeline.endOfInput()
		h.stepped()
		return
	}
	for _, s := range h.subtasks {
		s.rt.Ending = true
	}
	h.watermark(math.MaxInt64)
	for _, s := range h.subtasks {
		s.endOfInput()
	}
	h.stepped()
}

// Snapshot takes a checkpoint, which includes calls of Prepare. The checkpoint is not
// completed; see Complete.
func (h *Harness[T, B]) Snapshot() *Snapshot {
	h.t.Helper()
	h.cuts++
	if p := h.pipeline; p != nil {
		return &Snapshot{id: h.cuts, parallelism: p.parallelism, pipeline: p.snapshot(h.cuts)}
	}
	snapshot := &Snapshot{id: h.cuts, parallelism: len(h.subtasks), disk: h.disk, ids: maps.Clone(h.ids), cells: map[string][]byte{}}
	for _, s := range h.subtasks {
		s.snapshot(snapshot)
	}
	h.sameBroadcast(snapshot)
	return snapshot
}

// Complete completes a checkpoint: the operator commits the results that it has prepared.
func (h *Harness[T, B]) Complete(s *Snapshot) {
	h.t.Helper()
	h.commit(s.id)
}

func (h *Harness[T, B]) commit(id stream.CheckpointID) {
	h.t.Helper()
	if h.pipeline != nil {
		h.pipeline.commit(id)
	}
	for _, s := range h.subtasks {
		s.commit(id)
	}
}

// Restore stops the running subtasks, as a failure does, and starts new ones from s, with
// the same parallelism as s. s counts as completed. Output from before is kept. s may come
// from another Harness, with an older version of the operator.
func (h *Harness[T, B]) Restore(s *Snapshot) {
	h.t.Helper()
	h.RestoreAt(s.parallelism, s)
}

// RestoreAt is Restore with another parallelism. Keyed state is divided by key, split lists
// are divided over the subtasks, and union lists go to every subtask.
func (h *Harness[T, B]) RestoreAt(parallelism int, s *Snapshot) {
	h.t.Helper()
	if parallelism < 1 || parallelism > stream.KeyGroups {
		h.t.Fatalf("RestoreAt(%d): the parallelism must be 1 to %d", parallelism, stream.KeyGroups)
	}
	if (s.pipeline == nil) != (h.pipeline == nil) {
		h.t.Fatal("restore: the snapshot of a Pipeline fits only a Pipeline, and that of one operator only one operator")
	}
	h.cuts = max(h.cuts, s.id)
	if p := h.pipeline; p != nil {
		p.close()
		p.start(parallelism, s.pipeline)
		return
	}
	h.close()
	h.start(parallelism, s)
}

func (h *Harness[T, B]) close() {
	for _, s := range h.subtasks {
		s.close()
	}
	h.subtasks = nil
}

// Side returns the records emitted to a side output since the last call.
func (h *Harness[T, B]) Side[U any](tag weir.Tag[U]) []U {
	h.t.Helper()
	if _, declared := h.sides[tag.Name()]; !declared {
		h.t.Fatalf("Side(%q): the operator declares no such side output, or the pipeline consumes it", tag.Name())
	}
	var all []U
	for _, v := range h.sides[tag.Name()] {
		all = append(all, v.(U))
	}
	h.sides[tag.Name()] = nil
	return all
}

// Output returns the records emitted since the last call.
func (h *Harness[T, B]) Output() []B {
	var values []B
	for _, e := range h.TimedOutput() {
		values = append(values, e.Value)
	}
	return values
}

// TimedOutput is Output with the event time of each record, in ms since 1970. It is
// operator.NoTime for a record without one. Each record is returned by only one of the two methods.
func (h *Harness[T, B]) TimedOutput() []window.Element[B] {
	out := h.output
	h.output = nil
	return out
}

// emit appends a record of the subtask with the runtime rt to the output.
func (h *Harness[T, B]) emit(rt *operator.Runtime, v B) {
	h.output = append(h.output, window.Element[B]{At: rt.Time, Value: v})
}

// collectSide keeps the records of a side output for Side.
func (h *Harness[T, B]) collectSide(rt *operator.Runtime, side operator.Side) {
	if _, known := h.sides[side.Name]; !known {
		h.sides[side.Name] = nil
	}
	side.Collect(rt, func(v any) {
		h.fillSlot(rt)
		h.sides[side.Name] = append(h.sides[side.Name], v)
	})
}

// setups returns the Setup of each operator in each subtask.
func (h *Harness[T, B]) setups() (all []*operator.Setup) {
	for _, s := range h.subtasks {
		all = append(all, s.setup)
	}
	if h.pipeline != nil {
		for _, s := range h.pipeline.subtasks {
			s.Setups(func(_ int, setup *operator.Setup) { all = append(all, setup) })
		}
	}
	return all
}

// Results returns the operator's named results as they would be in the job's result: a
// uint64 for a sum, a string for a text.
func (h *Harness[T, B]) Results() map[string]any {
	h.t.Helper()
	var parts []*metapb.Result
	for _, setup := range h.setups() {
		var state metapb.SubtaskSnapshot
		setup.Snapshot(&state)
		parts = append(parts, state.Results...)
	}
	merged, err := job.MergeResults(parts)
	if err != nil {
		h.t.Fatalf("merge results: %v", err)
	}
	all := map[string]any{}
	for _, r := range merged {
		switch v := r.Value.(type) {
		case *metapb.Result_Sum:
			all[r.Name] = v.Sum
		case *metapb.Result_Text:
			all[r.Name] = v.Text
		}
	}
	return all
}
