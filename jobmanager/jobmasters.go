package jobmanager

import (
	"context"
	"errors"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/internal/cluster/job"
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

// ProbeStore implements jobmaster.Leader.
func (p masterPort) ProbeStore(ctx context.Context, taskManager string, q *weirpb.ProbeStore) (problem string, known bool) {
	tm := p.d.taskManager(taskManager)
	if tm == nil {
		return "", false
	}
	response, err := tm.Ask(ctx, p.d.epoch(), &weirpb.Ask{Question: &weirpb.Ask_ProbeStore{ProbeStore: q}})
	if err == nil {
		return "", response.Close() == nil
	}
	if e, ok := errors.AsType[*inspect.Error](err); ok && e.Code == "" { // errors of stores have no code
		return e.Text, true
	}
	return "", false
}

// MayStepDown implements jobmaster.Leader.
func (p masterPort) MayStepDown() bool { return p.d.manager.mayStepDown() }

// StepDown implements jobmaster.Leader. It does not use the dispatcher's loop, which may hang.
func (p masterPort) StepDown(id job.ID, reason string) {
	m := p.d.manager
	m.background.Go(func() { m.stepDown(p.d.ctx, p.d.end, &stepDown{work(id), reason}) })
}

// Checkpointed implements jobmaster.Leader.
func (p masterPort) Checkpointed(id job.ID) {
	p.d.manager.stepDowns.succeeded(work(id))
	p.d.manager.stepDowns.succeeded(workHA)
}

// Waits implements jobmaster.Leader.
func (p masterPort) Waits() []api.Wait { return p.d.manager.haWaits() }

// Connected implements jobmaster.Leader.
func (p masterPort) Connected(taskManager string) bool { return p.d.taskManager(taskManager) != nil }

// Host implements jobmaster.Leader.
func (p masterPort) Host(taskManager string) string {
	if tm := p.d.taskManager(taskManager); tm != nil {
		return tm.Hello.Host
	}
	return ""
}

// WantSlots implements jobmaster.Leader.
func (p masterPort) WantSlots(id job.ID, r execgraph.RequestSlots) {
	p.d.post(func(d *Dispatcher) {
		d.pool.Request(id, r.Number, r.N, r.Have, r.Wanted)
		d.pool.RequestCopies(id, r.Copies, r.Avoid)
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
