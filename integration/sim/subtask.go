package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/barriercore"
)

type edge struct{ from, to job.SubtaskID }

// channel is the queue of one edge between subtasks.
type channel struct {
	items  []message
	unsent []message           // they wait for a silent link
	reader *subtask            // nil until it is deployed
	last   stream.CheckpointID // id of the last barrier sent
}

type message struct {
	event  stream.Event // Kind 0 = a record
	record row
	since  time.Duration // when it was sent
	seen   bool          // for a barrier: the consumer's aligner has seen it
	kept   bool          // for a record: it has been captured
}

// row is a record. source and seq identify it, and the count vertex sets count to the running count
// of key.
type row struct{ source, seq, key, count int }

type txn struct {
	id   stream.CheckpointID
	name string
	rows []row
}

// subtask is one attempt of one subtask.
type subtask struct {
	name           string // cached result of String
	w              *world
	host           *taskManager
	worker         *worker
	locations      map[job.SubtaskID]*worker
	peers          []peer
	asleep         bool          // no tick is scheduled
	busy           time.Duration // it is in a call of user code until this time
	execution      job.Execution
	graph          *job.Graph
	gone           bool
	running        bool
	end            execgraph.ExecutionState // the terminal state that it has reported, if any
	drained        bool                     // the source has been told to end
	barriers       barriercore.Driver
	input          barriercore.Phase // how far it has got with the end of its input
	hookSteps      int               // results that its end-of-input hook has emitted
	inputs         []*channel
	blocked        []bool
	outputs        []*channel
	started        stream.CheckpointID
	uploaded       time.Duration                             // when the last upload ends
	pendingUploads []upload                                  // runs that are not uploaded yet, oldest first
	acks           map[stream.CheckpointID]coordinator.Acked // of the snapshots that are being written
	capture        *capture                                  // the current unaligned checkpoint's capture, or nil
	restored       []row                                     // restored in-flight rows, which are processed first
	skips          []*metapb.Skip
	careful        bool
	failure        execgraph.Status // only the fields that describe a failure
	repair         []string         // ids of the runs that are damaged in the store

	phase      phase
	position   int // in a source: the next record to read
	processed  uint64
	counts     map[int]int // in the count vertex: the keyed state
	dirty      map[int]bool
	due        []row // in the count vertex: results that wait for a timer or an asynchronous call
	runs       []*metapb.Run
	stillReads []string // objects that are still read although no run lists them
	made       int
	rows       []row // in a sink: rows received since the last barrier
	prepared   []txn
	rotation   int
}

// String returns the subtask's name. It is cached, because every tick traces it.
func (s *subtask) String() string {
	if s.name == "" {
		s.name = fmt.Sprintf("%v#%d", s.execution.Subtask, s.execution.Incarnation)
	}
	return s.name
}

func groupOf(key int) stream.KeyGroup { return stream.GroupOf(uint64(key+1) * 0x9e3779b97f4a7c15) }

// keyOf returns the key of a record. Each region has its own keys.
func keyOf(source, seq int) int {
	return source/sources*keys + (source*7919+seq*104729+seq*seq*13)%keys
}

// restore initializes the subtask from its part of the restore plan.
func (s *subtask) restore(from restore.Subtask) {
	s.counts, s.dirty = map[int]int{}, map[int]bool{}
	for _, op := range from.Operators {
		s.restoreChannels(op.Channels)
		for _, k := range op.Keyed {
			for _, run := range k.Runs {
				s.readRun(run, k.Range)
			}
		}
		for _, state := range op.States {
			for _, e := range state.Entries {
				switch v := s.w.store.blobs[string(e)].(type) {
				case int:
					s.position = v
				case []row:
					s.due = append(s.due, v...)
				case []txn:
					s.prepared = slices.Clone(v)
				}
			}
		}
		for _, r := range op.Results {
			s.processed += r.GetSum()
		}
	}
}

