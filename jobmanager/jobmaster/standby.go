package jobmaster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/weirpb"
)

// The new job of a blue/green upgrade starts as a standby: it has slots and workers, but no
// subtasks and no checkpoints. Preload makes its workers load the keyed state of the old job's
// checkpoints. The preloaded state is only a cache and is not persisted.
//
// After Promote, the job is deployed like any job that starts from a snapshot. A worker uses its
// preloaded state only if that gives the same result as restoring the snapshot from scratch
// (statebackend/backend/preload.go).

// standby is the state of a job until its promotion.
type standby struct {
	started  bool        // all its workers have been ready at some point under this leader
	loaded   uint64      // id of the old job's checkpoint that the last Preload has loaded
	requests uint64      // number of calls of Preload so far
	preload  *preloading // the pending call of Preload, or nil
}

// preloading is a pending call of Preload.
type preloading struct {
	id      uint64
	source  *submission.SnapshotSource
	awaited map[string]uint64 // ids of the workers still loading, by TaskManager; nil until sent
	respond func(warm bool, err error)
}

// Preload waits until the standby's workers are ready, makes them load the keyed state of the
// checkpoint at path, and returns when all have done so. Workers read only the state that they do
// not hold yet. The result warm is false if the program was built with a Weir release that cannot
// preload. In that case the whole state is restored when the standby is promoted.
//
// The caller must keep the checkpoint from being deleted until its next call of Preload has
// returned. The caller may retry after an error, such as a lost worker. A new call makes a pending
// one fail. The error wraps jobcore.ErrNoStandby after the promotion, and operations.ErrEnded if the job is
// ending.
func (m *Master) Preload(ctx context.Context, path string) (warm bool, err error) {
	source, err := m.readSnapshot(ctx, path)
	if err != nil {
		return false, fmt.Errorf("read the checkpoint to preload: %w", err)
	}
	// Ignore the in-flight records of an unaligned checkpoint. The new program may not have the
	// edges that they belong to, and the old job's final checkpoint will not contain any.
	source.IgnoreInFlight()
	return callLoop(ctx, m, ErrStopped, func(m *Master, respond func(bool, error)) {
		m.endPreload(errors.New("a newer checkpoint is being preloaded"))
		m.standby.requests++
		m.standby.preload = &preloading{id: m.standby.requests, source: source, respond: respond}
	})
}

// advancePreload makes progress on the pending call of Preload. The loop calls it after each event.
func (m *Master) advancePreload() {
	ready := m.graph.StandbyReady()
	m.standby.started = m.standby.started || ready
	p := m.standby.preload
	if p == nil {
		return
	}
	err := m.core.CheckStandby()
	if err == nil && p.awaited == nil {
		if !ready {
			return
		}
		err = m.sendPreload(p)
	}
	for tm, id := range p.awaited {
		if w, _ := m.graph.WorkerOn(tm); w.ID != id && err == nil {
			err = fmt.Errorf("the worker on %s has ended while it was preloading", tm)
		}
	}
	if err != nil || len(p.awaited) == 0 {
		m.endPreload(err)
	}
}

// sendPreload sends each worker the keyed state of the subtasks that it is going to run.
func (m *Master) sendPreload(p *preloading) error {
	p.awaited = map[string]uint64{}
	if !m.plan.Preloads {
		return nil
	}
	g, meta := m.graph.Job(), p.source.Metadata
	subtasks, err := restore.Plan(meta, g, p.source.Options(m.core.Record()))
	if err != nil {
		return fmt.Errorf("preload %s: %w", p.source.Path, err)
	}
	byTM := map[string][]*weirpb.SubtaskDeployment{}
	for _, s := range subtasks {
		head := g.Head(s.ID.Vertex)
		if len(head.KeySchema) == 0 || len(head.Inputs) == 0 { // an enumerator reads its archive when it starts
			continue
		}
		d := &weirpb.SubtaskDeployment{Subtask: subtaskPB(s.ID)}
		for _, o := range s.Copies() {
			if o.Uid == head.Uid {
				d.Operators = append(d.Operators, &weirpb.RestoredOperator{Uid: o.Uid, Keyed: o.Keyed})
			}
		}
		tm := m.graph.TaskManagerFor(s.ID)
		byTM[tm] = append(byTM[tm], d)
	}
	common := encodeCommon(&weirpb.Deploy{
		Parallelism: jobcore.ParallelismOf(g), StateIds: restore.AllocateStateIDs(restore.LiveStateIDs(meta), m.plan).IDs,
		ClusterId: m.o.ClusterID, CheckpointDir: m.CheckpointFolder(), RestoredCheckpoint: meta.CheckpointId,
		Config:      m.settings.Effective,
		InlineLimit: coordinator.InlineLimit(m.settings.InlineThreshold, m.settings.AllInline, len(g.Subtasks())),
	})
	for _, tm := range slices.Sorted(maps.Keys(byTM)) {
		d := &weirpb.Deploy{Subtasks: byTM[tm]}
		d.ProtoReflect().SetUnknown(common)
		if proto.Size(d) > weirpb.MaxMessage/2 {
			// Too much state is inlined for one message. This worker preloads nothing, and reads
			// its state from the store when it is deployed.
			continue
		}
		m.toSubtasks(tm, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Preload{
			Preload: &weirpb.Preload{Id: p.id, Deployment: d},
		}})
		w, _ := m.graph.WorkerOn(tm)
		p.awaited[tm] = w.ID
	}
	return nil
}

// preloaded is called when a worker responds to a preload command.
func (m *Master) preloaded(taskManager string, r *weirpb.Preloaded) {
	switch p := m.standby.preload; {
	case p == nil || p.id != r.Id:
	case r.Failure != "":
		m.shareSuspects(causeOf(r.Cause, r.Failure).Suspects)
		m.endPreload(fmt.Errorf("preload %s on %s: %s", p.source.Path, taskManager, r.Failure))
	default:
		delete(p.awaited, taskManager)
	}
}

// reconnected is called when a TaskManager has connected again. If a call of Preload is waiting for
// the worker there, the call fails, because the command or the response may have been lost with the
// previous connection.
func (m *Master) reconnected(taskManager string) {
	if p := m.standby.preload; p != nil && p.awaited[taskManager] != 0 {
		m.endPreload(fmt.Errorf("the connection to TaskManager %s broke while its worker was preloading", taskManager))
	}
}

// endPreload completes the pending call of Preload, if there is one.
func (m *Master) endPreload(err error) {
	p := m.standby.preload
	if p == nil {
		return
	}
	m.standby.preload = nil
	if err == nil {
		m.standby.loaded = p.source.Metadata.CheckpointId
	}
	p.respond(err == nil && m.plan.Preloads, err)
}

// Promote turns the standby into a regular job that starts from the checkpoint at path, with the
// restore mode in the job's entry. It returns once the promotion is persisted, and the subtasks are
// deployed immediately. Promote is idempotent for the same path, even across leaders. The error
// wraps jobcore.ErrNoStandby if the job was promoted with another path, and operations.ErrEnded if it ended
// as a standby.
//
// Promote does not change what the method Accepted returns, which is the job's entry without
// restore_from.
func (m *Master) Promote(ctx context.Context, path string) error {
	source, readErr := m.readSnapshot(ctx, path)
	return m.request(ctx, ErrStopped, func(n uint64) jobcore.Event {
		return jobcore.Promote{Request: n, Path: path, Source: source, Err: readErr}
	})
}
