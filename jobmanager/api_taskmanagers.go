package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/session"
	"github.com/weirstream/weir/jobmanager/taskmanagers"
)

// TaskManagers implements rest.Cluster.
func (a API) TaskManagers(ctx context.Context) ([]api.TaskManager, error) {
	d, v, err := a.readCluster(ctx)
	if err != nil {
		return nil, apiError(err)
	}
	jobs, err := a.Jobs(ctx)
	if err != nil {
		return nil, err
	}
	workers := make([]map[string]api.Worker, len(jobs))
	for i, j := range jobs {
		if !api.Terminal(j.State) {
			workers[i] = history.Workers(j)
		}
	}
	all := []api.TaskManager{}
	for _, tm := range d.taskManagers() {
		h := tm.Hello
		if v.standing[h.TaskmanagerId] == "" {
			continue // it has registered after v was taken
		}
		t := api.TaskManager{
			ID: h.TaskmanagerId, Host: h.Host, PID: int(h.Pid), Version: h.Version, Protocol: int(h.ProtocolVersion),
			SlotsTotal: int(h.Slots),
			SlotsFree:  v.freeOn[h.TaskmanagerId], MemoryBytes: int64(h.MemoryBytes), CPUs: int(h.Cpus),
			HostMemory: int64(h.HostMemoryBytes), RegisteredAt: tm.Since.UTC(),
			LastHeartbeat: tm.LastHeard().UTC(), RefusedCommands: tm.Refused(), RefusedMessages: tm.RefusedMessages(),
			RefusedRequests: tm.RefusedRequests(), Workers: []api.Worker{}, Standing: v.standing[h.TaskmanagerId],
			MetricsAddress: h.MetricsAddress,
		}
		for _, of := range workers {
			if w, ok := of[t.ID]; ok {
				t.Workers = append(t.Workers, w)
			}
		}
		all = append(all, t)
	}
	return all, nil
}

// Drain implements rest.Cluster.
func (a API) Drain(ctx context.Context, taskManager string, r api.DrainRequest) error {
	deadline := job.PreloadDeadline(time.Now(), r.FetchTimeoutMS)
	return a.exclude(ctx, taskmanagers.Drain{TaskManager: taskManager, Reason: r.Reason, Undo: r.Undo, Deadline: deadline})
}

// Unblock implements rest.Cluster.
func (a API) Unblock(ctx context.Context, host string) error {
	return a.exclude(ctx, taskmanagers.Unblock{Host: host})
}

func (a API) exclude(ctx context.Context, change taskmanagers.PlacementEvent) error {
	_, err := ask(ctx, a.m, func(d *Dispatcher, respond func(done, error)) {
		d.exclude(change, func(err error) { respond(done{}, err) })
	})
	return apiError(err)
}

// Blocklist implements rest.Cluster.
func (a API) Blocklist(ctx context.Context) ([]api.BlockedHost, error) {
	_, v, err := a.readCluster(ctx)
	if err != nil {
		return nil, apiError(err)
	}
	all := []api.BlockedHost{}
	for _, x := range v.blocked {
		all = append(all, api.BlockedHost{
			Host: x.Name, Reason: x.Reason, Since: time.UnixMilli(x.SinceMs).UTC(),
			Until: time.UnixMilli(x.UntilMs).UTC(),
		})
	}
	for _, b := range v.jobBlocks {
		h := api.BlockedHost{
			Job: b.JobId, Reason: b.Reason, Since: time.UnixMilli(b.SinceMs).UTC(), Until: time.UnixMilli(b.UntilMs).UTC(),
		}
		for _, at := range b.Locations {
			h.Host, h.Peer = at.Host, h.Host
		}
		all = append(all, h)
	}
	return all, nil
}

// findTaskManager returns the dispatcher and the registered TaskManager with the given id, or an
// API error.
func (a API) findTaskManager(id string) (*Dispatcher, *session.TaskManager, error) {
	d := a.m.leader()
	if d == nil {
		return nil, nil, apiError(ErrNotLeader)
	}
	tm := d.taskManager(id)
	if tm == nil {
		return nil, nil, d.notRegistered(id)
	}
	return d, tm, nil
}

// notRegistered returns the API error for a TaskManager that is not registered. Clients retry the
// request while the TaskManager may still register.
func (d *Dispatcher) notRegistered(id string) error {
	if d.awaitsTaskManagers() {
		return api.NewError(api.ErrUnavailable, "TASKMANAGER_NOT_READY",
			fmt.Sprintf("TaskManager %.80q has not yet registered with the new leader", id), "try again in a moment")
	}
	return api.NewError(api.ErrNotFound, "TASKMANAGER_NOT_FOUND",
		fmt.Sprintf("no TaskManager %.80q is registered", id), advice.TaskManagers().String())
}

// taskManagerError converts the error of a request to a TaskManager to an API error.
func taskManagerError(tm *session.TaskManager, err error) error {
	var e *inspect.Error
	switch {
	case errors.As(err, &e):
		return &api.Error{Errors: []string{e.Text}, Code: e.Code, Kind: e.Kind}
	case errors.Is(err, inspect.ErrNoResponse):
		return api.NewError(api.ErrConflict, "TASKMANAGER_SILENT",
			fmt.Sprintf("TaskManager %s (%s) does not respond; it may be frozen or overloaded", tm.ID(), tm.Hello.Host),
			advice.TaskManagers().String())
	}
	return fmt.Errorf("ask TaskManager %s: %w", tm.ID(), err)
}
