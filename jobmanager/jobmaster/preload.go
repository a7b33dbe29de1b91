package jobmaster

import (
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/preload"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// applyPreloadEffect executes an effect of package preload.
func (m *Master) applyPreloadEffect(f preload.Effect) {
	switch f := f.(type) {
	case preload.Drop:
		if _, ok := m.graph.WorkerOn(f.TaskManager); ok {
			m.sendPreload(f.TaskManager, &weirpb.Preload{FilesOnly: true, Copies: f.Copies})
		}
	case preload.Finished:
		m.preloadedAt = m.loop.Now()
		m.log.Info("the fetch of the state has ended", "shortfall", f.Shortfall)
	case preload.SetTimer:
		m.setTimer(&m.preloadTimer, f.At, preload.Tick{})
	}
}

func (m *Master) sendPreload(taskManager string, p *weirpb.Preload) {
	m.toSubtasks(taskManager, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Preload{Preload: p}})
}

// preload sends each worker of a round the keyed state of the subtasks that it is going to run.
func (m *Master) preload(f jobcore.Preload) {
	r, g := f.Round, f.Round.Graph
	if !r.Copies {
		m.log.Info("workers preload state", "checkpoint", r.Checkpoint, "workers", len(r.Subtasks))
	}
	slots := m.graph.Slots()
	common := encodeCommon(&weirpb.Deploy{
		Parallelism: jobcore.ParallelismOf(g), StateIds: restore.AllocateStateIDs(restore.LiveStateIDs(f.Metadata), m.plan).IDs,
		ClusterId: m.o.ClusterID, CheckpointDir: m.CheckpointFolder(), RestoredCheckpoint: r.Checkpoint,
		Config:      m.settings.Effective,
		InlineLimit: coordinator.InlineLimit(m.settings.InlineThreshold, m.settings.AllInline, len(g.Subtasks())),
	})
	for _, tm := range slices.Sorted(maps.Keys(r.Subtasks)) {
		d := &weirpb.Deploy{}
		for _, id := range r.Subtasks[tm] {
			s := &weirpb.SubtaskDeployment{Subtask: subtaskPB(id)}
			for _, o := range f.Parts[id].Copies() {
				if o.Uid != g.Head(id.Vertex).Uid {
					continue
				}
				if r.FilesOnly {
					removeInlineRuns(o.Keyed)
				}
				s.Operators = append(s.Operators, &weirpb.RestoredOperator{Uid: o.Uid, Keyed: o.Keyed})
			}
			d.Subtasks = append(d.Subtasks, s)
		}
		d.ProtoReflect().SetUnknown(common)
		if proto.Size(d) > weirpb.MaxMessage/2 {
			// Too much state is inlined for one message. This worker preloads nothing, and reads
			// its state from the store when it is deployed.
			m.core.Send(preload.Loaded{TaskManager: tm, Round: r.ID})
			continue
		}
		m.sendPreload(tm, &weirpb.Preload{
			Id: r.ID, Deployment: d, FilesOnly: r.FilesOnly, ReportsProgress: true, Copies: r.Copies, NoSlots: slots[tm] == 0,
		})
	}
}

// removeInlineRuns leaves out the runs that have no file.
func removeInlineRuns(keyed []*weirpb.RestoredKeyed) {
	for _, k := range keyed {
		k.Runs = slices.DeleteFunc(slices.Clone(k.Runs), func(r *metapb.Run) bool { return len(r.InlineTable) > 0 })
	}
}

// slotIndexes converts the subtask indexes of a message.
func slotIndexes(indexes []uint32) (slots []int) {
	for _, i := range indexes {
		slots = append(slots, int(i))
	}
	return slots
}

