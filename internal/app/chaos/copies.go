package chaos

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/app/localcluster"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/proto/metapb"
)

// coverTimeout is how long copies may make no progress. After a failure they pause for 10 s.
const coverTimeout = time.Minute

// planCopies prepares the test of a job with state.standby-copies=1.
func (t *test) planCopies(effective *config.Effective) {
	keyed := slices.ContainsFunc(t.plan.Operators, func(op *metapb.Operator) bool { return len(op.KeySchema) > 0 })
	switch {
	case !keyed || effective.Get(config.CheckpointStorage) == "jobmanager":
		t.say("the job has no keyed state in files, so it has no standby copies")
		return
	}
	t.report.Copies = &Copies{}
	// The state of a test's input would fit into _metadata, and leave the copies without files.
	if _, typed := t.Settings[config.CheckpointInline.Key]; !typed {
		t.submission.Settings[config.CheckpointInline.Key] = "0"
	}
}

func (t *test) hasCopies() bool { return t.report.Copies != nil }

// awaitCovered returns the status of the job as soon as its copies cover it with the checkpoint that is
// the newest now. It returns nil if giveUp returns true first.
func (r *run) awaitCovered(giveUp func() bool) (*api.Job, error) {
	var newest, remaining uint64
	r.status = nil
	covered := func() bool {
		j := r.status
		if j == nil || j.State != api.StateRunning || j.LastCheckpoint == nil || j.Copies == nil {
			return false
		}
		newest = cmp.Or(newest, j.LastCheckpoint.ID)
		lacks := func(c api.Copy) bool { return c.WorkerPID == 0 || c.Checkpoint < newest }
		return len(j.Copies.Uncovered) == 0 && len(j.Copies.Slots) > 0 && !slices.ContainsFunc(j.Copies.Slots, lacks)
	}
	progressAt, reason := time.Now(), "the job does not report any"
	stuck := func() bool {
		if j := r.status; j != nil && j.Copies != nil {
			if j.Copies.RemainingBytes < remaining {
				progressAt = time.Now()
			}
			remaining, reason = j.Copies.RemainingBytes, j.Copies.Text
		}
		return time.Since(progressAt) > coverTimeout
	}
	switch err := r.await(func() bool { return covered() || giveUp() || stuck() }); {
	case err != nil || giveUp():
		return nil, err
	case !covered():
		return nil, exit.New(exit.CodeInconclusive, "NOT_COVERED", "the standby copies could not be tested: "+reason,
			"to test the job without copies, add -D "+config.StandbyCopies.Key+"=0")
	}
	return r.status, nil
}

// slotsOf maps the index of each slot of a job to one of its subtasks. A finished one is the last
// choice, because it stays behind when the slot moves.
func slotsOf(j *api.Job) map[int]api.Subtask {
	slots := map[int]api.Subtask{}
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			if _, known := slots[s.Index]; !known || s.State != api.StateFinished {
				slots[s.Index] = s
			}
		}
	}
	return slots
}

// copyNear returns a copy of a subtask in the worker that is at the breakpoint, or else any copy.
func copyNear(covered *api.Job, h hit) api.Copy {
	slots := slotsOf(covered)
	i := slices.IndexFunc(covered.Copies.Slots, func(c api.Copy) bool { return slots[c.Subtask].WorkerPID == h.WorkerPID })
	return covered.Copies.Slots[max(i, 0)]
}

// hitCopies causes the fault of a step that needs copies.
func (r *run) hitCopies(s step, h hit) (heal func() error, err error) {
	c := copyNear(r.covered, h)
	host := slotsOf(r.covered)[c.Subtask].Host
	switch s.action {
	case hitCopyWorker:
		return localcluster.Worker(c.WorkerPID).Injure(s.injury)
	case loseCopyHost:
		return r.cluster.LoseHost(c.Host)
	case loseBothHosts:
		// The job needs the slots of two hosts, so one is replaced immediately.
		replace, err := r.cluster.LoseHost(c.Host)
		if err == nil {
			heal, err = r.cluster.LoseHost(host)
		}
		if err != nil {
			return nil, err
		}
		return heal, replace()
	}
	return r.cluster.LoseHost(host)
}

// countTakeovers notes where the subtasks of a lost host have continued.
func (r *run) countTakeovers(h hit) error {
	r.status = nil
	if err := r.await(func() bool { return r.status != nil }); err != nil && !errors.Is(err, errFinished) {
		return fmt.Errorf("find the subtasks of the lost host: %w", err)
	}
	before, now := slotsOf(r.covered), slotsOf(r.status)
	lost := before[copyNear(r.covered, h).Subtask].Host
	for _, c := range r.covered.Copies.Slots {
		if before[c.Subtask].Host != lost {
			continue
		}
		r.report.Copies.LostSlots++
		if now[c.Subtask].TaskManagerID == c.TaskManager {
			r.report.Copies.TakenOver++
		}
	}
	return nil
}
