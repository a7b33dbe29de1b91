package main

import (
	"crypto/sha256"
	"encoding/hex"
	"math"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
)

// An upgrade has up to three jobs: the old one; the next one, which runs the new program from the state that the old one has left; and,
// if that comes to nothing, one that runs the old program again. The cluster accepts an id once, and the ids of the stop and of the
// later jobs follow from the old job and the new program. So any client sees on the cluster how far the upgrade is, and several do
// together what one would do.
//
// With --blue-green the next job is started first, and follows the old one. That is stopped when the next has caught up.

// upgradeID returns the id that follows from others.
func upgradeID(from ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(from, "\n")))
	return hex.EncodeToString(sum[:16])
}

// upgradeSeen is what a client sees of an upgrade.
type upgradeSeen struct {
	old      *api.Job
	stopping bool     // for this upgrade, by whomever
	stopped  bool     // for this upgrade
	next     *api.Job // with the new program; nil: not submitted
	again    *api.Job // with the old program; nil: not submitted

	blueGreen bool
	install   bool // the next job goes on from the old one however that has ended
	caughtUp  bool // this client has seen the next job close behind the old one
	checked   bool // this client has compared the state with the new program
	refused   bool // the cluster does not start the new program, although the check was good
	late      bool // the next job has had its time for a checkpoint
}

// upgradeStep is what is to be done next in an upgrade.
type upgradeStep string

const (
	upgradeCheck   upgradeStep = "check"    // compare the state with the new program
	upgradeFollow  upgradeStep = "follow"   // start the next job beside the old one
	upgradeCatchUp upgradeStep = "catch up" // have the next job reach a new checkpoint of the old one
	upgradeStop    upgradeStep = "stop"     // the old job
	upgradeStart   upgradeStep = "start"    // the next job
	upgradeWatch   upgradeStep = "watch"    // the next job, until it has a checkpoint
	upgradeCancel  upgradeStep = "cancel"   // the next job
	upgradeGoBack  upgradeStep = "go back"  // start the old program again
	upgradeResume  upgradeStep = "resume"   // start the new program again: its first checkpoint came while it was being cancelled
	upgradeDone    upgradeStep = "done"     // the new program runs
	upgradeBack    upgradeStep = "back"     // the old program runs again
	upgradeStays   upgradeStep = "stays"    // the next job has ended, and the old one was never stopped
	upgradeEnded   upgradeStep = "ended"    // the new program has ended after its first checkpoint
	upgradeNoJob   upgradeStep = "no job"   // the old job has ended before this upgrade
)

// urgent reports whether no program runs until the step is done. Then Ctrl-C does not end the command.
func (s upgradeStep) urgent() bool {
	return s == upgradeStart || s == upgradeGoBack || s == upgradeResume
}

// last reports whether nothing is left to be done.
func (s upgradeStep) last() bool {
	return s == upgradeDone || s == upgradeBack || s == upgradeStays || s == upgradeEnded || s == upgradeNoJob
}

// step returns what is to be done next. The old program may only run again while the new one has published nothing, which it does
// with its first checkpoint, or after the switch.
func (s upgradeSeen) step() upgradeStep {
	switch {
	case s.again != nil && s.next != nil && published(s.next):
		return upgradeDone
	case s.again != nil:
		return upgradeBack
	case s.next != nil && s.blueGreen && !s.stopped && !published(s.next):
		return s.stepBeside()
	case s.next != nil:
		return s.stepOfNext()
	case s.left() && s.refused:
		return upgradeGoBack
	case s.left():
		return upgradeStart
	case s.stopping: // the job is FINISHED a moment before its stop has ended
		return upgradeStop
	case api.Terminal(s.old.State):
		return upgradeNoJob
	case s.checked && s.blueGreen:
		return upgradeFollow
	case s.checked:
		return upgradeStop
	}
	return upgradeCheck
}

// left reports whether the old job has left the state for the next one.
func (s upgradeSeen) left() bool {
	return s.stopped || s.install && !s.blueGreen && !s.stopping && api.Terminal(s.old.State)
}

// restoreMode returns who owns that state afterwards. Unless this upgrade has stopped the job, it may be a user's savepoint.
func (s upgradeSeen) restoreMode() string {
	if s.install && !s.stopped {
		return ""
	}
	return api.RestoreClaim
}

// stepBeside is step while the next job follows the old one, which is not stopped.
func (s upgradeSeen) stepBeside() upgradeStep {
	switch {
	case s.stopping: // a stop can't be taken back
		return upgradeStop
	case api.Terminal(s.old.State): // the cluster cancels the next job
		return upgradeNoJob
	case api.Terminal(s.next.State):
		return upgradeStays
	case s.late || programFailed(s.next):
		return upgradeCancel
	case s.next.State != api.StateRunning:
		return upgradeWatch
	case s.caughtUp:
		return upgradeStop
	}
	return upgradeCatchUp
}

// upgradeRounds chooses the moment for the stop of the old job. In a round that job takes a checkpoint, and the next job reaches it.
// The output pauses for about one more round.
type upgradeRounds struct {
	first time.Duration // from the start of the next job to the end of the first round
	last  time.Duration // that the last round took
	extra int           // rounds since the next job has had time to settle
}

// caughtUp takes in a round that has ended at age, counted from the start of the next job, and reports whether it is the last: the
// second short one in a row. After its start the next job copies and merges its state in the background, and gets twice the time
// of the start for that, a minute at most. Then ever longer rounds count as short: on some stores checkpoints are never fast.
func (r *upgradeRounds) caughtUp(age, took time.Duration) bool {
	const short, longest = 0.08, 10 // seconds
	before := r.last
	if r.last = took; r.first == 0 {
		r.first = age
		return false
	}
	if age > r.first+min(2*r.first, time.Minute) {
		r.extra++
	}
	return max(before, took).Seconds() <= min(longest, short*math.Pow(1.3, float64(r.extra)))
}

// published reports whether the next job may have published something.
func published(next *api.Job) bool {
	if next.Follows != nil {
		return next.Follows.Switched
	}
	return next.LastCheckpoint != nil
}

// stepOfNext is step while the next job is the newest.
func (s upgradeSeen) stepOfNext() upgradeStep {
	published, state := published(s.next), s.next.State
	switch {
	case state == api.StateFinished:
		return upgradeDone
	case published && state == api.StateCanceled:
		return upgradeResume
	case published && api.Terminal(state):
		return upgradeEnded
	case published:
		return upgradeDone
	case api.Terminal(state):
		return upgradeGoBack
	case s.late || programFailed(s.next):
		return upgradeCancel
	}
	return upgradeWatch
}

// programFailed reports whether a subtask of the job has failed. Other failures are the cluster's, such as a change of the leader.
func programFailed(j *api.Job) bool { return j.LastFailure != nil && j.LastFailure.Task != "" }
