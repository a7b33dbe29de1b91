package preload

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Worker identifies the job's process on a TaskManager.
type Worker struct {
	TaskManager string
	ID          uint64
}

// Placement says where subtasks run: subtask i of each vertex runs in Workers[i].
type Placement struct {
	Graph   *job.Graph
	Workers []Worker
}

func (p Placement) equal(q Placement) bool {
	return p.Graph == q.Graph && slices.Equal(p.Workers, q.Workers)
}

// Situation is what the core needs to know about the job.
type Situation struct {
	// Next is the placement that the job is ready to preload for. Its Graph is nil if there is none.
	Next Placement
	// StandbyJob is set if Next is the placement of a standby job. Refusal is set if the job is no
	// standby, or is ending.
	StandbyJob bool
	Refusal    error

	// Newest is the checkpoint that a restart would restore, or nil if the job has none of its own.
	Newest *metapb.CheckpointPointer

	// Copies says where the standby copies should be. A worker that is not ready has the id 0.
	Copies Placement
	// KeepCopies says that workers should not drop the copies that are missing from Copies yet.
	KeepCopies bool
	// CopiesIdle says that they should begin no download now.
	CopiesIdle bool

	// The remaining fields are for a move.
	Changing bool      // the job may still be deployed with what its workers have loaded
	Current  Placement // where the subtasks run now
	Deadline time.Time // by when the job should run as in Next
	// MoveTakes estimates the time from Finished until then.
	MoveTakes time.Duration
	Periodic  bool // the job takes periodic checkpoints
}

// Event is an input to Step.
type Event interface{ preloadEvent() }

// Load makes the workers of a standby load a checkpoint of the old job, once they are ready. The response
// is Done. It makes a pending Load fail.
type Load struct{ Request, Checkpoint uint64 }

// Progress reports how many bytes a worker has yet to download in a round.
type Progress struct {
	TaskManager      string
	Round, Remaining uint64
}

// Loaded is a worker's response to a round. Failure is "" if it has its state.
type Loaded struct {
	TaskManager string
	Round       uint64
	Failure     string
	NoDisk      []int // the slots whose standby copies the worker has given up
}

// Reconnected reports that a TaskManager has a new connection, so that messages may have been lost.
type Reconnected struct {
	TaskManager string
	HasCopies   bool // its worker keeps standby copies
}

// NoCheckpoint is the response to TakeCheckpoint if that has failed.
type NoCheckpoint struct{ Reason string }

// Tick is sent when the Situation may have changed, and at the time requested by SetTimer.
type Tick struct{}

func (Load) preloadEvent()         {}
func (Progress) preloadEvent()     {}
func (Loaded) preloadEvent()       {}
func (Reconnected) preloadEvent()  {}
func (NoCheckpoint) preloadEvent() {}
func (Tick) preloadEvent()         {}

// Effect is an action that the caller must execute.
type Effect interface{ preloadEffect() }

// Round tells workers what to hold. Each of them responds with Loaded.
type Round struct {
	ID, Checkpoint uint64
	Graph          *job.Graph
	Subtasks       map[string][]job.SubtaskID // by TaskManager
	FilesOnly      bool                       // the workers need their memory for the subtasks that run
	Copies         bool                       // the subtasks are standby copies, which workers keep apart from those of other rounds
}

// Drop tells the worker on a TaskManager to drop what it has loaded: its standby copies, or all else.
type Drop struct {
	TaskManager string
	Copies      bool
}

// Relocate asks for other places for the standby copies of some slots. They do not fit on the disk of a
// TaskManager, or it can't download them.
type Relocate struct {
	TaskManager string
	Slots       []int
}

// Keep keeps one of the job's checkpoints from being deleted, instead of the previous one. 0 keeps none.
type Keep struct{ Checkpoint uint64 }

// TakeCheckpoint asks for a checkpoint of the job.
type TakeCheckpoint struct{}

// Finished lets the job move. Shortfall says why not all state has arrived, or is "".
type Finished struct{ Shortfall string }

