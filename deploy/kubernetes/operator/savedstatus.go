package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/types"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// A restore from a backup, such as Velero's, gives a WeirJob a new UID, starts its generation at 1
// again, and drops its status and its completed Kubernetes Job. A rebuild from Git drops its
// annotations too. In both cases the cluster's lineage has the job and its snapshot, and `weir
// upgrade --install` changes nothing if the lineage has the program already. This file covers what
// the lineage can't tell: that the cluster has lost it, and whether a spec that differs from it is
// a request to process the input again.

// savedStatusKey is the annotation of a WeirJob that holds its saved status as JSON.
const savedStatusKey = "weir.dev/saved-status"

// savedStatus is what a backup must preserve of a WeirJob's status. Its JSON is stored in backups,
// so fields are only added.
type savedStatus struct {
	Name string    `json:"name"`
	UID  types.UID `json:"uid"` // differs from the WeirJob's after a restore, until its spec is tried
	// Spec is the digest of the last spec whose upgrade has ended.
	Spec string `json:"spec,omitempty"`
	// Failed is set if that upgrade was meant to replace an unfinished job, and has not.
	Failed bool   `json:"failed,omitempty"`
	JobID  string `json:"jobId"`
	// Finished is set if the job has reached the end of its input. It is not raised while a changed
	// spec waits for its upgrade, so that it tells which of the two came first.
	Finished bool   `json:"finished,omitempty"`
	Snapshot string `json:"snapshot,omitempty"`
	// Installed is set if the upgrade for Spec has succeeded.
	Installed bool `json:"installed,omitempty"`
	// Restoring is set from a restore until an upgrade succeeds, or one for another spec has ended.
	Restoring bool `json:"restoring,omitempty"`
}

// savedStatus returns the saved status of w. It is zero if w has none, or is a copy under another
// name.
func (w *WeirJob) savedStatus() (r savedStatus) {
	if json.Unmarshal([]byte(w.Annotations[savedStatusKey]), &r) != nil || r.Name != w.Name {
		return savedStatus{}
	}
	return r
}

// restored reports whether w has lost its status, or comes from a backup and no upgrade has ended
// since.
func (w *WeirJob) restored() bool {
	r := w.savedStatus()
	return r.JobID != "" && (r.UID != w.UID || w.Status.JobID == "")
}

// tried reports whether the last upgrade that has ended was for the current spec of w.
func (w *WeirJob) tried() bool { return w.savedStatus().Spec == w.Spec.digest() }

// upgradeMode returns the mode of the next upgrade. After a restore nobody has asked to drop the
// state, although the image's tag or a ConfigMap may have other content. Nor does a rebuild from
// Git ask to repeat a job that has ended without a snapshot, which last-state refuses if the job had
// state.
func (w *WeirJob) upgradeMode() string {
	st := w.Status
	restored := w.tried() && (w.restored() || w.savedStatus().Restoring)
	rebuilt := w.Generation == 1 && st.InstalledGeneration == 0 && st.Snapshot == "" &&
		(st.State == api.StateCanceled || st.State == api.StateFailed)
	if w.Spec.Upgrade == api.ModeStateless && (restored || rebuilt) {
		return api.ModeLastState
	}
	return w.Spec.Upgrade
}

// digest identifies a spec, whether or not it is suspended. New fields of spec must be omitted from
// the JSON at their default, or the digests in backups would no longer match.
func (s spec) digest() string {
	s.Suspended = false
	text, _ := json.Marshal(s) // a spec has only strings, numbers and booleans
	return fmt.Sprintf("%.16x", sha256.Sum256(text))
}

