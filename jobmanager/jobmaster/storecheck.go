package jobmaster

import (
	"context"
	"regexp"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/jobmanager/storecheck"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// applyStoreEffect executes an effect of the check of the checkpoint store.
func (m *Master) applyStoreEffect(f storecheck.Effect) {
	switch f := f.(type) {
	case storecheck.Probe:
		m.probeStore(f.TaskManager)
	case storecheck.StepDown:
		m.o.Leader.StepDown(m.id, f.Reason)
	case storecheck.SetTimer:
		m.setTimer(&m.storeTimer, f.At, storecheck.Tick{})
	}
}

// probeStore has a TaskManager, or this process, probe the checkpoint folder. If its last probe has not
// returned, that one gives the response.
func (m *Master) probeStore(taskManager string) {
	if m.probed[taskManager] {
		return
	}
	if m.state.Result != nil || taskManager != storecheck.Leader && !m.taskManagersCanProbe() {
		m.core.Send(storecheck.Probed{TaskManager: taskManager, Unknown: true})
		return
	}
	m.probed[taskManager] = true
	m.probing.Add(1)
	started := m.loop.Go("probe store", func(ctx context.Context) event {
		defer m.probing.Done()
		problem, known := m.runProbe(ctx, taskManager)
		return func(m *Master) {
			delete(m.probed, taskManager)
			m.core.Send(storecheck.Probed{TaskManager: taskManager, Problem: problem, Unknown: !known})
		}
	})
	if !started {
		m.probing.Done()
	}
}

// storeVariable matches the environment variables from which the clients of object stores take their
// credentials.
var storeVariable = regexp.MustCompile(`^(AWS_|AZURE_|GOOGLE_|HADOOP_|KRB5)`)

// taskManagersCanProbe reports whether the job's workers use the checkpoint folder, and do so with the
// credentials of their TaskManagers.
func (m *Master) taskManagersCanProbe() bool {
	if m.settings.Setting(config.CheckpointStorage.Key) == "jobmanager" {
		return false
	}
	return m.settings.Checkpoint.LocalFolder ||
		!slices.ContainsFunc(m.plan.Params, func(p *metapb.Setting) bool { return storeVariable.MatchString(p.Key) })
}

// runProbe is like Leader.ProbeStore, but also takes storecheck.Leader. It runs outside the loop.
func (m *Master) runProbe(ctx context.Context, taskManager string) (problem string, known bool) {
	folder := m.CheckpointFolder()
	if taskManager != storecheck.Leader {
		q := &weirpb.ProbeStore{JobId: string(m.id), Folder: folder, Config: m.o.StoreSettings}
		return m.o.Leader.ProbeStore(ctx, taskManager, q)
	}
	probe := m.o.Probes.Join(folder, func() error { return objstore.Touch(ctx, folder) })
	if err := m.storeWork.problem(probe.Wait(ctx), m.o.StallTimeout); err != nil {
		return err.Error(), true
	}
	return "", true
}

// storeWaits returns a Wait for each of the job's hosts that can't use the checkpoint store, and one
// if the HA store takes no writes.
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
	return append(all, m.o.Leader.Waits()...)
}