// Done is the response to Load.
type Done struct {
	Request uint64
	Err     error
}

// SetTimer asks for a Tick at the time At and replaces the previous timer. A zero At cancels the
// timer.
type SetTimer struct{ At time.Time }

func (Round) preloadEffect()          {}
func (Drop) preloadEffect()           {}
func (Relocate) preloadEffect()       {}
func (Keep) preloadEffect()           {}
func (TakeCheckpoint) preloadEffect() {}
func (Finished) preloadEffect()       {}
func (Done) preloadEffect()           {}
func (SetTimer) preloadEffect()       {}

// Core holds the preloading of one job under one leader.
type Core struct {
	stallTimeout time.Duration

	rounds      uint64   // id of the last round
	round       *round   // in progress, or nil
	load        *Load    // pending, or nil
	loaded      uint64   // see Loaded
	move        *move    // nil unless a move waits for its state
	moveTargets []string // the TaskManagers whose workers have got a round of a move, and no Drop
	kept        uint64   // the last Keep
	copies      copies
	timer       time.Time

	// Of the current Step.
	now     time.Time
	job     Situation
	effects []Effect
}

// round is the loading of one checkpoint.
type round struct {
	id        uint64
	placement Placement
	awaited   map[string]*progress // by TaskManager
}

// progress is that of one worker in a round.
type progress struct {
	remaining uint64
	changedAt time.Time
	advanced  bool // remaining has decreased
}

// New returns the Core of the leader with this epoch. A move waits at most stallTimeout for a worker that
// makes no progress.
func New(epoch uint64, stallTimeout time.Duration) *Core {
	return &Core{stallTimeout: stallTimeout, rounds: epoch << 32} // a worker may still respond to an earlier leader's round
}

// Idle reports whether the core needs no Tick before a move is planned, except for standby copies.
func (c *Core) Idle() bool {
	return c.load == nil && c.move == nil && len(c.moveTargets) == 0 && c.kept == 0
}

// Loaded returns the id of the last checkpoint that a Load has loaded.
func (c *Core) Loaded() uint64 { return c.loaded }

// Remaining returns the bytes that the workers have yet to download in the current round, as far as they
// have said so.
func (c *Core) Remaining() (bytes uint64) {
	if c.round != nil {
		for _, p := range c.round.awaited {
			bytes += p.remaining
		}
	}
	return bytes
}

// Step applies an event that happened at now, and returns the effects.
func (c *Core) Step(now time.Time, job Situation, event Event) []Effect {
	c.now, c.job, c.effects = now, job, nil
	switch e := event.(type) {
	case Load:
		c.endLoad(errors.New("a newer checkpoint is being preloaded"))
		c.load = &e
	case Progress:
		p := c.awaited(e.TaskManager, e.Round)
		if h := c.copies.inRound(e.TaskManager, e.Round); h != nil {
			p = h.progress
		}
		if p != nil && p.remaining != e.Remaining {
			p.advanced = p.advanced || e.Remaining < p.remaining
			p.remaining, p.changedAt = e.Remaining, now
		}
	case Loaded:
		switch h := c.copies.inRound(e.TaskManager, e.Round); {
		case h != nil:
			c.copiesLoaded(h, e)
		case c.awaited(e.TaskManager, e.Round) == nil:
		case e.Failure != "":
			c.endRound(fmt.Errorf("on TaskManager %s: %s", e.TaskManager, e.Failure))
		default:
			delete(c.round.awaited, e.TaskManager)
		}
	case Reconnected:
		c.copiesReconnected(e)
		if c.round != nil && c.round.awaited[e.TaskManager] != nil {
			c.endRound(fmt.Errorf("the connection to TaskManager %s broke while its worker was preloading", e.TaskManager))
		}
	case NoCheckpoint:
		if c.move != nil && c.move.phase == awaitingCheckpoint {
			c.endMove("the job has completed no checkpoint: " + e.Reason)
		}
	case Tick: // the other events come from each worker of a wide job, and must not visit all copies
		c.advanceCopies()
	default:
		panic(fmt.Sprintf("weir: BUG: preload event %T", event))
	}
	c.advanceLoad()
	c.advanceMove()
	c.setTimer()
	return c.effects
}

