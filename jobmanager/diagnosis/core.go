package diagnosis

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
)

// Event is an input to Step.
type Event interface{ diagnosisEvent() }

// Deployed reports that a region gets new attempts, in the mode that State has after this event.
type Deployed struct {
	Region int
}

// Behind follows Deployed, if it is known how many records the region's sources had read beyond the
// restored checkpoint.
type Behind struct {
	Region  int
	Records uint64
}

// Failed reports that the code of an operator has failed, as the first failure of its region.
type Failed struct {
	Attempt
	Record *metapb.FailedRecord
	Fatal  bool // the job fails, unless the effect is Excuse
	// Stale is set during a takeover, when the previous leader may have seen the same failure.
	Stale bool
	// Skips lists the skips of the job's lineage.
	Skips []*metapb.Skip
}

// WorkerEnded reports that a worker has ended while its TaskManager has not. With KIND_HANG, the
// worker may still run, if the function has returned after its cancellation.
type WorkerEnded struct {
	Attempts []Attempt // of the regions that ran in it
	// Kind is KIND_UNSPECIFIED if the end may have nothing to do with the program, as after a signal.
	Kind    metapb.FailedRecord_Kind
	Records []*metapb.FailedRecord
}

// Attempt describes the attempt of a region that has failed.
type Attempt struct {
	Region   int
	Running  time.Time // when it began to process records; zero if it has not
	Restarts int       // of the job
	// TaskManager and Host tell where it has failed. Movable is set if other hosts have room for the job.
	TaskManager, Host string
	Movable           bool
}

// Progress reports how far the sources of the careful regions have got since their deployment.
type Progress struct {
	Sources []SourceProgress
	Cleared []string // ids of records on trial whose operator has processed a later record
}

// SourceProgress has the counters of one subtask of a source.
type SourceProgress struct {
	Region        int
	Records       uint64
	Idle, Working time.Duration
}

// CheckpointCompleted reports a checkpoint.
type CheckpointCompleted struct {
	TriggeredAt time.Time
	// Passed is the id of the record that was named at the deployment, if a source has read it before
	// the checkpoint's barrier.
	Passed string
}

// CheckpointExpired reports that a checkpoint has timed out.
type CheckpointExpired struct{}

// Skipped reports that a user's skip of a record is persisted.
type Skipped struct{ Poison *metapb.Poison }

// SkipConfirmed reports that the skip of the record on trial with this id is persisted.
type SkipConfirmed struct{ ID string }

// InputEnded reports that all records have passed the job, and only its last checkpoint is left.
type InputEnded struct{}

func (SkipConfirmed) diagnosisEvent()       {}
func (InputEnded) diagnosisEvent()          {}
func (Deployed) diagnosisEvent()            {}
func (Behind) diagnosisEvent()              {}
func (Failed) diagnosisEvent()              {}
func (WorkerEnded) diagnosisEvent()         {}
func (Progress) diagnosisEvent()            {}
func (CheckpointCompleted) diagnosisEvent() {}
func (CheckpointExpired) diagnosisEvent()   {}
func (Skipped) diagnosisEvent()             {}

// Effect is an action that the JobMaster must execute.
type Effect interface{ diagnosisEffect() }

// Persist asks for State to be written to the HA store before the next deployment.
type Persist struct{}

// Report is a line for the job's events. It has none of the users' data.
type Report struct{ Text string }

// Explain is a line to add to the failure that the event has reported.
type Explain struct{ Text string }

// Excuse exempts the failure that the event has reported from the restart strategy.
type Excuse struct{}

// Skip asks for an automatic skip to be persisted before the next deployment.
type Skip struct {
	Poison *metapb.Poison
	// Tried is set if the record is on trial, and Unproven if no later record has cleared it.
	Tried, Unproven bool
}

// Try tells that the record of the failure that the event has reported is on trial.
type Try struct{}

// Restart restarts a region without a delay, so that a skip takes effect.
type Restart struct{ Region int }

