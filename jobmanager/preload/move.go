package preload

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

const (
	// fresh is the age of a checkpoint up to which the changes since then are not worth another round.
	fresh = 2 * time.Second
	// smallChange is the same for the size of the changes between two checkpoints.
	smallChange = 1 << 20
	// maxRounds ends a preload that does not catch up, because the job writes or merges its state
	// as fast as the workers download it.
	maxRounds = 8
	// maxFailures is more than one, because a single failure may be just a broken connection.
	maxFailures = 3
	// reserveShare is the smallest part of its time that a move keeps for the checkpoint and the restart.
	reserveShare = 4
)

// movePhase is the phase of the preload before a move.
type movePhase uint8

const (
	betweenRounds movePhase = iota
	loading
	awaitingCheckpoint
	ended // Finished was emitted, and the job has not acted on it yet
)

// move is the preload before a planned move.
type move struct {
	phase            movePhase
	since            time.Time
	rounds, failures int
	checkpoint       *metapb.CheckpointPointer // of the last round; nil before the first
	placement        Placement                 // of the last round
	complete         bool                      // the last round has succeeded
}

// advanceMove follows the job's plan, and takes the next step of its preload.
func (c *Core) advanceMove() {
	switch planned := c.job.Next.Graph != nil && !c.job.StandbyJob; {
	case planned && c.move == nil:
		c.move = &move{since: c.now}
	case !planned && c.move != nil:
		c.move, c.round = nil, nil
	}
	if c.move != nil {
		c.continuePreload()
	} else if !c.job.Changing {
		c.dropOtherTargets(nil)
		c.keep(0)
	}
}

// continuePreload ends the preload if it must not continue, and otherwise begins the round that is
// due.
func (c *Core) continuePreload() {
	m := c.move
	if m.phase == loading {
		switch tm, since := c.round.slowest(); {
		case !m.placement.equal(c.job.Next):
			m.phase, c.round = betweenRounds, nil
		case tm == "":
			c.endRound(nil)
		case c.now.Sub(since) >= c.stallTimeout:
			c.endMove(fmt.Sprintf("the worker on TaskManager %s has made no progress for %v", tm, c.stallTimeout))
		}
	}
	newer := c.job.Newest.GetCheckpointId() > m.checkpoint.GetCheckpointId()
	if m.phase == awaitingCheckpoint && newer {
		m.phase = betweenRounds
	}
	if m.phase == betweenRounds {
		c.nextRound(newer)
	}
	if m.phase != ended && !c.now.Before(c.lastMoment()) {
		c.endMove("its deadline is near")
	}
}

// nextRound begins a round or asks for its checkpoint, unless the workers have enough. newer says that the
// job has completed a checkpoint since the last round began.
func (c *Core) nextRound(newer bool) {
	m, newest := c.move, c.job.Newest
	subtasks := assign(c.job.Next, c.job.Current)
	current := m.complete && m.placement.equal(c.job.Next)
	switch {
	case len(subtasks) == 0,
		current && c.now.Sub(time.UnixMilli(m.checkpoint.CompletedAtMs)) <= fresh,
		current && !newer && c.job.Periodic && m.checkpoint.NewBytes < smallChange:
		c.endMove("")
	case m.rounds >= maxRounds:
		c.endMove(fmt.Sprintf("the state has changed faster than %d rounds could download it", maxRounds))
	case !c.now.Before(c.lastMoment()):
	case newest == nil, current && !newer:
		m.phase = awaitingCheckpoint
		c.emit(TakeCheckpoint{})
	default:
		m.phase, m.checkpoint, m.placement, m.complete = loading, newest, c.job.Next, false
		m.rounds++
		c.keep(newest.CheckpointId)
		c.dropOtherTargets(subtasks)
		c.beginRound(newest.CheckpointId, subtasks)
	}
}

func (c *Core) moveRoundEnded(err error) {
	m := c.move
	m.phase, m.complete = betweenRounds, err == nil
	if m.complete {
		return
	}
	m.failures++
	if m.failures >= maxFailures {
		c.endMove(err.Error())
	}
}

// endMove lets the job move. The workers continue their round, because what arrives until the
// deployment is of use.
func (c *Core) endMove(shortfall string) {
	c.move.phase, c.round = ended, nil
	c.emit(Finished{shortfall})
}

// lastMoment returns the time at which the preload must end, so that the move is complete by its
// deadline.
func (c *Core) lastMoment() time.Time {
	return c.job.Deadline.Add(-max(c.job.MoveTakes, c.job.Deadline.Sub(c.move.since)/reserveShare))
}

func (c *Core) keep(checkpoint uint64) {
	if checkpoint != c.kept {
		c.kept = checkpoint
		c.emit(Keep{checkpoint})
	}
}

// dropOtherTargets makes the workers that have subtasks in the next round the only targets of the
// move.
func (c *Core) dropOtherTargets(subtasks map[string][]job.SubtaskID) {
	for _, tm := range c.moveTargets {
		if subtasks[tm] == nil {
			c.emit(Drop{TaskManager: tm})
		}
	}
	c.moveTargets = slices.Sorted(maps.Keys(subtasks))
}

// moveDeadline returns the time at which the preload of a move needs a Tick, or zero.
func (c *Core) moveDeadline() (at time.Time) {
	if c.move != nil && c.move.phase != ended {
		at = c.lastMoment()
	}
	if c.move != nil && c.move.phase == loading {
		if _, since := c.round.slowest(); since.Add(c.stallTimeout).Before(at) {
			at = since.Add(c.stallTimeout)
		}
	}
	return at
}