// readRun applies one run to the counts, and adds the clipped run to the subtask's run list.
func (s *subtask) readRun(run *metapb.Run, groups stream.KeyGroupRange) {
	for _, f := range run.Files {
		content, there := s.w.store.objects[f.Name].(map[int]int)
		if !there {
			s.w.fail("I12", "%v restores run %s, which is gone", s, run.Id)
			return
		}
		if s.unreadable(run, f.Name) {
			return
		}
		clip, ok := groups.Intersect(stream.KeyGroupRange{
			First: stream.KeyGroup(run.FirstGroup), Last: stream.KeyGroup(run.LastGroup),
		})
		if !ok {
			s.w.fail("I21", "%v of groups %v reads run %s of groups %d-%d",
				s, groups, run.Id, run.FirstGroup, run.LastGroup)
			return
		}
		for key, n := range content {
			if clip.Contains(groupOf(key)) {
				s.counts[key] = n
			}
		}
		s.runs = append(s.runs, &metapb.Run{
			Id: run.Id, Files: run.Files, FirstGroup: uint32(clip.First), LastGroup: uint32(clip.Last),
			Attempt: run.Attempt, FirstAck: run.FirstAck, Bytes: run.Bytes,
		})
	}
}

// tick runs one iteration of the subtask's loop, and schedules the next.
func (s *subtask) tick() {
	if s.gone {
		return
	}
	if until := max(s.host.paused, s.worker.paused, s.busy); until > s.w.now {
		s.w.after(until-s.w.now, s.String(), s.tick)
		return
	}
	if s.asleep = s.w.inputGrows() && s.idle(); s.asleep {
		return
	}
	pause := s.w.between(0, 2)
	ended := s.input == barriercore.Ended
	if ended {
		pause = s.w.between(2, 10)
	}
	if ended && s.w.liveness != nil {
		pause *= 10
	}
	if s.slow() {
		pause = slowTick
	}
	s.w.after(pause, s.String(), s.tick)
	if !s.running {
		return
	}
	if ended && s.w.chance(0.02) {
		s.report(coordinator.InputEnded{Execution: s.execution}) // as an agent repeats it for a new leader
	}
	if s.phase.finished && s.w.chance(0.02) {
		s.reportPhase()
	}
	if len(s.stillReads) > 0 && s.w.store.current(s.execution) && s.w.store.result == nil {
		for _, name := range s.stillReads {
			if _, there := s.w.store.objects[name]; !there && s.w.store.uploaded[name] {
				s.w.fail("I12", "%v still reads %s, which is gone", s, name)
			}
		}
	}
	if roleOf(s.execution.Subtask) == sourceVertex {
		s.produce()
	} else {
		s.consume()
	}
	if s.barriers.BarrierWaiting() {
		s.step(barriercore.Event{Kind: barriercore.Retry})
	}
}

// consume emits results that are due, and takes some records and events from the channels.
func (s *subtask) consume() {
	if s.input != barriercore.Ending {
		s.peekBarriers()
	}
	if s.emitDue(); s.input == barriercore.Expiring || s.input == barriercore.Ending {
		s.takeUnderPressure()
		return
	}
	for range s.w.rng.IntN(8) {
		if s.gone || s.barriers.Draining(s.input) || s.input == barriercore.Expiring {
			return
		}
		if len(s.restored) > 0 {
			r := s.restored[0]
			s.restored = s.restored[1:]
			s.process(r)
			continue
		}
		var ready []int
		for ch, in := range s.inputs {
			if !s.blocked[ch] && len(in.items) > 0 && s.reaches(in.items[0]) {
				ready = append(ready, ch)
			}
		}
		if len(ready) == 0 {
			return
		}
		s.take(ready[s.w.rng.IntN(len(ready))])
	}
}

// idle reports whether a tick would find nothing to do. The liveness mode simulates minutes, so it
// can't afford such ticks.
func (s *subtask) idle() bool {
	if !s.running {
		return true
	}
	if roleOf(s.execution.Subtask) == sourceVertex {
		return s.position == s.w.records
	}
	for ch, in := range s.inputs {
		if !s.blocked[ch] && len(in.items) > 0 {
			return false
		}
	}
	return len(s.restored) == 0
}

// wake schedules a tick of an idle subtask.
func (s *subtask) wake() {
	if s != nil && s.asleep {
		s.asleep = false
		s.w.after(s.w.between(0, 2), s.String(), s.tick)
	}
}

