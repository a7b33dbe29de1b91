package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// observation is the state that the operator has observed for one WeirJob name.
type observation struct {
	weirJob *WeirJob // nil if the WeirJob was deleted
	upgrade upgrade

	unavailable error        // error from the Weir cluster; if set, the fields below are unknown
	job         *api.Job     // newest job of this name; nil if the name is not installed
	upgrading   *api.Upgrade // in progress on the cluster, with or without a Kubernetes Job
	ending      bool         // the job has ended, and its snapshot is not known yet
	snapshot    string       // snapshot that the job has left, if it has ended
	stopping    bool
	stopFailed  error // error of the last attempt to stop the job
	// finishedAfterFailedUpgrade is set if the job ended after the last upgrade had failed to
	// replace it.
	finishedAfterFailedUpgrade bool
}

// action is what the operator does next.
type action string

const (
	nothing       action = ""
	createUpgrade action = "create"
	deleteUpgrade action = "delete"
	stopJob       action = "stop"
)

// reason is the Reason that all conditions of a WeirJob share.
type reason string

const (
	reasonRunning        reason = "Running"
	reasonFinished       reason = "Finished"
	reasonSuspended      reason = "Suspended"
	reasonUpgrading      reason = "Upgrading"
	reasonStarting       reason = "Starting"
	reasonStopping       reason = "Stopping"
	reasonNoSlots        reason = "WaitingForSlots"
	reasonUpgradeBlocked reason = "UpgradeBlocked"
	reasonUpgradeFailed  reason = "UpgradeFailed"
	reasonStopFailed     reason = "StopFailed"
	reasonFailing        reason = "JobFailing"
	reasonEnded          reason = "JobEnded"
	reasonLost           reason = "JobLost"
	reasonUnavailable    reason = "ClusterUnavailable"
)

// Exactly one of these conditions is true.
const (
	ready       = "Ready"
	progressing = "Progressing"
	degraded    = "Degraded"
	suspended   = "Suspended"
)

// condition returns the type of the condition that is true for this reason.
func (r reason) condition() string {
	switch r {
	case reasonRunning, reasonFinished:
		return ready
	case reasonSuspended:
		return suspended
	case reasonUpgrading, reasonStarting, reasonStopping, reasonNoSlots:
		return progressing
	}
	return degraded
}

// decision is the next action, with the reason and message for the status.
type decision struct {
	action  action
	reason  reason
	message string
}

func (s observation) live() bool { return s.job != nil && !api.Terminal(s.job.State) }

// step decides on the next action. It waits for an upgrade in progress, because only the outcome of
// the upgrade determines which job must be stopped or replaced.
func (s observation) step() decision {
	w, u := s.weirJob, s.upgrade
	switch {
	case s.unavailable != nil:
		return decision{nothing, reasonUnavailable, fmt.Sprintf("%v; see the logs of the JobManagers' pods", s.unavailable)}
	case s.stopping:
		return decision{nothing, reasonStopping, "the job is being stopped with a savepoint"}
	case s.upgrading != nil:
		return decision{
			nothing, reasonUpgrading,
			fmt.Sprintf("the upgrade is in phase %s; %v", s.upgrading.Phase, advice.Describe(s.upgrading.OldJob).For("show it")),
		}
	case s.ending:
		return decision{nothing, reasonStopping, "the job has ended, and is being cleaned up"}
	case w == nil:
		return s.stepToStop()
	case u.phase == deleting, u.outdated && u.phase == running:
		return decision{nothing, reasonUpgrading, "waiting for the end of the previous upgrade"}
	case u.outdated:
		return decision{deleteUpgrade, reasonUpgrading, "waiting for the end of the previous upgrade"}
	case w.Spec.Suspended:
		return s.stepToStop()
	case s.lost() != "":
		return decision{nothing, reasonLost, s.lost()}
	case u.phase == succeeded:
		return s.stepInstalled()
	case u.phase == absent && s.finished():
		return s.stepFinished()
	case u.phase == waiting && s.finishedDuringUpgrade(): // the cluster would refuse it
		return decision{deleteUpgrade, reasonUpgrading, "the job has finished before its upgrade has begun"}
	case u.phase == failed:
		if c := meta.FindStatusCondition(w.Status.Conditions, degraded); u.problem == "" && c != nil &&
			reason(c.Reason) == reasonUpgradeFailed {
			return decision{nothing, reasonUpgradeFailed, c.Message} // the pod was deleted
		}
		return decision{nothing, reasonUpgradeFailed, cmp.Or(u.problem, "the upgrade has failed") + "; " + s.retry()}
	case u.phase == waiting && u.problem != "":
		return decision{nothing, reasonUpgradeBlocked, u.problem}
	}
	return s.stepUpgrade()
}

// stepUpgrade creates the Kubernetes Job for this generation, or waits for it.
func (s observation) stepUpgrade() decision {
	d := decision{nothing, reasonUpgrading, "see the log and the events of the Kubernetes Job " + upgradeName(s.weirJob)}
	if s.upgrade.phase == absent {
		d.action = createUpgrade
	}
	return d
}

func (s observation) finished() bool { return s.jobStatus().finished() }