// preloaded is called when a worker responds to a preload command.
func (m *Master) preloaded(taskManager string, r *weirpb.Preloaded) {
	if r.Failure != "" && (m.core.Preloads.Awaits(taskManager, r.Id) || m.core.Preloads.CopiesKeepFailing(taskManager, r.Id)) {
		m.log.Warn("a worker cannot preload state", "taskmanager", taskManager, "cause", r.Failure)
		m.shareSuspects(r.Cause.GetSuspects())
	}
	m.core.Send(preload.Loaded{TaskManager: taskManager, Round: r.Id, Failure: r.Failure, NoDisk: slotIndexes(r.NoDisk)})
}

// PrepareHandOver makes the job get the slots that its successor with the graph next needs, and
// preload the state there, in time for the deadline. renamed has the new uid of operators that get
// one. It returns the TaskManager for each slot of the successor, or nil if these should stay as
// they are.
//
// The job holds the slots until it ends or AbandonHandOver is called, also after an error.
func (m *Master) PrepareHandOver(ctx context.Context, next *job.Graph, renamed map[string]string, deadline time.Time) ([]string, error) {
	return callLoop(ctx, m, func(m *Master, respond func([]string, error)) {
		m.handOverReady(nil)
		m.handOver = func(slots []string) { respond(slots, nil) }
		m.core.Send(execgraph.PrepareHandOver{Graph: m.graph.Job().ScaledLike(next, renamed), Deadline: deadline})
	})
}

// ShortenHandOver makes a pending call of PrepareHandOver return in time for this deadline too.
func (m *Master) ShortenHandOver(deadline time.Time) {
	m.post(send(execgraph.ShortenHandOver{Deadline: deadline}))
}

// AbandonHandOver releases what PrepareHandOver has got.
func (m *Master) AbandonHandOver() { m.post(send(execgraph.AbandonChange{HandOver: true})) }

func (m *Master) handOverReady(slots []execgraph.Slot) {
	var names []string
	for _, s := range slots {
		names = append(names, s.TaskManager)
	}
	if m.handOver != nil {
		m.handOver(names)
		m.handOver = nil
	}
}

// preloadView returns the state that is on its way to the job's hosts, or nil.
func (m *Master) preloadView() *api.Fetch {
	_, moves := m.graph.Preloading()
	switch n := m.core.Preloads.Remaining(); {
	case moves && n > 0:
		return &api.Fetch{RemainingBytes: n, Text: "The job runs while its next hosts fetch its state: " + config.FormatSize(n) + " remain."}
	case moves:
		return &api.Fetch{Text: "The job runs while its next hosts fetch its state."}
	case n > 0:
		return &api.Fetch{RemainingBytes: n, Text: "The standby fetches the state of the old job: " + config.FormatSize(n) + " remain."}
	}
	if f := m.download(); f != nil || !m.graph.Moving() {
		return f
	}
	return &api.Fetch{}
}

// download returns what the job's subtasks still download of the state that they have started with, or nil.
func (m *Master) download() *api.Fetch {
	f, g := &api.Fetch{Deployed: true}, m.graph.Job()
	restoring, unknown := false, false
	for _, id := range g.Subtasks() {
		switch x, _ := m.graph.Execution(id); {
		case !g.Keyed(id.Vertex):
		case x.State == execgraph.Waiting: // after a move, this subtask's region waits for its deployment
			unknown = unknown || m.graph.Changing()
		case x.State.Live() && x.State != execgraph.Canceling:
			s, reported := m.recent.Subtask(id, x.Attempt)
			f.RemainingBytes += s.Counters.GetDownloadBytes()
			restoring, unknown = restoring || s.Counters.GetRestoring(), unknown || !reported
		}
	}
	switch {
	case f.RemainingBytes > 0:
		f.Text = "The job is slower until its hosts have downloaded its state: " + config.FormatSize(f.RemainingBytes) + " remain."
	case len(m.state.Pointers) == 0:
		return nil
	case restoring:
		f.Text = "The subtasks of the job are restoring their state."
	case !unknown:
		return nil
	}
	return f
}
