package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// pause draws the minimum pause between checkpoints. It is 0 for concurrent checkpoints, which a
// pause would disable.
func (w *world) pause() time.Duration {
	if w.concurrent > 1 {
		return 0
	}
	return w.between(0, 5)
}

// keptOperations is the number of ended operations that stay persisted. It is small, so that some
// get deleted.
const keptOperations = 2

// requestSnapshot asks the leader for a savepoint or a stop. The request is dropped if no leader
// can take it. Some are withdrawn soon.
func (w *world) requestSnapshot(trigger string, kind metapb.Operation_Kind, drain bool) {
	w.requestOperation(&metapb.Operation{TriggerId: trigger, Kind: kind, Drain: drain, Target: "/sp/" + trigger})
	if w.chance(0.2) {
		w.after(w.between(0, 60), trigger+" is withdrawn", func() { w.withdraw(trigger) })
	}
}

func (w *world) requestOperation(o *metapb.Operation) {
	w.leader.ask(operations.Requested{Operation: o})
}

// ask passes a client's request to the leader, unless that is frozen. There is no response, because
// the checks use the persisted state.
func (l *leader) ask(e jobcore.Event) {
	if l.paused <= l.w.now {
		l.send(e)
	}
}

func (w *world) cancel() {
	w.leader.ask(jobcore.Cancel{Intent: &metapb.Intent{Kind: metapb.Intent_KIND_CANCEL}})
}

var errStore = errors.New("the store has failed")

// persist executes a write of the job's core.
func (l *leader) persist(f jobcore.Write) {
	w, s := l.w, l.w.store
	if k, ok := f.Value.(*metapb.Skip); ok {
		l.persistSkip(f, k)
		return
	}
	if end, ok := f.Value.(ha.OperationEnd); ok && end.Pointer != nil {
		switch {
		case w.Mutant == StalePins:
			end.Pointer.Pins = []string{end.Operation.TriggerId}
		case w.Mutant == PinComesBack && w.pinned == stream.CheckpointID(end.Pointer.CheckpointId):
			end.Pointer.Pins = append(end.Pointer.Pins, otherPin)
		}
	}
	integrity := l.coordinator.Integrity()
	var err error
	l.write(fmt.Sprintf("%T", f.Value), func() {
		switch v := f.Value.(type) {
		case *metapb.Incarnation:
			s.putIncarnation(v)
		case *metapb.JobResult:
			if s.result == nil && v.State == execgraph.Canceled.String() {
				w.Cancels++
			}
			s.result, s.integrity = v, integrity
		case *metapb.Diagnosis:
			s.diagnosis = v
			w.noteTrials(v)
		case *metapb.CheckpointPointer:
			s.setPins(v)
		case ha.OperationEnd:
			s.endOperation(v)
		case *metapb.Intent:
			if err = s.checkRunning(); err == nil {
				s.intent = v
			}
		case *metapb.Operation:
			if err = s.checkRunning(); err == nil {
				s.operations[v.TriggerId] = proto.CloneOf(v)
			}
		default:
			w.fail("BUG", "the job writes %T", v)
		}
	}, func() { l.send(jobcore.Written{Write: f, Err: err}) })
}

// checkRunning returns the error of a write that the HA store refuses for an ended job.
func (s *store) checkRunning() error {
	if s.result != nil {
		return ha.ErrConflict
	}
	return nil
}

// endOperation persists the end of an operation.
func (s *store) endOperation(f ha.OperationEnd) {
	s.operations[f.Operation.TriggerId] = proto.CloneOf(f.Operation)
	s.record = cmp.Or(f.Record, s.record)
	if f.Pointer != nil {
		s.setPins(f.Pointer)
	}
	for _, trigger := range f.Forget {
		if o := s.operations[trigger]; o.GetState() == metapb.Operation_STATE_IN_PROGRESS {
			s.w.fail("I6", "operation %s is forgotten before its end", trigger)
		}
		delete(s.operations, trigger)
	}
}