// FailOver fails all regions, which shows whether a subtask is stuck. If Excused is set, the
// restart strategy does not apply.
type FailOver struct{ Excused bool }

// TryElsewhere moves the job off the host of a TaskManager, which shows whether that host or a record
// is to blame.
type TryElsewhere struct{ TaskManager string }

// TakeCheckpoint asks for a checkpoint ahead of the periodic one.
type TakeCheckpoint struct{}

// EndCareful returns all workers to their normal speed.
type EndCareful struct{}

func (Persist) diagnosisEffect()        {}
func (Report) diagnosisEffect()         {}
func (Explain) diagnosisEffect()        {}
func (Excuse) diagnosisEffect()         {}
func (Skip) diagnosisEffect()           {}
func (TryElsewhere) diagnosisEffect()   {}
func (Try) diagnosisEffect()            {}
func (Restart) diagnosisEffect()        {}
func (FailOver) diagnosisEffect()       {}
func (TakeCheckpoint) diagnosisEffect() {}
func (EndCareful) diagnosisEffect()     {}

// Config holds the settings of a Core.
type Config struct {
	Regions     int  // number of failover regions
	MaxPerHour  int  // restart-strategy.skip-records.max-per-hour
	Checkpoints bool // the job takes periodic checkpoints
	// Stateful has the uids of the operators that have keyed state, or are downstream of one that has.
	Stateful map[string]bool
	// Plan is the job's plan, for SkipWarning.
	Plan *metapb.Plan
}

// Core is the diagnosis of one job under one leader. It belongs to the JobMaster's goroutine.
type Core struct {
	cfg      Config
	state    *metapb.Diagnosis
	attempts []attempt // by region
	// checkpointed is when the newest checkpoint was triggered.
	checkpointed time.Time
	deployedAt   time.Time
	failedAt     time.Time // when an operator or a worker last failed; see notePlace
	// expired counts the checkpoints that have timed out since the last one that has completed.
	expired int
	stalled bool // a checkpoint has timed out since the last deployment
	probing bool // FailOver was emitted, and no stuck subtask is known yet
	replay  replay
	// automatic has the times of this leader's effects Skip by record id, also of those that are not
	// persisted.
	automatic map[string]time.Time
	excused   int // failures that were excused without a skip

	now     time.Time // of the current Step
	effects []Effect
}

// attempt describes the current attempts of a region.
type attempt struct {
	careful, exclusive bool
	again              *uint64
	ignored            bool // a skip has replaced it
	failed             bool // an operator has failed, so that subtasks are being cancelled
	ended              bool // one of its workers has ended
}

// New returns a Core that continues from the state that an earlier leader has persisted, which may
// be nil.
func New(cfg Config, persisted *metapb.Diagnosis) *Core {
	c := &Core{
		cfg: cfg, state: &metapb.Diagnosis{}, attempts: make([]attempt, cfg.Regions), automatic: map[string]time.Time{},
	}
	proto.Merge(c.state, persisted)
	for i := range c.attempts {
		c.attempts[i] = attempt{careful: c.state.Careful, exclusive: c.state.Exclusive}
	}
	return c
}

// Inherit returns the state with which a job begins that runs the program of a FAILED job again. It
// is careful unless a replay can't tell more, because a fatal error or a strict restart strategy
// allows no second attempt. skipped tells whether the named record was skipped.
func Inherit(failed *metapb.Diagnosis, skipped bool) *metapb.Diagnosis {
	if len(failed.GetPlaces()) == 0 || skipped || failed.Named.GetRecord().GetKind() == metapb.FailedRecord_KIND_DECODE {
		return nil
	}
	d := proto.CloneOf(failed)
	d.Careful, d.Named, d.OnTrial = true, nil, nil
	return d
}

// MayFind reports whether a job that inherits the state of a FAILED job may name a record. It may not
// if no failure was about a record.
func MayFind(failed *metapb.Diagnosis) bool {
	return len(failed.GetPlaces()) > 0
}

