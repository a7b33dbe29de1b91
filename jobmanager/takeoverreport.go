package jobmanager

import (
	"sync"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// takeoverReport tracks how a new leader takes over running jobs, for the log and the REST API. It
// is safe for concurrent use.
type takeoverReport struct {
	mu    sync.Mutex
	r     api.Takeover
	began time.Time
}

func newTakeoverReport(epoch uint64) *takeoverReport {
	return &takeoverReport{r: api.Takeover{Epoch: epoch}, began: time.Now()}
}

// addJob counts a job that is waiting for its TaskManagers to report.
func (r *takeoverReport) addJob() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.r.Jobs++
	r.r.Open++
}

// observeLeaderless records for how many milliseconds a registering TaskManager was without a
// leader. It ignores the value if open is false, which means that the takeover is already over.
func (r *takeoverReport) observeLeaderless(leaderless uint64, open bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if open {
		r.r.LeaderlessMS = max(r.r.LeaderlessMS, int64(leaderless))
	}
}

// finishJob records that a job has been taken over, with its numbers of adopted and restarted
// subtasks.
func (r *takeoverReport) finishJob(adopted, restarted int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.r.Open--
	r.r.Adopted += adopted
	r.r.Restarted += restarted
	r.r.TookMS = max(1, time.Since(r.began).Milliseconds())
}

// view returns a copy of the report, or nil if there were no jobs to take over.
func (r *takeoverReport) view() *api.Takeover {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.r.Jobs == 0 {
		return nil
	}
	v := r.r
	return &v
}

// awaitsTaskManagers reports whether the TaskManagers of the previous leader still have time to
// register. Any goroutine may call it.
func (d *Dispatcher) awaitsTaskManagers() bool {
	return time.Since(d.takeover.began) < d.manager.cfg.AdoptionTimeout
}

// takenOver records how many subtasks of a job were adopted and how many restart. After the last
// job it logs a summary.
func (d *Dispatcher) takenOver(id job.ID, adopted, restarted int) {
	e := d.jobTable.get(id)
	if e.phase != jobAdopting {
		return
	}
	d.jobTable.set(id, &jobEntry{phase: jobRunning, master: e.master})
	d.takeover.finishJob(adopted, restarted)
	if v := d.takeover.view(); v.Open == 0 {
		d.log.Info("jobs taken over", "jobs", v.Jobs, "adopted", v.Adopted, "restarted", v.Restarted,
			"leaderless_ms", v.LeaderlessMS, "took_ms", v.TookMS)
	}
}
