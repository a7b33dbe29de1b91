package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

const (
	// waitReportInterval is the time between two messages about an operation that waits.
	waitReportInterval = 10 * time.Second
	// waitPollInterval is how often an upgrade asks what its old job waits for.
	waitPollInterval = time.Second
)

// waitReporter prints where the barrier of a waiting operation is. It prints each hint once.
type waitReporter struct {
	c          *cli
	reportedAt time.Time
	hinted     []api.Hint
}

// due reports whether it is time for the next message.
func (r *waitReporter) due() bool { return time.Since(r.reportedAt) >= waitReportInterval }

func (r *waitReporter) report(w *api.OperationWait) {
	r.reportedAt = time.Now()
	r.c.say("waiting: " + printable(w.Text))
	for _, h := range w.Advice {
		if !slices.Contains(r.hinted, h) {
			r.hinted = append(r.hinted, h)
			r.c.say("  " + r.c.completeHint(advice.Hint(h)).String())
		}
	}
}

// completeHint puts the command that the user has typed, which the cluster does not know, into the hint
// to upgrade from a checkpoint. It returns other hints unchanged.
func (c *cli) completeHint(h advice.Hint) advice.Hint {
	if strings.HasPrefix(h.Command, advice.FromCheckpointFlag) {
		return h.AddedTo(c.args)
	}
	return h
}

// reportWait prints what the upgrade waits for in its old job or its standby, if anything.
func (u *upgrade) reportWait(ctx context.Context, r *waitReporter, status *api.Upgrade) {
	if status.Phase == api.UpgradeStandby {
		if standby, err := u.cl.Job(ctx, status.NewJob); err == nil {
			r.reportFetch(standby.Fetch)
		}
	}
	j, err := u.cl.Job(ctx, status.OldJob)
	if err != nil {
		return // the request for the upgrade's status reports an unavailable cluster
	}
	r.reportFetch(j.Fetch)
	for i := range j.OperationWaits {
		if w := &j.OperationWaits[i]; strings.HasPrefix(w.ID, api.UpgradeTrigger(status.NewJob)) {
			r.report(w)
		}
	}
}

// operationWaitRows returns the rows of `weir describe` for the operations that wait.
func operationWaitRows(j *api.Job) (rows [][]string) {
	for _, w := range j.OperationWaits {
		rows = append(rows, []string{"waiting", printable(w.Text)})
		for _, h := range w.Advice {
			rows = append(rows, []string{"", advice.Hint(h).String()})
		}
	}
	return rows
}