// State returns the state, which the caller must not modify or keep.
func (c *Core) State() *metapb.Diagnosis { return c.state }

// Step applies an event that happened at now, and returns the effects.
func (c *Core) Step(now time.Time, e Event) []Effect {
	c.now, c.effects = now, nil
	switch e := e.(type) {
	case Deployed:
		c.deployed(e)
	case Behind:
		c.attempts[e.Region].again = &e.Records
	case Failed:
		c.failed(e)
	case WorkerEnded:
		c.workerEnded(e)
	case Progress:
		c.progress(e)
	case CheckpointCompleted:
		c.checkpointCompleted(e)
	case CheckpointExpired:
		c.checkpointExpired()
	case Skipped:
		c.skipped(e.Poison)
		c.emit(Restart{int(e.Poison.Region)})
	case SkipConfirmed:
		c.skipConfirmed(e.ID)
	case InputEnded:
		c.replay.ended = true
		c.judgeTrials(nil, true)
	default:
		panic(fmt.Sprintf("weir: BUG: diagnosis event %T", e))
	}
	return c.effects
}

func (c *Core) emit(effects ...Effect) { c.effects = append(c.effects, effects...) }

func (c *Core) deployed(e Deployed) {
	if c.state.Careful && c.probing {
		c.endCareful("no function is stuck")
	}
	c.attempts[e.Region] = attempt{careful: c.state.Careful, exclusive: c.state.Exclusive}
	c.deployedAt, c.stalled, c.probing, c.replay = c.now, false, false, replay{}
}

// skipped ends the search after a skip. The attempt that still runs may fail at the record again,
// which must not name it again.
func (c *Core) skipped(p *metapb.Poison) {
	c.attempts[p.Region].ignored = true
	c.endCareful("")
}

// endCareful returns to the normal mode and withdraws the name. The places stay until the next
// checkpoint, so that one more failure there is enough to return to careful mode. While a record
// is on trial, the job stays careful.
func (c *Core) endCareful(why string) {
	s := c.state
	s.Named, c.excused, c.probing = nil, 0, false
	if len(s.OnTrial) > 0 {
		c.emit(Persist{})
		return
	}
	if c.state.Careful {
		c.emit(EndCareful{})
	}
	if why != "" {
		c.emit(Report{"the careful replay has ended: " + why})
	}
	c.state = &metapb.Diagnosis{Places: s.Places, Hosts: s.Hosts, Doubt: s.Doubt, LastPlace: s.LastPlace, RanMs: s.RanMs}
	for i := range c.attempts {
		c.attempts[i].careful, c.attempts[i].exclusive = false, false
	}
	c.emit(Persist{})
}

// MaySkip returns the named record if the user may skip it. id is the record that the user has
// seen.
func MaySkip(job string, d *metapb.Diagnosis, id string) (*metapb.Poison, error) {
	r, describe := d.GetNamed().GetRecord(), advice.Describe(job).String()
	switch {
	case r == nil && d.GetCareful():
		return nil, api.NewError(api.ErrConflict, "NO_POISON_RECORD", fmt.Sprintf(
			"job %s is replaying its input carefully, and has not named a record yet", job), describe)
	case r == nil:
		return nil, api.NewError(api.ErrConflict, "NO_POISON_RECORD", fmt.Sprintf(
			"job %s has no record to skip: none is named, or a checkpoint has passed it", job), describe)
	case r.Source == nil:
		return nil, api.NewError(api.ErrConflict, "RECORD_UNTRACED", fmt.Sprintf(
			"the failure of operator %q can't be traced to one source record, so none is skipped: %s", r.Uid, r.Untraced),
			advice.ReplaceFailing(job).String(), describe)
	case poison.ID(r.Source) != id:
		return nil, api.NewError(api.ErrConflict, "OTHER_POISON_RECORD", fmt.Sprintf(
			"job %s fails at record %s, not at %.40q", job, poison.ID(r.Source), id), describe)
	}
	return d.Named, nil
}
