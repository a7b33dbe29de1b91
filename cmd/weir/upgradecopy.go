package main

import (
	"context"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
)

// followCopy shows the progress of the upgrade's savepoint for as long as that is being copied.
func (u *upgrade) followCopy(ctx context.Context, status *api.Upgrade) {
	if u.request.Mode != api.ModeSavepoint || status.Phase != api.UpgradeCheck {
		return
	}
	op := client.SavepointOperation(status.OldJob, api.UpgradeTrigger(status.NewJob)+"savepoint")
	b := u.c.newBar("copying")
	defer b.finish()
	for reportAt := time.Now().Add(barDelay); ; {
		o, err := u.cl.Look(ctx, op)
		if err != nil || o.Progress.Phase != api.PhaseCopy {
			return // the upgrade's status has the result, and its request reports an unavailable cluster
		}
		b.bytes(int64(o.Progress.CopiedBytes), int64(o.Progress.Bytes))
		if b == nil && !time.Now().Before(reportAt) {
			u.c.say(progressLine("savepoint", o.Progress))
			reportAt = time.Now().Add(copyReportInterval)
		}
		select {
		case <-time.After(minPollInterval):
		case <-ctx.Done():
			return
		}
	}
}