// setPins replaces the pins of an existing pointer.
func (s *store) setPins(p *metapb.CheckpointPointer) {
	if there := s.pointers[stream.CheckpointID(p.CheckpointId)]; there != nil {
		if slices.Contains(p.Pins, otherPin) && !slices.Contains(there.Pins, otherPin) {
			s.w.Pins++
		}
		there.Pins = slices.Clone(p.Pins)
	}
}

// copy simulates copying a pinned checkpoint to a savepoint. It checks that all the checkpoint's
// objects still exist when the copy ends (I12).
func (l *leader) copy(f operations.Copy) {
	w := l.w
	v, _ := l.core.Operations.Lookup(f.Trigger)
	id := stream.CheckpointID(v.Operation.CheckpointId)
	names := slices.Clone(w.store.refs[id])
	l.after(w.between(5, 120), fmt.Sprintf("leader %d: %s is copied", l.epoch, f.Trigger), func() {
		if l.gone() || l.epoch != w.store.epoch {
			return
		}
		if slices.Contains(l.abortedCopies, f.Trigger) && w.chance(0.8) { // the abort may come too late
			l.send(operations.Copied{Trigger: f.Trigger, Problem: "aborted"})
			return
		}
		for _, name := range names {
			if _, there := w.store.objects[name]; !there {
				w.fail("I12", "the copy of checkpoint %d for %s finds that %s is gone", id, f.Trigger, name)
			}
		}
		if i := slices.IndexFunc(names, w.store.damaged); i >= 0 {
			l.copyFindsDamage(f.Trigger, names[i])
			return
		}
		w.Savepoints++
		if v.Operation.Kind == metapb.Operation_KIND_STOP {
			w.Stops++
		}
		l.send(operations.Copied{Trigger: f.Trigger, Bytes: 1})
	})
}

// transaction is a queued write of a leader.
type transaction struct {
	what  string
	apply func()
	then  func()
}

// write commits apply after all queued transactions, retries until it succeeds, and calls then.
func (l *leader) write(what string, apply, then func()) {
	l.transactions = append(l.transactions, transaction{what, apply, then})
	if len(l.transactions) == 1 {
		l.commitNext()
	}
}

func (l *leader) commitNext() {
	r := l.transactions[0]
	commit := func() coordinator.Outcome { return l.w.store.commit(l.epoch, r.apply) }
	request(l, 0, r.what, commit, func(outcome coordinator.Outcome) {
		switch outcome {
		case coordinator.OK:
			l.transactions = l.transactions[1:]
			if len(l.transactions) > 0 {
				l.commitNext()
			}
			r.then()
		case coordinator.Fenced:
			l.dead = true
		default:
			l.commitNext()
		}
	})
}

// close finishes the job's clean-up. If folder is set, it deletes all objects.
func (l *leader) close(folder bool) {
	w := l.w
	if folder {
		clear(w.store.objects)
	} else {
		w.checkLeftOver()
	}
	l.coordinator, w.store.cleaned = nil, true
	l.fromMaster.send("the job has ended", func() {
		l.pool.Release(thisJob)
		l.grant()
	})
	w.loss, w.duplication, w.flaky = 0, 0, 0
	w.awaitWorkersExit(w.now + w.stretch*time.Second)
}

// awaitWorkersExit ends the run when all workers of the ended job have exited. It fails if one
// still runs at until (I31).
func (w *world) awaitWorkersExit(until time.Duration) {
	for _, k := range w.hosts {
		if k.worker == nil || max(k.paused, k.deaf, k.mute) >= forever {
			continue
		}
		if w.now >= until {
			w.fail("I31", "the job has ended, and its worker %d still runs on %s", k.worker.id, k.name)
		}
		w.after(w.stretched(1, 5), "a worker of the job still runs", func() { w.awaitWorkersExit(until) })
		return
	}
	w.over = true
}