// finished reports whether the job has reached the end of its input. A stopped job is also
// FINISHED, but has left a snapshot.
func (st status) finished() bool { return st.State == api.StateFinished && st.Snapshot == "" }

func (s observation) retry() string {
	return advice.RetryWeirJob(s.weirJob.Namespace, upgradeName(s.weirJob)).String()
}

// stepToStop decides on the next action for a job that must not run. The operator never cancels a
// job, because that may delete its state.
func (s observation) stepToStop() decision {
	switch {
	case !s.live():
		return decision{nothing, reasonSuspended, "no job runs"}
	case s.stopFailed != nil:
		return decision{stopJob, reasonStopFailed, stopFailure(s.job.ID, s.stopFailed)}
	}
	return decision{stopJob, reasonStopping, "the job is being stopped with a savepoint"}
}

func stopFailure(id string, err error) string {
	return fmt.Sprintf("%v; trying again. There is another way, but %v", err, advice.CancelWeirJob(id))
}

// stepInstalled decides on the next action after the upgrade for this generation has succeeded.
func (s observation) stepInstalled() decision {
	j, now := s.job, s.jobStatus()
	switch {
	case s.finished():
		return decision{nothing, reasonFinished, "the job has reached the end of its input"}
	case now.State == api.StateFinished:
		return decision{
			deleteUpgrade, reasonUpgrading, "the job was stopped, and is started again; to stop it, set suspended",
		}
	case !s.live():
		return decision{
			nothing, reasonEnded,
			fmt.Sprintf("the job is %s%s; %s", cmp.Or(now.State, "gone"), lastFailure(j), s.retry()),
		}
	case j.Slots != nil || slotsWanted(j) > j.Parallelism:
		return decision{
			nothing, reasonNoSlots,
			fmt.Sprintf("the job wants %d slots and has fewer. If that lasts, raise taskManager.maxReplicas, "+
				"or look for pending pods", slotsWanted(j)),
		}
	}
	// A job in a restart loop is briefly RUNNING too, so only a checkpoint proves that it works.
	periodic := !strings.HasPrefix(j.Settings["execution.checkpointing.interval"], "0")
	failing := j.LastFailure != nil &&
		(j.LastCheckpoint == nil || j.LastFailure.Time.After(j.LastCheckpoint.TriggeredAt))
	switch {
	case j.State == api.StateRunning && (!periodic || j.LastCheckpoint != nil && !failing):
		return decision{nothing, reasonRunning, "job " + j.ID + " runs"}
	case failing:
		return decision{nothing, reasonFailing, "the job restarts" + lastFailure(j)}
	}
	return decision{nothing, reasonStarting, "waiting for a checkpoint"}
}

func slotsWanted(j *api.Job) (n int) {
	for _, v := range j.Vertices {
		n = max(n, v.Wanted)
	}
	return n
}

func lastFailure(j *api.Job) string {
	if j == nil || j.LastFailure == nil {
		return ""
	}
	line, _, _ := strings.Cut(j.LastFailure.Cause, "\n")
	return fmt.Sprintf("; its last failure: %.1000s", line)
}

// jobStatus returns the WeirJob's status, updated with the job's state on the cluster. If the
// cluster reports no job, the previous values stay.
func (s observation) jobStatus() status {
	st := s.weirJob.Status
	if r := s.weirJob.savedStatus(); s.weirJob.restored() {
		st.InstalledGeneration = 0 // generations are counted from 1 again
		if r.Finished && s.weirJob.tried() {
			st.JobID, st.State, st.Snapshot = r.JobID, api.StateFinished, ""
		} else if s.job == nil && s.unavailable == nil {
			// The job may have run after the backup, so a restored status must not decide the start.
			st.JobID, st.State, st.Snapshot = "", "", ""
		}
	}
	if j := s.job; j != nil && !s.ending {
		st.JobID, st.State, st.Parallelism, st.Snapshot = j.ID, j.State, 0, s.snapshot
		if s.live() {
			st.Parallelism = j.Parallelism
		}
	}
	return st
}

// installed reports whether the cluster has the current generation, given the decision d.
func (s observation) installed(d decision) bool {
	return d.reason == reasonFinished ||
		s.upgrade.phase == succeeded && !s.upgrade.outdated && s.unavailable == nil && !s.ending
}

// status returns the status of the WeirJob after the decision d.
func (s observation) status(now time.Time, d decision) status {
	st := s.jobStatus()
	st.ObservedGeneration, st.Conditions = s.weirJob.Generation, slices.Clone(st.Conditions)
	if s.installed(d) {
		st.InstalledGeneration = s.weirJob.Generation
	}
	for _, name := range []string{ready, progressing, degraded, suspended} {
		c := metav1.Condition{
			Type: name, Status: metav1.ConditionFalse, Reason: string(d.reason),
			ObservedGeneration: st.ObservedGeneration, LastTransitionTime: metav1.NewTime(now),
		}
		if name == d.reason.condition() {
			c.Status = metav1.ConditionTrue
		}
		if name == ready || c.Status == metav1.ConditionTrue {
			c.Message = d.message
		}
		meta.SetStatusCondition(&st.Conditions, c)
	}
	return st
}
