package lineage

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/proto/metapb"
)

// The barrier of a stop is aligned, so it waits for all records in flight. If they take too long, the
// user can choose an upgrade from a checkpoint, which cancels the old job instead. The cluster never
// chooses it, because it repeats side effects and restricts how the program may change.

// freshWait limits how long an upgrade from a checkpoint waits for a fresh one, which only reduces
// the work that is repeated.
const freshWait = 10 * time.Second

func fromCheckpoint(u *metapb.Upgrade) bool { return u.MayCancel == metapb.Upgrade_CANCEL_ALWAYS }

// Supersedes reports whether the upgrade in progress has to give way to the request r. The caller then
// sets Jobs.Superseded for that upgrade, and asks again until it has ended or has replaced the job.
func (t Table) Supersedes(r *metapb.Upgrade) bool {
	l := t.Of(r.OldJob)
	u := InProgress(l)
	if known, _ := t.Upgrade(r.TriggerId); known != nil || u == nil {
		return false
	}
	return fromCheckpoint(r) && !fromCheckpoint(u) && u.OldJob == r.OldJob && l.JobId == r.OldJob
}

func supersededError() error {
	return api.NewError(api.ErrConflict, "UPGRADE_SUPERSEDED", "an upgrade through the last checkpoint replaces this one")
}

// shortcut returns the hint that repeats u as an upgrade from a checkpoint.
func shortcut(u *metapb.Upgrade) advice.Hint {
	if u.WithoutState {
		return advice.UpgradeByCancel()
	}
	return advice.UpgradeFromCheckpoint()
}

// giveUp is enterRollback for an upgrade that has waited for a barrier in vain.
func (s step) giveUp(cause error) Action {
	a := s.enterRollback(cause)
	if s.OldRuns && s.Old.Result == nil && !failing(s.Old) && !s.originLost && !fromCheckpoint(s.u) {
		a.Upgrade.Hints = append(slices.Clone(a.Upgrade.Hints), shortcut(s.u).String())
	}
	return a
}

// operationFailed rolls back after the failure of an operation of the old job. A failed checkpoint has
// hints of its own if the state is damaged, and then the last checkpoint is no way out.
func (s step) operationFailed(o *metapb.Operation) Action {
	if o.CheckpointId == 0 && len(o.Hints) == 0 {
		return s.giveUp(errorOf(o))
	}
	return s.enterRollback(errorOf(o))
}

// ExplainWaits returns a copy of the waits of u's old job, in which those of u's own operations also say
// when the upgrade gives up, and how to avoid the wait.
func ExplainWaits(now time.Time, u *metapb.Upgrade, waits []api.OperationWait) []api.OperationWait {
	waits = slices.Clone(waits)
	for i := range waits {
		w := &waits[i]
		if !strings.HasPrefix(w.ID, api.UpgradeTrigger(u.NewJob)) || u.Phase > metapb.Upgrade_PHASE_STOP || fromCheckpoint(u) {
			continue
		}
		if left := time.UnixMilli(u.PhaseSinceMs + u.TimeoutMs).Sub(now); left > 0 {
			w.Text += fmt.Sprintf(" The upgrade waits at most %v more.", max(time.Second, left.Round(time.Second)))
		}
		w.Advice = append([]api.Hint{api.Hint(shortcut(u))}, w.Advice...)
	}
	return waits
}
