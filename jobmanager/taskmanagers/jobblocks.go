package taskmanagers

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// This file blocks a host, or a pair of hosts, for one job. The job itself may be the cause of its
// failures, so such a block never affects another job.

// JobFailed reports a failure of a job that its host may have caused.
type JobFailed struct {
	Job         job.ID
	TaskManager string
	Peer        string // if a link has failed: the TaskManager at its other end
	// Local is set if the fault may be confined to the TaskManager, so that another one on the same host
	// is worth a try.
	Local bool
	// Proof, if set, says why the failure need not repeat before the job moves.
	Proof string
}

// JobRecovered reports that a job has completed a checkpoint on these TaskManagers after a JobFailed.
type JobRecovered struct {
	Job          job.ID
	TaskManagers []string
	Skipped      bool // it has skipped a record to get there
}

// JobUpgraded passes the blocks of a job on to its successor, unless that has its own.
type JobUpgraded struct{ Old, New job.ID }

// JobEnded removes the blocks of a job.
type JobEnded struct{ Job job.ID }

// BlockJob replaces the blocks of a job in the Pool. The newest comes first.
type BlockJob struct {
	Job    job.ID
	Blocks []*metapb.JobBlock
}

func (JobFailed) placementEvent()    {}
func (JobRecovered) placementEvent() {}
func (JobUpgraded) placementEvent()  {}
func (JobEnded) placementEvent()     {}
func (BlockJob) placementEffect()    {}

const (
	// failuresInRow is the number of failures at one location, without a checkpoint between them, that
	// block it.
	failuresInRow = 2
	// quickMoves is the number of blocks after which a job that still fails needs twice as many failures
	// for each further one. It is probably at fault itself, and each move preloads its state.
	quickMoves = 2
	// maxJobBlocks limits the blocks of a job, because they are persisted.
	maxJobBlocks = 16
	// maxJobFailures limits the failures that are kept for a job that restarts without a delay.
	maxJobFailures = 64
)

type location = metapb.JobBlock_Location

// jobFailures holds the recent failures and the blocks of one job.
type jobFailures struct {
	recent       []jobFailure
	failingSince time.Time // the first failure since the last checkpoint, or zero
	moves        int       // blocks since the last checkpoint
	blocks       []*metapb.JobBlock
	sent         []*metapb.JobBlock // those of the last BlockJob
}

type jobFailure struct {
	at        time.Time
	locations []*location
	recovered bool // a checkpoint has completed since
}

func sameLocations(a, b []*location) bool {
	return slices.EqualFunc(a, b, func(x, y *location) bool { return proto.Equal(x, y) })
}

func (c *Placement) job(id job.ID) *jobFailures {
	if c.jobs[id] == nil {
		c.jobs[id] = &jobFailures{}
	}
	return c.jobs[id]
}

// locate returns the sorted locations of a failure, or nil if one of its TaskManagers has left.
func (c *Placement) locate(e JobFailed) (all []*location) {
	ids := []string{e.TaskManager}
	if e.Peer != "" {
		ids = append(ids, e.Peer)
		slices.Sort(ids)
	}
	for _, id := range ids {
		tm := c.registered[id]
		if tm == nil {
			return nil
		}
		at := &location{Host: tm.host}
		if e.Local {
			at.TaskmanagerId = id
		}
		all = append(all, at)
	}
	return all
}

func (c *Placement) jobFailed(now time.Time, e JobFailed) {
	at := c.locate(e)
	if c.cfg.Failures <= 0 || at == nil {
		return
	}
	j := c.job(e.Job)
	j.failingSince = cmp.Or(j.failingSince, now)
	j.recent = slices.DeleteFunc(j.recent, func(f jobFailure) bool { return now.Sub(f.at) > c.cfg.Window })
	j.recent = append(j.recent[max(0, len(j.recent)-maxJobFailures+1):], jobFailure{at: now, locations: at})
	reason := cmp.Or(e.Proof, c.repetition(j, at))
	if reason == "" {
		return
	}
	j.moves++
	j.recent = slices.DeleteFunc(j.recent, func(f jobFailure) bool { return sameLocations(f.locations, at) })
	j.blocks = slices.DeleteFunc(j.blocks, func(b *metapb.JobBlock) bool { return sameLocations(b.Locations, at) })
	j.blocks = slices.Insert(j.blocks[:min(len(j.blocks), maxJobBlocks-1)], 0, &metapb.JobBlock{
		JobId: string(e.Job), Locations: at, Reason: reason, SinceMs: now.UnixMilli(),
		UntilMs: now.Add(c.cfg.Block).UnixMilli(),
	})
}

