package jobmanager

import (
	"context"
	"errors"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// The HA store may not contain the metadata that this cluster last wrote: another cluster may use
// the same id in the same etcd, or the store may have been restored from a backup. The restore
// guard, a file that package ha maintains, detects both cases. A JobManager that detects one
// refuses to lead and exits with the reason.

// checkCluster verifies, before the process campaigns, that the HA metadata belongs to this cluster
// and is current. Otherwise the process could take over jobs whose binaries it does not have.
func (m *JobManager) checkCluster(ctx context.Context) error {
	look := m.cfg.RestoreGuard.Observe()
	found, err := m.readStoreState(ctx, ha.NewJobs(m.cfg.HA, nil))
	if err != nil {
		return err
	}
	return look.Check(found)
}

// readStoreState reads the cluster entry and the revision of the last change from the HA store, for
// comparison with the restore guard.
func (m *JobManager) readStoreState(ctx context.Context, jobs *ha.Jobs) (f ha.StoreState, err error) {
	if f.Record, err = jobs.Cluster(ctx); err != nil && !errors.Is(err, ha.ErrNotFound) {
		return f, err
	}
	f.Changed, err = m.cfg.HA.Changed(ctx)
	return f, err
}

// claimCluster runs after the election. It compares the HA store with the restore guard once more,
// and then writes the new leader's epoch to both. It returns the cluster's entry in the HA store.
func (m *JobManager) claimCluster(ctx context.Context, jobs *ha.Jobs) (*metapb.ClusterRecord, error) {
	look := m.cfg.RestoreGuard.Observe()
	found, err := m.readStoreState(ctx, jobs)
	if err != nil {
		return nil, err
	}
	// Use the store's current revision. The leader's epoch would be too old for the comparison,
	// because a standby gets its epoch long before it leads.
	found.Revision = m.cfg.HA.Revision()
	if err := look.Check(found); err != nil {
		return nil, err
	}
	rec := found.Record
	forgotten := m.cfg.RestoreGuard.Forgotten()
	if rec == nil || forgotten {
		rec = &metapb.ClusterRecord{Incarnation: randomHex(16)}
	}
	if rec.LeaderEpoch == 0 && !forgotten {
		if rec.Incarnation, err = m.cfg.RestoreGuard.Begin(rec.Incarnation); err != nil {
			return nil, err
		}
	}
	rec.LeaderEpoch = uint64(jobs.Epoch())
	if err := ha.UntilKnown(ctx, func() error { return jobs.PutCluster(ctx, rec) }); err != nil {
		return nil, err
	}
	changed, err := m.cfg.HA.Changed(ctx)
	if err != nil {
		return nil, err
	}
	return rec, m.cfg.RestoreGuard.Write(rec.Incarnation, rec.LeaderEpoch, changed, m.cfg.HA.Revision())
}

// fatalError checks whether err means that this process must never lead. If so, it returns the
// error with which the process should exit. Otherwise it returns nil.
func (m *JobManager) fatalError(err error) error {
	if refused := (*ha.Refusal)(nil); errors.As(err, &refused) {
		return refused
	}
	if errors.Is(err, ha.ErrWentBack) {
		return m.cfg.RestoreGuard.RecordRollback("changes that this JobManager has seen are missing")
	}
	return nil
}

// The restore guard is a file that detects an HA store that was restored from a backup, but only if
// the backup is older than the guard's last write. The leader therefore writes it every
// guardInterval, and within guardDelay after a job is accepted or ends. Otherwise a backup from
// just before a cancel could be restored unnoticed while all JobManagers are down, and the
// cancelled job would run again.
const (
	guardInterval = 10 * time.Second
	guardDelay    = time.Second
)

// refreshGuard writes the restore guard in the background and schedules the next write.
func (d *Dispatcher) refreshGuard() {
	d.guardTimer = nil
	d.scheduleGuard(guardInterval)
	if d.guardWriting {
		d.scheduleGuard(guardDelay)
		return
	}
	d.guardWriting = d.loop.Go("write restore guard", func(ctx context.Context) event {
		err := d.manager.writeGuard(ctx, d.cluster)
		return func(d *Dispatcher) {
			d.guardWriting = false
			if errors.Is(err, ha.ErrFenced) || errors.As(err, new(*ha.Refusal)) {
				d.leadershipLost()
			}
		}
	})
}

// scheduleGuard ensures that the restore guard is written within the given time.
func (d *Dispatcher) scheduleGuard(within time.Duration) {
	at := time.Now().Add(within)
	if d.guardTimer != nil {
		if !at.Before(d.guardDue) {
			return
		}
		d.guardTimer.Stop()
	}
	d.guardTimer, d.guardDue = d.loop.After(within, (*Dispatcher).refreshGuard), at
}

// writeGuard writes the HA store's current revision to the restore guard. It returns an error if
// the store can't be read or if the guard forbids leading. A failure to write the guard is only
// logged.
func (m *JobManager) writeGuard(ctx context.Context, rec *metapb.ClusterRecord) error {
	changed, err := m.cfg.HA.Changed(ctx)
	if err != nil {
		return err
	}
	err = m.cfg.RestoreGuard.Write(rec.Incarnation, rec.LeaderEpoch, changed, m.cfg.HA.Revision())
	if errors.As(err, new(*ha.Refusal)) {
		return err
	}
	if err != nil {
		m.log.Warn("cannot write the restore guard in high-availability.storageDir", "cause", err)
	}
	return nil
}