func (c *Core) emit(f Effect) { c.effects = append(c.effects, f) }

func (c *Core) setTimer() {
	at := c.moveDeadline()
	if tick := c.copies.tickAt; at.IsZero() || !tick.IsZero() && tick.Before(at) {
		at = tick
	}
	if !at.Equal(c.timer) {
		c.timer = at
		c.emit(SetTimer{at})
	}
}

// Awaits reports whether the round is the current one, and waits for the worker on a TaskManager.
func (c *Core) Awaits(taskManager string, round uint64) bool {
	return c.awaited(taskManager, round) != nil
}

// awaited returns the progress of a worker if the round is the current one and waits for it, or nil.
func (c *Core) awaited(taskManager string, round uint64) *progress {
	if c.round == nil || c.round.id != round {
		return nil
	}
	return c.round.awaited[taskManager]
}

// assign returns the keyed subtasks of next by TaskManager. It leaves out those that run there now with
// the same key groups, and so have their files.
func assign(next, current Placement) map[string][]job.SubtaskID {
	all := map[string][]job.SubtaskID{}
	for _, id := range next.Graph.Subtasks() {
		tm := next.Workers[id.Index].TaskManager
		stays := current.Graph != nil && current.Graph.Vertices[id.Vertex].Parallelism == next.Graph.Vertices[id.Vertex].Parallelism &&
			current.Workers[id.Index].TaskManager == tm
		if next.Graph.Keyed(id.Vertex) && !stays {
			all[tm] = append(all[tm], id)
		}
	}
	return all
}

// beginRound makes the workers of the next placement load the given subtasks from a checkpoint.
func (c *Core) beginRound(checkpoint uint64, subtasks map[string][]job.SubtaskID) {
	c.rounds++
	c.round = &round{id: c.rounds, placement: c.job.Next, awaited: map[string]*progress{}}
	for tm := range subtasks {
		c.round.awaited[tm] = &progress{changedAt: c.now}
	}
	c.emit(Round{ID: c.rounds, Checkpoint: checkpoint, Graph: c.job.Next.Graph, Subtasks: subtasks, FilesOnly: !c.job.StandbyJob})
}

// endRound ends the current round. err is nil if all workers have their state.
func (c *Core) endRound(err error) {
	c.round = nil
	if c.move != nil {
		c.moveRoundEnded(err)
		return
	}
	c.endLoad(err)
}

// advanceLoad begins or ends the round of a standby.
func (c *Core) advanceLoad() {
	switch {
	case c.load == nil:
		return
	case c.job.Refusal != nil:
		c.endLoad(c.job.Refusal)
		return
	case c.round != nil && !c.round.placement.equal(c.job.Next):
		c.endLoad(errors.New("a worker has ended while it was preloading"))
		return
	case c.round == nil && c.job.Next.Graph != nil:
		c.beginRound(c.load.Checkpoint, assign(c.job.Next, Placement{}))
	}
	if c.round != nil && len(c.round.awaited) == 0 {
		c.endLoad(nil)
	}
}

// endLoad responds to the pending Load, if there is one.
func (c *Core) endLoad(err error) {
	if c.load == nil {
		return
	}
	if err == nil {
		c.loaded = c.load.Checkpoint
	}
	c.emit(Done{c.load.Request, err})
	c.load = nil
	if c.move == nil {
		c.round = nil
	}
}

// slowest returns the worker of the current round that has made no progress for the longest time.
func (r *round) slowest() (taskManager string, since time.Time) {
	for tm, p := range r.awaited { // the name breaks ties, so the order does not matter
		if taskManager == "" || p.changedAt.Before(since) || p.changedAt.Equal(since) && tm < taskManager {
			taskManager, since = tm, p.changedAt
		}
	}
	return taskManager, since
}