// repetition returns the reason for a block if the job has failed at the locations too often, or "".
func (c *Placement) repetition(j *jobFailures, at []*location) string {
	all, inRow := 0, 0
	for _, f := range j.recent {
		if !sameLocations(f.locations, at) {
			continue
		}
		if all++; !f.recovered {
			inRow++
		}
	}
	switch doublings := max(0, j.moves-quickMoves+1); {
	case inRow>>doublings >= failuresInRow:
		return fmt.Sprintf("the job has failed there %d times in a row", inRow)
	case all > inRow && all >= c.cfg.Failures:
		return fmt.Sprintf("the job has failed there %d times within %v", all, c.cfg.Window)
	}
	return ""
}

// jobRecovered lifts the blocks of the locations at which the job works. If it had failed there too, or
// at a poison record, no host was to blame for the failures of its code.
func (c *Placement) jobRecovered(e JobRecovered) {
	j := c.job(e.Job)
	unused := func(at *location) bool {
		return !slices.ContainsFunc(e.TaskManagers, func(id string) bool {
			tm := c.registered[id]
			return id == at.TaskmanagerId || at.TaskmanagerId == "" && tm != nil && tm.host == at.Host
		})
	}
	ofCode := func(at []*location) bool { return len(at) == 1 && at[0].TaskmanagerId == "" }
	inUse := func(b *metapb.JobBlock) bool { return !slices.ContainsFunc(b.Locations, unused) }
	ownFault := e.Skipped || slices.ContainsFunc(j.blocks, func(b *metapb.JobBlock) bool { return ofCode(b.Locations) && inUse(b) })
	for i, f := range j.recent {
		ownFault = ownFault || !f.recovered && ofCode(f.locations) && !unused(f.locations[0])
		j.recent[i].recovered = true
	}
	j.blocks = slices.DeleteFunc(j.blocks, func(b *metapb.JobBlock) bool {
		return inUse(b) || ownFault && ofCode(b.Locations) && (e.Skipped || b.SinceMs >= j.failingSince.UnixMilli())
	})
	j.failingSince, j.moves = time.Time{}, 0
}

func (c *Placement) jobUpgraded(e JobUpgraded) {
	successor := c.job(e.New)
	if len(successor.blocks) > 0 {
		return
	}
	for _, b := range c.ConfirmedJobBlocks() {
		if b.JobId != string(e.Old) {
			continue
		}
		b = proto.CloneOf(b)
		b.JobId = string(e.New)
		successor.blocks = append(successor.blocks, b)
	}
}

// Concerns reports whether one of the locations of b is on the host.
func Concerns(b *metapb.JobBlock, host string) bool {
	return slices.ContainsFunc(b.Locations, func(at *location) bool { return at.Host == host })
}

func (c *Placement) deleteJobBlocks(del func(*metapb.JobBlock) bool) {
	for _, j := range c.jobs {
		j.blocks = slices.DeleteFunc(j.blocks, del)
	}
}

// appendJobBlocks appends a BlockJob for each job whose blocks have changed.
func (c *Placement) appendJobBlocks(effects []PlacementEffect) []PlacementEffect {
	for _, id := range slices.Sorted(maps.Keys(c.jobs)) {
		j := c.jobs[id]
		if !slices.Equal(j.blocks, j.sent) {
			j.sent = slices.Clone(j.blocks)
			effects = append(effects, BlockJob{id, j.sent})
		}
		if len(j.blocks) == 0 && len(j.recent) == 0 {
			delete(c.jobs, id)
		}
	}
	return effects
}

// ConfirmedJobBlocks returns the blocks of the jobs that have recovered elsewhere. The blocks of a
// job that still fails say nothing about its hosts.
func (c *Placement) ConfirmedJobBlocks() []*metapb.JobBlock {
	return slices.DeleteFunc(c.Exclusions().JobBlocks, func(b *metapb.JobBlock) bool {
		since := c.jobs[job.ID(b.JobId)].failingSince
		return !since.IsZero() && b.SinceMs >= since.UnixMilli()
	})
}
