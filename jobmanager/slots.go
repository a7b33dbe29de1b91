package jobmanager

import (
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
)

// A lineage keeps its slots from the beginning of an upgrade until its end. The job that a rollback
// starts is accepted in the transaction that ends the upgrade, so in that case the lineage keeps
// them until that job has them. Nothing is persisted for this: it follows from the upgrade and from
// the deployments of its jobs.

// successionOf returns the jobs of an upgrade.
func successionOf(u *metapb.Upgrade) taskmanagers.Succession {
	return taskmanagers.Succession{Old: job.ID(u.OldJob), New: job.ID(u.NewJob), Restart: job.ID(lineage.RestartID(u))}
}

// keepSlots tells the pool whether a lineage keeps its slots. It is called after each change of the
// lineage, and when one of its jobs has ended.
func (d *Dispatcher) keepSlots(l *metapb.Lineage) {
	switch u := lineage.Last(l); {
	case u == nil:
	case lineage.InProgress(l) != nil:
		s := successionOf(u)
		d.pool.Keep(l.Id, s)
		if d.jobTable.get(s.New).phase < jobEnded {
			d.stepPlacement(taskmanagers.JobUpgraded{Old: s.Old, New: s.New})
		}
		d.grant()
	case l.JobId == lineage.RestartID(u) && d.jobTable.get(job.ID(l.JobId)).phase < jobEnded:
	case d.pool.StopKeeping(l.Id):
		d.grant()
	}
}

// recoverKeptSlots makes the lineages keep the slots that they kept under the previous leader. It
// must be called before a TaskManager registers.
func (d *Dispatcher) recoverKeptSlots() {
	states := map[job.ID]*ha.JobState{}
	for _, s := range d.initial {
		states[s.ID] = s
	}
	for _, l := range d.lineages.table {
		u := lineage.Last(l)
		if u == nil {
			continue
		}
		s := successionOf(u)
		if r := states[s.Restart]; lineage.InProgress(l) == nil && (r == nil || r.Result != nil || r.Checkpointed()) {
			continue
		}
		for _, id := range s.Jobs() {
			if states[id] != nil && (id != s.Old || !u.OldEnded) {
				s.Slots = max(s.Slots, deployedSlots(states[id]))
			}
		}
		d.pool.Keep(l.Id, s)
	}
}

// deployedSlots returns the number of slots of a job's last deployment, or 0 if it had none.
func deployedSlots(s *ha.JobState) (n int) {
	for _, v := range s.Incarnation.GetVertices() {
		n = max(n, int(v.Parallelism))
	}
	return n
}

// slotsWanted returns the number of slots that the cluster should have. It includes those that
// lineages keep, so that no autoscaler removes them in the middle of an upgrade.
func (d *Dispatcher) slotsWanted() int {
	n := d.pool.KeptBeyond(d.slotsWantedBy)
	for _, id := range d.jobTable.active {
		n += d.slotsWantedBy(id)
	}
	return n
}

// slotsWantedBy returns the number of slots that a job uses or waits for. A job that can't be taken
// over uses slots too, because its workers keep running.
func (d *Dispatcher) slotsWantedBy(id job.ID) int {
	if m := d.jobTable.get(id).master; m != nil {
		return m.SlotsWanted()
	}
	return d.pool.SlotCount(id)
}
