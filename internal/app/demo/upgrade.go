package demo

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/weirstream/weir/client/api"
)

// upgrade replaces the program of the job by its next version.
func (d *demo) upgrade(ctx context.Context) error {
	d.say("upgrading the job to version %d", d.upgrades+1)
	u, took, err := d.replace(ctx)
	if err != nil {
		return err
	}
	if u.Phase != api.UpgradeCompleted {
		return fmt.Errorf("%w: the upgrade is %s: %v", ErrNotExact, u.Phase, u.Error)
	}
	d.upgrades++
	d.say("upgraded after %d ms: job %.8s continues with the state of job %.8s", took.Milliseconds(), u.Job, u.OldJob)
	return nil
}

// upgradeToBug upgrades the job to a program that fails, and expects the cluster to start the old
// program again.
func (d *demo) upgradeToBug(ctx context.Context) error {
	d.say("upgrading the job to a version that fails")
	u, took, err := d.replace(ctx, "--broken")
	if err != nil {
		return err
	}
	if u.Phase != api.UpgradeFailed || u.Job == u.OldJob || u.Job == u.NewJob {
		return fmt.Errorf("%w: the upgrade to a failing program was not rolled back, it is %s: %v", ErrNotExact,
			u.Phase, u.Error)
	}
	d.rollbacks++
	d.say("rolled back after %d ms: job %.8s has failed, and job %.8s continues with the old program",
		took.Milliseconds(), u.NewJob, u.Job)
	return nil
}

// replace upgrades the job to the next version, with additional arguments args. It waits until the
// upgrade has ended and the resulting job is running.
func (d *demo) replace(ctx context.Context, args ...string) (_ *api.Upgrade, took time.Duration, _ error) {
	if _, err := d.awaitRunning(ctx, 0); err != nil {
		return nil, 0, err
	}
	began := time.Now()
	args = append(args, "--version", strconv.Itoa(d.upgrades+1))
	u, err := d.client.Upgrade(ctx, d.job, api.UpgradeRequest{
		Args: append(d.args(), args...), TimeoutMS: recoveryTimeout.Milliseconds(),
	})
	if err != nil {
		return nil, 0, fmt.Errorf("upgrade the demo's job: %w", err)
	}
	for !u.Ended() {
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return nil, 0, context.Cause(ctx)
		}
		switch now, err := d.client.UpgradeStatus(ctx, u.ID); {
		case err == nil:
			u = now
		case !errors.Is(err, api.ErrUnavailable): // the next leader continues an interrupted upgrade
			return nil, 0, fmt.Errorf("follow the upgrade: %w", err)
		}
	}
	d.job = u.Job
	_, err = d.awaitRunning(ctx, 0)
	return u, time.Since(began), err
}
