package history

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
)

// maxRecoveries is the number of recoveries that are kept for a job.
const maxRecoveries = 100

// Recoveries reconstructs how a job has recovered from its failures, using only the job's event
// log. It has two users: the JobMaster adds events as they happen, and the REST API replays the
// stored events of all leaders. The zero value is ready to use.
type Recoveries struct {
	Figures stats.Recoveries

	all            []*recovery // oldest first; only the last one can be in progress
	restarting     time.Time   // when the job left RUNNING; zero while it runs
	accountedUntil time.Time   // time up to which Figures.Spent has been counted
}

// recovery is one recovery with the end times of its phases. The time of a phase that has not ended
// is zero.
type recovery struct {
	api.Recovery
	incident int // number of the incident that began it (api.Incident.Number)
	cause    stats.Cause
	began    time.Time // best estimate of when the failure happened
	delay    time.Duration
	adopted  bool // a new leader took over and can't tell when the job has caught up

	stopped, deployed, opened, result, caughtUp time.Time
}

// InProgress reports whether the job is recovering from a failure.
func (r *Recoveries) InProgress() bool { return r.current() != nil }

func (r *Recoveries) last() *recovery {
	if len(r.all) == 0 {
		return nil
	}
	return r.all[len(r.all)-1]
}

// current returns the recovery in progress, or nil.
func (r *Recoveries) current() *recovery {
	if x := r.last(); x != nil && x.EndedAt == nil {
		return x
	}
	return nil
}

// Add processes the next event of the job's log. It ignores events that are unrelated to
// recoveries.
func (r *Recoveries) Add(e *api.Event) {
	x := r.current()
	switch e.Type {
	case api.EventFailure:
		r.handleFailure(e)
	case api.EventState:
		r.handleState(e)
	case api.EventDeployed:
		if x != nil {
			r.handleDeployment(x, e)
		}
	case api.EventTakenOver:
		if x != nil {
			x.adopted = true
			if !x.opened.IsZero() {
				r.end(x, api.Recovered, e.Time)
			}
		}
	case api.EventFirstResult:
		// The first result may arrive after the recovery has ended, if the recovery did not wait
		// for the job to catch up. So use the last recovery, not the current one.
		if x := r.last(); x != nil && x.result.IsZero() {
			x.result = e.Time
		}
	case api.EventCaughtUp:
		if x != nil {
			x.caughtUp = e.Time
			r.end(x, api.Recovered, e.Time)
		}
	case api.EventEnded:
		if x == nil {
			return
		}
		state := api.Recovered
		if e.State == api.StateFailed || e.State == api.StateCanceled && x.opened.IsZero() {
			state = api.RecoveryFailed
		}
		if e.State == api.StateFinished { // the sources have read all their input
			x.caughtUp = e.Time
		}
		r.end(x, state, e.Time)
	}
}

// handleFailure starts a new recovery, unless the failure belongs to the recovery in progress.
func (r *Recoveries) handleFailure(e *api.Event) {
	in, x := e.Incident, r.current()
	// Older versions of Weir wrote failure events without an Incident.
	if in == nil {
		if x != nil && x.deployed.IsZero() {
			return
		}
		in = &api.Incident{Number: -1}
		if in.Failure.Time = r.restarting; r.restarting.IsZero() {
			in.Failure.Time = e.Time
		}
	}
	switch fatal := in.Failure.Fatal; {
	case in.Number == 0 && !fatal: // the failure caused no restart
		return
	case x == nil:
	case in.Number != 0 && in.Number == x.incident && e.Epoch == x.Epoch:
		// Another region has failed in the same incident, so this is still the same recovery.
		if x.deployed.IsZero() {
			x.stopped = e.Time
		}
		return
	case fatal && x.deployed.IsZero(): // the job can't start again
		x.State, x.Failure.Fatal = api.RecoveryFailed, true
		return
	default:
		r.supersede(x, in.Failure.Time)
	}
	x = &recovery{
		incident: in.Number, cause: causeOf(&in.Failure), delay: time.Duration(in.DelayMS) * time.Millisecond,
		stopped: e.Time,
	}
	x.Recovery = api.Recovery{
		FailedAt: in.Failure.Time, State: api.Recovering, Epoch: e.Epoch, Failure: in.Failure, Summary: summary(e.Text),
		Frame: userFrame(e.Text),
	}
	x.Failure.Cause = e.Text
	if x.began = x.FailedAt; in.SeenAt != nil && in.SeenAt.Before(x.began) {
		x.began = *in.SeenAt
	}
	if in.Failure.Fatal {
		x.State = api.RecoveryFailed
	} else {
		r.Figures.Count[x.cause]++
	}
	r.accountedUntil = x.FailedAt
	r.spend(x, stats.Stopping, e.Time)
	if r.all = append(r.all, x); len(r.all) > maxRecoveries {
		r.all = slices.Clone(r.all[1:])
	}
}