func (s *subtask) produce() {
	if s.barriers.Stopped() || s.input == barriercore.Ended {
		return
	}
	for range s.w.rng.IntN(4) {
		if s.position == s.w.records || s.drained || s.awaitsPhase() {
			break
		}
		if !s.w.inputGrows() && s.w.records-s.position <= s.w.hookRecords() {
			s.input = barriercore.Ending
			s.hookSteps++
		}
		source := sourceOf(s.execution.Subtask)
		r := row{source: source, seq: s.position, key: keyOf(source, s.position)}
		if s.failsHere(r) {
			return
		}
		s.position++
		switch p, poisoned := s.w.poisonAt(r.source, r.seq); {
		case !poisoned:
		case s.drops(p):
			continue
		case p.kind == metapb.FailedRecord_KIND_DECODE:
			s.failAt(p)
			return
		}
		to := stream.SubtaskOf(groupOf(r.key), len(s.outputs))
		if s.w.Mutant == Modulo {
			to = r.key % len(s.outputs)
		}
		s.send(to, message{record: r})
	}
	if s.position == s.w.records && !s.w.inputGrows() || s.drained {
		s.finishInput()
	}
}

func (s *subtask) take(ch int) {
	m := s.inputs[ch].items[0]
	s.inputs[ch].items = s.inputs[ch].items[1:]
	s.keep(ch, &m)
	switch m.event.Kind {
	case stream.BarrierEvent:
		if s.endsCapture(ch, m) {
			return
		}
		m.event.Barrier.Age += s.w.now - m.since
		s.step(barriercore.Event{Kind: barriercore.BarrierArrived, Channel: ch, Barrier: m.event.Barrier})
	case stream.CancelBarrierEvent:
		s.step(barriercore.Event{Kind: barriercore.BarrierCancelled, Channel: ch, Barrier: m.event.Barrier})
	case stream.EndOfInputEvent:
		s.step(barriercore.Event{Kind: barriercore.EndOfInput, Channel: ch})
	default:
		s.process(m.record)
	}
}

func (s *subtask) process(r row) {
	if roleOf(s.execution.Subtask) == sinkVertex {
		s.rows = append(s.rows, r)
		return
	}
	mine := stream.RangeOf(s.execution.Subtask.Index, s.graph.Vertices[s.execution.Subtask.Vertex].Parallelism)
	if !mine.Contains(groupOf(r.key)) {
		s.w.fail("I16", "%v gets key %d of group %d, its groups are %v", s, r.key, groupOf(r.key), mine)
	}
	if p, poisoned := s.w.poisonAt(r.source, r.seq); poisoned {
		s.failAt(p)
		return
	}
	if s.failsHere(r) {
		return
	}
	s.processed++
	s.counts[r.key]++
	s.dirty[r.key] = true
	r.count = s.counts[r.key]
	if s.w.defers() {
		s.due = append(s.due, r)
		return
	}
	s.emit(r)
}

// emit sends a result of the count to the next sink.
func (s *subtask) emit(r row) {
	s.rotation++
	s.send(s.rotation%len(s.outputs), message{record: r})
}

func (s *subtask) send(to int, m message) {
	c := s.outputs[to]
	if m.event.Kind == stream.BarrierEvent {
		if m.event.Barrier.ID <= c.last {
			s.w.fail("I9", "%v sends barrier %d after %d", s, m.event.Barrier.ID, c.last)
		}
		c.last = m.event.Barrier.ID
	}
	m.since = s.w.now
	c.unsent = append(c.unsent, m)
	s.flush(to)
}

func (s *subtask) broadcast(e stream.Event) {
	for i := range s.outputs {
		s.send(i, message{event: e})
	}
}

// step passes e to the core of barriers, and executes its effects.
func (s *subtask) step(e barriercore.Event) {
	if e.Phase = s.input; !s.gone {
		_ = s.barriers.Handle(s.w.now, e) // it fails only if the subtask is gone
	}
}

var errCrashed = errors.New("the worker has crashed")

