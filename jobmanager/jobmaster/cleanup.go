package jobmaster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/internal/snapshot/manifest"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// This file deletes the files of an ended job that are not retained.

// cleanUpRetry is the initial delay before a failed clean-up is retried. It doubles with each
// retry, up to cleanUpRetryMax.
const (
	cleanUpRetry    = time.Second
	cleanUpRetryMax = 10 * time.Minute
)

// probeGrace is how long a clean-up waits for the probes of the checkpoint folder.
const probeGrace = 2 * time.Second

// leftovers is the progress of deleting the remaining files of an ended job.
type leftovers struct {
	folder  bool            // nothing in the checkpoint folder is to be kept
	deleted bool            // the files are gone, but that is not persisted yet
	retry   backoff.Backoff // delays between attempts
	ending  int             // attempts to write the job's end into its manifest
}

// maxEndAttempts limits the attempts to write a job's end into its manifest. A folder that is full or
// read-only must not keep the job from being continued elsewhere.
const maxEndAttempts = 2

// cleanUp deletes the job's remaining files, and then marks the job as cleaned up in the HA store.
// It retries until both steps succeed. The files must go first: no leader starts a JobMaster for a
// job that is marked as cleaned up, so nothing would delete them later.
func (m *Master) cleanUp(l *leftovers) {
	if m.manifests.writing {
		m.manifests.then = func() { m.cleanUp(l) }
		return
	}
	r, rec := proto.CloneOf(m.state.Result), m.core.Record()
	r.Cleaned = true
	// The end is written even if the folder is deleted next, because a replica may not get deletions.
	var end *metapb.Manifest
	if m.hasManifest() && !l.deleted && l.ending < maxEndAttempts {
		end = m.manifest()
		l.ending++
	}
	m.loop.Go("clean up", func(ctx context.Context) event {
		if end != nil {
			if err := m.o.WriteManifest(ctx, m.store, end); err != nil && l.ending < maxEndAttempts {
				return func(m *Master) { m.cleaned(l, r, err) }
			} else if err != nil {
				m.log.Warn("the job's end is not in its manifest, so a recovery from its folder takes it for running", "cause", err)
			}
			l.ending = maxEndAttempts
		}
		if !l.deleted {
			if err := m.deleteFiles(ctx, l.folder, rec); err != nil {
				return func(m *Master) { m.cleaned(l, r, err) }
			}
			l.deleted = true
		}
		err := ha.UntilKnown(ctx, func() error { return m.o.Jobs.UpdateResult(ctx, m.id, r) })
		return func(m *Master) { m.cleaned(l, r, err) }
	})
}

// deleteFiles cleans up the job's checkpoint folder. If the parameter folder is true, it deletes
// everything that the job wrote there. Otherwise the retained checkpoints stay. No other job needs
// the deleted files, because the coordinator has waited until other jobs released their pins on
// this job's checkpoints.
func (m *Master) deleteFiles(ctx context.Context, folder bool, rec *metapb.JobRecord) error {
	if folder {
		names, err := m.listFolder(ctx) // killed attempts leave objects that no checkpoint lists
		if err == nil {
			err = m.store.Delete(ctx, names...)
		}
		if err != nil {
			return err
		}
		if jobcore.Claims(rec) {
			m.o.AwaitCollection(ctx)
		}
	}
	if len(rec.BinarySha256) > 0 { // see hasManifest
		if err := manifest.Release(ctx, m.store); err != nil {
			return err
		}
	}
	loop.WaitFor(probeGrace, m.probing.Wait) // the file of a probe would keep the folder
	return objstore.RemoveFolder(m.store)
}

// listFolder returns the objects in the job's checkpoint folder that the job has written.
func (m *Master) listFolder(ctx context.Context) (names []string, err error) {
	for o, err := range m.store.List(ctx, "") {
		if err != nil {
			return nil, fmt.Errorf("list checkpoint folder of job %s: %w", m.id, err)
		}
		if retention.WrittenByJob(o.Name) {
			names = append(names, o.Name)
		}
	}
	return names, nil
}

// cleaned handles the outcome of cleanUp: it stops the JobMaster, or schedules a retry if cleanUp
// failed. If err is nil, r is the job's result as it is now persisted.
func (m *Master) cleaned(l *leftovers, r *metapb.JobResult, err error) {
	switch {
	case err == nil:
	case errors.Is(err, ha.ErrConflict): // the job's metadata was deleted
		m.log.Warn("the ended job is cleaned up, but its HA metadata has been deleted", "cause", err)
	default:
		pause := l.retry.Next()
		m.log.Warn("the ended job is not cleaned up yet; trying again", "in", pause, "cause", err)
		m.checkFenced(err)
		m.loop.After(pause, func(m *Master) { m.cleanUp(l) })
		return
	}
	m.state.Result = r
	m.o.Leader.Ended(m, m.state, m.view())
	m.loop.Close()
}