// causeOf returns the kind of a failure.
func causeOf(f *api.Failure) stats.Cause {
	switch {
	case strings.HasPrefix(f.Task, job.AllOn):
		return stats.ProcessLost
	case f.Task != "":
		return stats.SubtaskFailed
	}
	return stats.OtherFailure
}

// supersede ends the recovery x because another failure has happened. at is the time of that
// failure.
func (r *Recoveries) supersede(x *recovery, at time.Time) {
	state := api.Recovered
	if x.opened.IsZero() {
		state = api.RecoveryFailed
		if !x.deployed.IsZero() {
			r.spend(x, stats.Starting, at)
		}
	}
	r.end(x, state, at)
}

// handleDeployment records that some or all subtasks were redeployed during the recovery x.
func (r *Recoveries) handleDeployment(x *recovery, e *api.Event) {
	if !x.opened.IsZero() {
		return // this deployment belongs to a rescale
	}
	n := e.Subtasks
	if n == 0 { // older versions only wrote the number into the text
		_, _ = fmt.Sscanf(e.Text[strings.LastIndex(e.Text, ", ")+1:], "%d subtasks", &n) // on error, n stays 0
	}
	if x.deployed.IsZero() {
		r.spend(x, stats.Delaying, earlier(r.accountedUntil.Add(x.delay), e.Time))
		r.spend(x, stats.Preparing, e.Time)
		x.Replayed = e.Replayed
	} else if x.Replayed != nil {
		x.Replayed = sumOf(x.Replayed, e.Replayed)
	}
	x.deployed, x.adopted = e.Time, false
	x.Subtasks, x.Of, x.Checkpoint = x.Subtasks+n, e.Of, max(x.Checkpoint, e.Checkpoint)
	if x.Of > 0 {
		x.Subtasks = min(x.Subtasks, x.Of) // a new leader may redeploy the same subtasks
	}
}

// sumOf returns the sum of a and b, or nil if either is nil.
func sumOf(a, b *uint64) *uint64 {
	if a == nil || b == nil {
		return nil
	}
	sum := *a + *b
	return &sum
}

// handleState processes a change of the job's state.
func (r *Recoveries) handleState(e *api.Event) {
	if e.State != api.StateRunning {
		if r.restarting.IsZero() {
			r.restarting = e.Time
		}
		return
	}
	r.restarting = time.Time{}
	x := r.current()
	if x == nil || !x.opened.IsZero() {
		return
	}
	x.opened = e.Time
	r.spend(x, stats.Starting, e.Time)
	if x.Replayed == nil || x.adopted { // no EventCaughtUp will follow
		r.end(x, api.Recovered, e.Time)
	}
}

func (r *Recoveries) end(x *recovery, state string, at time.Time) { x.State, x.EndedAt = state, &at }

// spend adds the time between r.accountedUntil and now to the metric of phase p.
func (r *Recoveries) spend(x *recovery, p stats.RecoveryPhase, now time.Time) {
	if x.Failure.Fatal {
		return
	}
	r.Figures.Spent[x.cause][p] += max(0, now.Sub(r.accountedUntil))
	r.accountedUntil = now
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// List returns the recoveries, newest first.
func (r *Recoveries) List() []api.Recovery {
	all := make([]api.Recovery, 0, len(r.all))
	for _, x := range slices.Backward(r.all) {
		v := x.Recovery
		v.Phases = x.phases()
		all = append(all, v)
	}
	return all
}

// phases returns the completed phases of the recovery, each with the time from the failure to the
// end of the phase. These times never decrease. A fast subtask may finish a phase before the
// previous phase is over for all subtasks; both phases are then reported with the same time.
func (x *recovery) phases() []api.RecoveryPhase {
	var delayed time.Time
	if x.delay > 0 && !x.deployed.IsZero() {
		delayed = earlier(x.stopped.Add(x.delay), x.deployed)
	}
	all, ms := []api.RecoveryPhase{}, int64(0)
	for _, p := range []struct {
		name string
		end  time.Time
	}{
		{api.UntilNoticed, x.FailedAt}, {api.UntilStopped, x.stopped}, {api.UntilDelayed, delayed},
		{api.UntilDeployed, x.deployed},
		{api.UntilStateOpened, x.opened}, {api.UntilFirstResult, x.result}, {api.UntilCaughtUp, x.caughtUp},
	} {
		if !p.end.IsZero() {
			ms = max(ms, p.end.Sub(x.began).Milliseconds())
			all = append(all, api.RecoveryPhase{Name: p.name, MS: ms})
		}
	}
	return all
}