// lost returns the message for a job that has run, and that the cluster does not know. It returns
// "" if there is no such job, or if it is safe to continue.
func (s observation) lost() string {
	w, r := s.weirJob, s.weirJob.savedStatus()
	const unknown = "the cluster does not know job %s, and it is not started without its state. " +
		"Check the storage of the chart, or "
	switch {
	case s.job != nil:
	case w.restored() && !(r.Finished && w.tried()):
		// The job may have been resumed after the backup, so its snapshot is only a suggestion.
		text := fmt.Sprintf(unknown+"start it from a snapshot", r.JobID)
		if r.Snapshot != "" {
			text += " (at the time of the backup its snapshot was " + r.Snapshot + ")"
		}
		return fmt.Sprintf("%s; %v", text, advice.ForgetWeirJob(w.Namespace, w.Name, savedStatusKey))
	case !w.restored() && w.Status.JobID != "" && w.Status.Snapshot == "" && w.Status.State != api.StateFinished:
		return fmt.Sprintf(unknown+"delete the WeirJob and make it again with restoreFrom", w.Status.JobID)
	}
	return ""
}

// finishedBeforeChange reports whether the job was known to have finished before the WeirJob got its
// current spec, or was created. Only then does that spec ask to process the input again.
func (s observation) finishedBeforeChange() bool {
	r, id := s.weirJob.savedStatus(), s.jobStatus().JobID
	return s.finished() && (r.Finished && r.JobID == id || r.JobID == "" && !s.finishedDuringUpgrade())
}

// finishedDuringUpgrade reports whether the job has finished since the Kubernetes Job was created to
// replace it.
func (s observation) finishedDuringUpgrade() bool {
	return s.finished() && s.upgrade.replaces != "" && s.upgrade.replaces == s.jobStatus().JobID
}

// stepFinished decides on the next action for a finished job without a Kubernetes Job. An upgrade
// to another program would process the input again, so only a change by the user starts one.
func (s observation) stepFinished() decision {
	w, r := s.weirJob, s.weirJob.savedStatus()
	isNew := r.Spec == "" && w.Status.InstalledGeneration == 0 && w.Generation == 1
	switch {
	case w.tried() && (r.Installed || w.restored() && !r.Failed),
		!w.restored() && w.Status.InstalledGeneration == w.Generation:
		return s.stepInstalled()
	case w.restored(), w.tried() && r.Failed, !w.tried() && !s.finishedBeforeChange(),
		isNew && s.finishedAfterFailedUpgrade:
		return decision{
			nothing, reasonUpgradeFailed,
			fmt.Sprintf("job %s has reached the end of its input, and may have had another spec, so this one is not "+
				"started. Change the WeirJob: with that job's spec it stays finished, and with any other it runs from scratch",
				s.jobStatus().JobID),
		}
	}
	return s.stepUpgrade()
}

// nextSavedStatus returns the saved status of the WeirJob after the decision d. It is zero until
// a job exists.
func (s observation) nextSavedStatus(d decision) savedStatus {
	w, st := s.weirJob, s.jobStatus()
	r := w.savedStatus()
	if st.JobID == "" || s.unavailable != nil || s.ending || s.upgrading != nil || s.job == nil && w.restored() &&
		d.reason != reasonFinished {
		return r
	}
	finishedFirst := s.finishedBeforeChange()
	if r.JobID == "" {
		r.Name, r.UID = w.Name, w.UID
	}
	r.Restoring = r.Restoring || w.restored()
	switch {
	case s.installed(d):
		r.UID, r.Spec, r.Failed, r.Installed, r.Restoring = w.UID, w.Spec.digest(), false, true, false
	case d.reason == reasonUpgradeFailed && (!w.tried() || r.UID != w.UID):
		// A failed upgrade that began after the job had finished was meant to start from scratch.
		fromScratch := s.upgrade.phase == failed && finishedFirst
		r.UID, r.Spec, r.Failed = w.UID, w.Spec.digest(), !fromScratch
		r.Installed, r.Restoring = r.Installed && w.tried(), r.Restoring && w.tried()
	}
	r.JobID, r.Snapshot = st.JobID, st.Snapshot
	r.Finished = finishedFirst || s.finished() && r.Spec == w.Spec.digest()
	return r
}