// execute implements barriercore.Driver.Execute.
func (s *subtask) execute(f barriercore.Effect) (next barriercore.Event, err error) {
	switch id := f.Barrier.ID; f.Kind {
	case barriercore.Block:
		if s.worker.leaderless {
			s.w.fail("I11", "%v blocks a channel for a checkpoint that no leader will complete or abort", s)
		}
		s.blocked[f.Channel] = s.w.Mutant != NoAlignment
	case barriercore.UnblockAll:
		clear(s.blocked)
		s.wake()
	case barriercore.InputEnded:
		s.input = barriercore.Expiring
	case barriercore.AskReady:
		next = barriercore.Event{Kind: barriercore.ReadyKnown, Ready: len(s.due) == 0}
	case barriercore.Start:
		next = s.start(f.Barrier)
	case barriercore.Capture:
		if s.captureChannel(f.Channel) {
			next = barriercore.Event{Kind: barriercore.Captured, Channel: f.Channel}
		}
	case barriercore.StoreCapture:
		s.storeCapture()
	case barriercore.Abandon:
		s.capture = nil
		if s.w.Mutant == RollBack {
			s.prepared = slices.DeleteFunc(s.prepared, func(t txn) bool { return t.id == id })
		}
	case barriercore.Ack:
		s.report(s.acks[id])
		if s.w.chance(0.05) {
			s.report(s.acks[id]) // duplicate the ack
		}
		delete(s.acks, id)
	case barriercore.Discard:
		delete(s.acks, id)
	case barriercore.Cancel:
		s.broadcast(stream.Event{Kind: stream.CancelBarrierEvent, Barrier: f.Barrier})
	case barriercore.Decline:
		s.report(coordinator.Declined{ID: id, Execution: s.execution, Reason: f.Err.Error()})
	}
	if s.gone {
		err = errCrashed
	}
	return next, err
}

// start forwards the barrier, takes the snapshot synchronously, and uploads it in the background.
func (s *subtask) start(b stream.Barrier) (next barriercore.Event) {
	if b.ID <= s.started {
		s.w.fail("I9", "%v starts checkpoint %d after %d", s, b.ID, s.started)
	}
	s.started = b.ID
	if s.crashPoint() {
		return next
	}
	s.broadcast(stream.Event{Kind: stream.BarrierEvent, Barrier: b})
	if s.crashPoint() {
		return next
	}
	if s.barriers.Aligner().Capturing() == b.ID {
		s.beginCapture(b.ID)
	}
	if s.w.chance(s.w.flaky * 0.1) {
		return written(b.ID, errors.New("disk full"))
	}
	s.acks[b.ID] = s.cut(b.ID)
	// An ack is sent when every run in it is durable, so uploads end in order.
	s.uploaded = max(s.uploaded, s.w.now+s.w.between(0, 12))
	s.w.after(s.uploaded-s.w.now, fmt.Sprintf("%v uploads for %d", s, b.ID), func() {
		s.access(func(ok bool) {
			if err := s.upload(b.ID, ok); s.w.Mutant != AckEarly {
				s.step(written(b.ID, err))
			}
		})
	})
	if s.w.Mutant == AckEarly {
		return written(b.ID, nil)
	}
	return next
}

func written(id stream.CheckpointID, err error) barriercore.Event {
	return barriercore.Event{Kind: barriercore.Written, ID: id, Err: err}
}

// cut takes the snapshot for checkpoint id and returns its ack. New runs are queued for upload.
func (s *subtask) cut(id stream.CheckpointID) coordinator.Acked {
	x := s.execution
	snapshot := &metapb.SubtaskSnapshot{Index: uint32(x.Subtask.Index), Ended: s.input == barriercore.Ended, Watermark: restore.NoWatermark}
	state := func(name string, kind metapb.StateKind, v any) {
		snapshot.OperatorStates = append(snapshot.OperatorStates,
			&metapb.OperatorState{Name: name, Kind: kind, Entries: [][]byte{s.w.store.blob(v)}})
	}
	state("who", metapb.StateKind_STATE_KIND_UNION_LIST, witness{id, x})
	ack := coordinator.Acked{ID: id, Execution: x}
	switch roleOf(x.Subtask) {
	case sourceVertex:
		state("position", metapb.StateKind_STATE_KIND_SPLIT_LIST, s.position-s.hookSteps)
	case countVertex:
		state("due", metapb.StateKind_STATE_KIND_SPLIT_LIST, slices.Clone(s.due))
		ack.StillReads = s.stillReads
		s.stillReads = nil
		s.cutCounts(id)
		if s.mustRepair() {
			ack.Unrepaired = "its copy is damaged too"
		}
		snapshot.Runs = slices.Clone(s.runs)
		ack.StillReads = append(slices.Clone(ack.StillReads), s.stillReads...)
		snapshot.Results = []*metapb.Result{{Name: "records", Value: &metapb.Result_Sum{Sum: s.processed}}}
	case sinkVertex:
		// A transaction that was prepared for an aborted checkpoint is committed with the next one.
		s.prepared = append(s.prepared, txn{id, fmt.Sprintf("%v/%d", x.Incarnation, id) + x.Subtask.String(), s.rows})
		s.rows = nil
		state("prepared", metapb.StateKind_STATE_KIND_SPLIT_LIST, slices.Clone(s.prepared))
	}
	uid := s.graph.VertexUID(x.Subtask.Vertex)
	ack.Operators = []*metapb.OperatorSnapshot{{
		Uid: uid, Parallelism: uint32(s.graph.Vertices[x.Subtask.Vertex].Parallelism),
		Subtasks: []*metapb.SubtaskSnapshot{snapshot},
	}}
	return ack
}

