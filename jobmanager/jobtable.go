package jobmanager

import (
	"fmt"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/proto/metapb"
)

// jobPhase is the phase of a job in the dispatcher. Package execgraph has the state that users see.
type jobPhase uint8

const (
	jobUnknown    jobPhase = iota // the job has no entry
	jobBroken                     // it is persisted, but its JobMaster could not be started
	jobAdopting                   // its JobMaster waits for the TaskManagers to report
	jobRunning                    // its JobMaster runs it, or cleans up after it
	jobEnded                      // it has a result and no JobMaster
	jobForgetting                 // its binary and its HA metadata are being deleted
	jobPhases
)

func (p jobPhase) String() string {
	return [jobPhases]string{"unknown", "broken", "adopting", "running", "ended", "forgetting"}[p]
}

// jobTransitions lists every transition that is possible; all others are bugs. A job stays broken
// or ended if another attempt to start its JobMaster fails. An ended job gets a JobMaster only to
// finish the clean-up that an earlier leader began.
var jobTransitions = [jobPhases][]jobPhase{
	jobUnknown:    {jobBroken, jobAdopting, jobRunning, jobEnded},
	jobBroken:     {jobBroken, jobAdopting, jobRunning},
	jobAdopting:   {jobRunning, jobEnded},
	jobRunning:    {jobEnded},
	jobEnded:      {jobEnded, jobRunning, jobForgetting},
	jobForgetting: {jobEnded, jobUnknown},
}

// jobEntry is what the dispatcher knows about a job. A field is set only in the phases beside it.
type jobEntry struct {
	phase   jobPhase
	master  *jobmaster.Master // adopting, running
	state   *ha.JobState      // broken, ended, forgetting: the HA metadata, as far as it is readable
	cause   error             // broken: why the JobMaster could not be started
	view    *api.Job          // ended: the final REST view, if the job ended under this leader
	expired bool              // ended: hidden from job lists, but its metadata is still needed
	// plan caches the plan of an ended job that is held or has named a poison record. A large one is in the store.
	plan *metapb.Plan
}

// accepted returns the job's metadata as it was accepted, or nil unless the job has a JobMaster or
// is in the phase jobEnded.
func (e *jobEntry) accepted() *metapb.JobRecord {
	switch e.phase {
	case jobAdopting, jobRunning:
		return e.master.Accepted()
	case jobEnded:
		return e.state.Record
	}
	return nil
}

// jobTable holds the jobs of the cluster. Only set adds, replaces or removes an entry.
type jobTable struct {
	byID map[job.ID]*jobEntry
	// active has the sorted ids of the broken, adopting and running jobs. It keeps frequent events,
	// such as heartbeats, from scanning thousands of ended jobs.
	active []job.ID
}

// get returns the entry of a job. If there is none, the result has the phase jobUnknown.
func (t *jobTable) get(id job.ID) *jobEntry {
	if e := t.byID[id]; e != nil {
		return e
	}
	return &jobEntry{}
}

// set moves a job to the phase of e, and replaces its entry. It panics on an illegal transition.
func (t *jobTable) set(id job.ID, e *jobEntry) {
	if from := t.get(id).phase; !slices.Contains(jobTransitions[from], e.phase) {
		panic(fmt.Sprintf("weir: BUG: job %s goes from %v to %v", id, from, e.phase))
	}
	t.byID[id] = e
	switch i, active := slices.BinarySearch(t.active, id); {
	case e.phase == jobUnknown:
		delete(t.byID, id)
	case e.phase < jobEnded && !active:
		t.active = slices.Insert(t.active, i, id)
	case e.phase == jobEnded && active:
		t.active = slices.Delete(t.active, i, i+1)
	}
}

// activeIn returns the sorted ids of the jobs in p, which must be a phase before jobEnded.
func (t *jobTable) activeIn(p jobPhase) []job.ID {
	return slices.DeleteFunc(slices.Clone(t.active), func(id job.ID) bool { return t.byID[id].phase != p })
}

// masters returns the JobMasters, sorted by job id.
func (t *jobTable) masters() (all []*jobmaster.Master) {
	for _, id := range t.active {
		if m := t.byID[id].master; m != nil {
			all = append(all, m)
		}
	}
	return all
}

// records returns the result of accepted for each job.
func (t *jobTable) records() map[string]*metapb.JobRecord {
	all := make(map[string]*metapb.JobRecord, len(t.byID))
	for id, e := range t.byID {
		all[string(id)] = e.accepted()
	}
	return all
}

// endedState returns the HA metadata of a job in the phase jobEnded, and nil for any other job.
func (t *jobTable) endedState(id job.ID) *ha.JobState {
	if e := t.get(id); e.phase == jobEnded {
		return e.state
	}
	return nil
}

// endedStates returns the HA metadata of all jobs in the phase jobEnded.
func (t *jobTable) endedStates() map[job.ID]*ha.JobState {
	all := make(map[job.ID]*ha.JobState, len(t.byID))
	for id, e := range t.byID {
		if e.phase == jobEnded {
			all[id] = e.state
		}
	}
	return all
}
