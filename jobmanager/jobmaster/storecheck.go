package jobmaster

import (
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/storecheck"
	"github.com/weirstream/weir/statebackend/objstore"
)

// applyStoreEffect executes an effect of the check of the checkpoint store.
func (m *Master) applyStoreEffect(f storecheck.Effect) {
	switch f := f.(type) {
	case storecheck.Probe:
		m.probeStore(f.TaskManager)
	case storecheck.StepDown:
		m.stepDown(f.Reason)
	case storecheck.SetTimer:
		m.setTimer(&m.storeTimer, f.At, storecheck.Tick{})
	}
}

func (m *Master) probeStore(taskManager string) {
	m.core.Send(storecheck.Probed{TaskManager: taskManager, Unknown: true})
}

func (o Options) mayStepDown() bool { return false }

func (m *Master) stepDown(reason string) {}

// storeWaits returns a Wait for each of the job's hosts that can't use the checkpoint store.
func (m *Master) storeWaits() (all []api.Wait) {
	now := m.loop.Now()
	for _, p := range m.core.Stores.Problems(now) {
		w := api.Wait{
			Kind: api.KindCheckpointStore, TaskManager: p.TaskManager, Host: m.o.Host, Error: p.Error,
			Server: objstore.Redact(m.settings.CheckpointDir), Since: p.Since.UTC(), DurationMS: now.Sub(p.Since).Milliseconds(),
		}
		if p.TaskManager != storecheck.Leader {
			worker, _ := m.graph.WorkerOn(p.TaskManager)
			w.Host = worker.Host
		}
		all = append(all, w)
	}
	return all
}