// cutCounts adds a run with the changed counts to the run list, or sometimes replaces the list with
// one merged run.
func (s *subtask) cutCounts(id stream.CheckpointID) {
	content := map[int]int{}
	merges := s.w.chance(0.25) || s.mustRepair()
	damaged := func(r *metapb.Run) bool { return s.w.store.damaged(r.Files[0].Name) }
	if merges && !(s.w.unrepairable && slices.ContainsFunc(s.runs, damaged)) {
		for _, run := range s.runs {
			s.stillReads = append(s.stillReads, run.Files[0].Name)
			if s.w.Mutant == DeleteOwn {
				s.w.store.delete([]string{run.Files[0].Name})
			}
		}
		if s.w.chance(0.5) {
			s.stillReads = nil
		}
		s.runs = nil
		maps.Copy(content, s.counts)
	} else {
		for key := range s.dirty {
			content[key] = s.counts[key]
		}
	}
	clear(s.dirty)
	if len(content) == 0 {
		return
	}
	s.made++
	x := s.execution
	name := fmt.Sprintf("shared/%v.%v.%d", x.Attempt, x.Subtask, s.made)
	if s.w.store.used[name] {
		s.w.fail("I12", "the name %s is used twice", name)
	}
	s.w.store.used[name] = true
	s.pendingUploads = append(s.pendingUploads, upload{id, name, content})
	r := stream.RangeOf(x.Subtask.Index, s.graph.Vertices[x.Subtask.Vertex].Parallelism)
	s.runs = append(s.runs, &metapb.Run{
		Id: name, Files: []*metapb.RunFile{{Name: name, Size: 1}}, FirstGroup: uint32(r.First),
		LastGroup: uint32(r.Last),
		Attempt:   x.Attempt.String(), FirstAck: uint64(id), Bytes: uint64(len(content)),
	})
}

// witness is stored in each snapshot, and identifies the checkpoint and execution that took it.
type witness struct {
	id        stream.CheckpointID
	execution job.Execution
}

// completed handles the notification that a checkpoint has completed.
func (s *subtask) completed(id stream.CheckpointID, terminal bool) {
	if !s.w.store.ever[id] {
		s.w.fail("I24", "%v is told that checkpoint %d has completed, which it has not", s, id)
		return
	}
	s.commit(id)
	if s.phase.committed = max(s.phase.committed, id); terminal || s.w.phased() {
		s.report(coordinator.Committed{ID: id, Execution: s.execution})
	}
}

// commit publishes everything prepared at or before id.
func (s *subtask) commit(id stream.CheckpointID) {
	s.prepared = slices.DeleteFunc(s.prepared, func(t txn) bool {
		if t.id > id && s.w.Mutant != CommitAll {
			return false
		}
		if _, done := s.w.output[t.name]; !done {
			s.w.output[t.name] = t.rows
			if v := s.w.liveness; v != nil && len(t.rows) > 0 {
				v.published[regionOf(s.execution.Subtask)] = s.w.now
			}
		}
		return true
	})
}

// report sends an event to the process that leads when the message arrives.
func (s *subtask) report(e coordinator.Event) {
	var what string
	switch e := e.(type) {
	case coordinator.Acked:
		what = fmt.Sprintf("%v acks %d", s, e.ID)
	case coordinator.Declined:
		what = fmt.Sprintf("%v declines %d", s, e.ID)
	default:
		what = fmt.Sprintf("%v reports %T", s, e)
	}
	s.w.message(s.host, what, func() { s.deliverToLeader(what, e) })
}

func (s *subtask) deliverToLeader(what string, e coordinator.Event) {
	switch {
	case s.host.mute > s.w.now:
		s.w.after(s.host.mute-s.w.now, what, func() { s.deliverToLeader(what, e) })
	default:
		if old := s.w.leader.deposed; old != nil && !old.dead && s.w.liveness == nil && s.w.now < s.w.healed && s.w.chance(0.3) {
			old.receive(e)
			return
		}
		s.w.leader.receive(e)
	}
}
