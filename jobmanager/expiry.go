package jobmanager

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/proto/metapb"
)

// sweep runs the collector, deletes expired jobs, and schedules itself again.
func (d *Dispatcher) sweep() {
	d.collect()
	d.forgetOld()
	d.loop.After(sweepInterval, (*Dispatcher).sweep)
}

// forgetOld deletes the ended jobs that exceed Config.RetainJobs or Config.RetainFor, along with
// their binaries. An expired job that its lineage or package retention still needs is only hidden
// from job lists.
func (d *Dispatcher) forgetOld() {
	// A job that could not be started might need any of the binaries, so delete nothing.
	if len(d.jobTable.activeIn(jobBroken)) > 0 {
		return
	}
	var all []*jobEntry
	for _, e := range d.jobTable.byID {
		// Only cleaned-up jobs may expire, because the clean-up needs the metadata to find the
		// files.
		if e.phase == jobEnded && e.state.Result.Cleaned {
			e.expired = false // it is decided again below
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b *jobEntry) int { // newest first
		return cmp.Or(cmp.Compare(b.state.Result.EndedAtMs, a.state.Result.EndedAtMs), cmp.Compare(a.state.ID, b.state.ID))
	})
	oldest := time.Now().Add(-d.manager.cfg.RetainFor).UnixMilli()
	users := retention.Cluster{Entries: slices.Collect(maps.Values(d.collector.entries))}
	records := d.jobTable.records()
	waysBack := d.lineages.table.WaysBack(records)
	for i, e := range all {
		s := e.state
		if i < d.manager.cfg.RetainJobs && s.Result.EndedAtMs >= oldest || d.lineages.table.Held(s) || d.lineages.table.Outdated(s, records) {
			continue
		}
		id := s.Record.JobId
		needed := d.lineages.queue.Keeps(id) || waysBack[id]
		if j, _ := withFolder(s); needed || j.JobState != nil && !users.Settled(j) {
			e.expired = true
			continue
		}
		d.forget(e)
	}
}

// forget deletes the binary, the HA metadata and the logs of an ended job, and removes the job from
// its lineage. After an error, the next sweep retries.
func (d *Dispatcher) forget(e *jobEntry) {
	id, s := e.state.ID, e.state
	d.jobTable.set(id, &jobEntry{phase: jobForgetting, state: s}) // the job no longer keeps its binary in use
	if err := d.removeObjects(s.Record); err != nil {
		d.log.Warn("expired job is kept: its binary can't be deleted", "job", string(id), "cause", err)
		d.jobTable.set(id, e)
		return
	}
	d.loop.Go("forget job", func(ctx context.Context) event {
		d.releaseStopped(ctx, s)
		err := d.jobs.Forget(ctx, id)
		return func(d *Dispatcher) {
			if err != nil {
				d.log.Warn("cannot delete the HA metadata of an expired job", "job", string(id), "cause", err)
				d.jobTable.set(id, &jobEntry{phase: jobEnded, state: s})
				return
			}
			d.jobTable.set(id, &jobEntry{phase: jobUnknown})
			d.events.Forget(id)
			d.changeLineage(func() (change, error) {
				return d.lineages.table.Forget(string(id)), nil
			}, func(err error) {
				if err != nil { // the next leader removes the job from the lineage
					d.log.Warn("cannot remove an expired job from its lineage", "job", string(id), "cause", err)
					return
				}
				d.collect() // the job's retention entry may now be obsolete
			})
		}
	})
}

// removeObjects deletes the binary and the stored plan of a job, unless they are still in use. It
// must run before the job's metadata is deleted, because the metadata holds the only reference to
// them.
func (d *Dispatcher) removeObjects(r *metapb.JobRecord) error {
	objects := [][]byte{r.BinarySha256}
	if r.Plan == nil { // a large plan is stored as an object
		objects = append(objects, r.PlanSha256)
	}
	for _, sum := range objects {
		if err := d.removeObject(sum); err != nil {
			return err
		}
	}
	return nil
}

// removeObject deletes a stored binary or plan unless it is in use. It blocks the dispatcher's loop
// on purpose: otherwise a job that needs the object could be accepted between the check and the
// deletion.
func (d *Dispatcher) removeObject(sum []byte) error {
	if len(sum) == 0 || d.objectInUse(sum) {
		return nil
	}
	if err := d.manager.checkMount(); err != nil {
		return err
	}
	other, err := d.manager.cfg.RestoreGuard.OtherCluster(context.Background())
	if errors.Is(err, ha.ErrSlowListing) {
		d.log.Warn("keeping an unused job binary, because another cluster may run it",
			"sha256", hex.EncodeToString(sum), "cause", err)
		return nil
	}
	if err != nil {
		return err
	}
	if other != "" {
		d.log.Warn("keeping an unused job binary, because another cluster in high-availability.storageDir may run it; give each cluster its own folder",
			"sha256", hex.EncodeToString(sum), "other", other)
		return nil
	}
	return d.manager.objects.Remove(sum)
}

// objectInUse reports whether a job, an upgrade or an upload refers to the object.
func (d *Dispatcher) objectInUse(sum []byte) bool {
	for _, u := range d.uploads {
		if bytes.Equal(u.Sha256, sum) {
			return true
		}
	}
	names := func(r *metapb.JobRecord) bool {
		return bytes.Equal(r.BinarySha256, sum) || bytes.Equal(r.PlanSha256, sum)
	}
	for _, l := range d.lineages.table {
		if rec := lineage.InProgress(l).GetRecord(); rec != nil && names(rec) {
			return true
		}
	}
	for _, e := range d.jobTable.byID {
		if rec := e.accepted(); rec != nil && names(rec) {
			return true
		}
	}
	return false
}
