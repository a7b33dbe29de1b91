package jobmanager

import (
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/weirpb"
)

// masterPort implements jobmaster.Leader, the interface through which JobMasters call the
// Dispatcher.
type masterPort struct{ d *Dispatcher }

var _ jobmaster.Leader = masterPort{}

// Command implements jobmaster.Leader.
func (p masterPort) Command(taskManager string, m *weirpb.ToTaskManager) { p.d.command(taskManager, m) }

// Connected implements jobmaster.Leader.
func (p masterPort) Connected(taskManager string) bool { return p.d.taskManager(taskManager) != nil }

// WantSlots implements jobmaster.Leader.
func (p masterPort) WantSlots(id job.ID, r execgraph.RequestSlots) {
	p.d.post(func(d *Dispatcher) {
		d.pool.Request(id, r.Number, r.N, r.Have, r.Wanted)
		if m := d.jobTable.get(id).master; m != nil {
			d.pool.SetJobMinor(id, weirpb.MinorOf(m.WeirVersion()))
		}
		d.grant()
	})
}

// ReleaseSlots implements jobmaster.Leader.
func (p masterPort) ReleaseSlots(id job.ID) {
	p.d.post(func(d *Dispatcher) {
		d.pool.Release(id)
		d.grant()
	})
}

// Note implements jobmaster.Leader.
func (p masterPort) Note(id job.ID, x api.Event) {
	p.d.events.Append(id, x)
	p.d.post(func(d *Dispatcher) {
		if x.Type == api.EventEnded {
			d.scheduleGuard(guardDelay)
		}
		d.wakeUpgrade(id)
	})
}

// Figures implements jobmaster.Leader.
func (p masterPort) Figures(id job.ID, f api.Figures) { p.d.events.AppendFigures(id, f) }

// TakenOver implements jobmaster.Leader.
func (p masterPort) TakenOver(id job.ID, adopted, restarted int) {
	p.d.post(func(d *Dispatcher) { d.takenOver(id, adopted, restarted) })
}

// NeedsChanged implements jobmaster.Leader.
func (p masterPort) NeedsChanged() { p.d.post((*Dispatcher).collect) }

// Ended implements jobmaster.Leader.
func (p masterPort) Ended(m *jobmaster.Master, last *ha.JobState, view *api.Job) {
	p.d.post(func(d *Dispatcher) { d.masterEnded(m, last, view) })
}

// Place implements jobmaster.Leader.
func (p masterPort) Place(e taskmanagers.PlacementEvent) {
	p.d.post(func(d *Dispatcher) {
		d.stepPlacement(e)
		d.grant()
	})
}

// Deposed implements jobmaster.Leader.
func (p masterPort) Deposed() { p.d.post((*Dispatcher).leadershipLost) }
