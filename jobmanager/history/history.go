package history

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
)

// Ended builds the REST view of an ended job from its HA metadata. The view lists the subtasks of
// the last incarnation, but not the TaskManagers that ran them.
func Ended(s *ha.JobState, now time.Time) *api.Job {
	j := FromMetadata(s, now)
	var h History
	h.Load(s)
	h.Fill(j, s.Pointers)
	// A completed checkpoint that the HA store no longer lists was deleted when the job ended. The
	// statistics were persisted before that, so mark it as discarded here.
	for i := range j.Checkpoints.History {
		c := &j.Checkpoints.History[i]
		if c.Status == api.CheckpointCompleted &&
			!slices.ContainsFunc(s.Pointers, func(p *metapb.CheckpointPointer) bool { return p.CheckpointId == c.ID }) {
			c.Discarded, c.Path = true, ""
		}
	}
	if last := j.LastCheckpoint; last != nil && len(s.Pointers) == 0 {
		last.Discarded, last.Path = true, ""
	}
	if s.Record.Plan == nil || s.Incarnation == nil { // the plan is stored separately, or the job was never deployed
		return j
	}
	g, err := job.NewGraphOf(s.Record.Plan, s.Incarnation.Vertices)
	if err != nil { // can't happen: the job was deployed with this graph
		return j
	}
	for _, v := range g.Vertices {
		if v.Hidden {
			continue
		}
		out := vertex(g, v)
		out.State = j.State
		for i := range v.Parallelism {
			x := api.Subtask{Index: i, State: j.State}
			if j.EndedAt != nil {
				x.Since = *j.EndedAt
				x.Past = &api.SubtaskPast{States: []api.StateSince{{State: x.State, Since: x.Since}}}
			}
			out.Subtasks = append(out.Subtasks, x)
		}
		j.Vertices = append(j.Vertices, out)
	}
	return j
}

// FromMetadata builds the REST view of a job from its HA metadata alone. It leaves out the
// checkpoint history, which History.Fill adds from more recent data.
func FromMetadata(s *ha.JobState, now time.Time) *api.Job {
	r := s.Record
	j := &api.Job{
		ID: r.JobId, Name: r.Name, State: api.StateCreated, SubmittedAt: time.UnixMilli(r.SubmittedAtMs).UTC(),
		Vertices: []api.Vertex{}, Failures: []api.Failure{}, Settings: map[string]string{},
		WeirVersion: r.Plan.GetWeirVersion(),
	}
	j.States = []api.StateSince{{State: api.StateCreated, Since: j.SubmittedAt}}
	j.Checkpoints.History = []api.Checkpoint{}
	if r.Follows != "" {
		j.Follows = &api.Follows{Job: r.Follows, Switched: s.Switched()}
	}
	if r.RestoreFrom != "" {
		j.StartedFrom = &api.StartedFrom{
			Path: r.RestoreFrom, Mode: strings.TrimPrefix(r.RestoreMode.String(), "RESTORE_MODE_"),
			Released: r.SourceReleased,
		}
	}
	j.KeptState = lineage.KeptBy(s)
	if s.Result == nil || len(s.Pointers) > 0 {
		j.Needs = Needs(r)
	}
	j.Params = ParamNames(r.Plan)
	for _, kv := range r.Config {
		j.Settings[kv.Key] = kv.Value
	}
	if inc := s.Incarnation; inc != nil {
		for _, v := range inc.Vertices {
			j.Parallelism = max(j.Parallelism, int(v.Parallelism))
		}
		started := time.UnixMilli(inc.StartedAtMs).UTC()
		j.StartedAt, j.Incarnation, j.Restarts = &started, inc.Number, int(inc.Restarts)
		j.DurationMS = now.Sub(started).Milliseconds()
		if inc.Restored != nil {
			c := pointerOf(inc.Restored)
			j.Checkpoints.RestoredFrom = &c
			if inc.DeployedAtMs > 0 {
				at := time.UnixMilli(inc.DeployedAtMs).UTC()
				j.Checkpoints.RestoredAt = &at
			}
		}
	}
	if n := len(s.Pointers); n > 0 {
		c := pointerOf(s.Pointers[n-1])
		j.LastCheckpoint = &c
	}
	if res := s.Result; res != nil {
		ended := time.UnixMilli(res.EndedAtMs).UTC()
		j.EndedAt, j.State, j.DurationMS, j.Restarts = &ended, res.State, res.DurationMs, int(res.Restarts)
		j.States = append(j.States, api.StateSince{State: res.State, Since: ended})
		j.Result, j.Outdated = resultOf(res), res.Outdated
		if res.Failure != "" {
			f := api.Failure{Time: ended, Cause: res.Failure, Fatal: res.State == api.StateFailed}
			j.LastFailure = &f
			j.Failures = append(j.Failures, f)
		}
	}
	return j
}

// ParamNames returns the names that a program has read with Env.Param.
func ParamNames(plan *metapb.Plan) (names []string) {
	for _, p := range plan.GetParams() {
		if job.IsVariable(p.Key) {
			names = append(names, p.Key)
		}
	}
	return names
}

// Vertices returns the visible vertices of a running job, with the latest metrics of each subtask.
func (h *History) Vertices(now time.Time, g *execgraph.Graph, recent *stats.Recent) []api.Vertex {
	all := []api.Vertex{}
	for _, v := range g.Job().Vertices {
		if v.Hidden {
			continue
		}
		out := vertex(g.Job(), v)
		out.Wanted = g.Wanted().Vertices[v.ID].Parallelism
		out.Subtasks, out.LateRecords = make([]api.Subtask, v.Parallelism), h.late[v.ID]
		out.Losses = h.lossesOf(g, v, recent)
		for i := range out.Subtasks {
			id := job.SubtaskID{Vertex: v.ID, Index: i}
			x, _ := g.Execution(id)
			out.Subtasks[i] = subtask(now, x, recent)
			if !h.hasEnded(id, &out.Subtasks[i]) {
				out.LateRecords += out.Subtasks[i].LateRecords()
			}
			if past := out.Subtasks[i].Past; past != nil {
				past.Earlier = h.attempts[id]
			}
		}
		out.State = api.StateOf(out.Subtasks)
		all = append(all, out)
	}
	return all
}

// Workers returns the workers of a job, keyed by TaskManager id. They include those that only keep
// standby copies.
func Workers(j *api.Job) map[string]api.Worker {
	all := map[string]api.Worker{}
	if j.Copies != nil {
		for _, c := range j.Copies.Slots {
			if c.WorkerPID != 0 {
				all[c.TaskManager] = api.Worker{JobID: j.ID, PID: c.WorkerPID, Version: j.WeirVersion, OnlyCopies: true}
			}
		}
	}
	for _, v := range j.Vertices {
		for _, s := range v.Subtasks {
			if s.WorkerPID != 0 {
				all[s.TaskManagerID] = api.Worker{
					JobID: j.ID, PID: s.WorkerPID, Version: j.WeirVersion, Protocol: s.WorkerProtocol,
				}
			}
		}
	}
	return all
}

// metricsOf returns the metrics that an attempt last reported, or nil if it has reported none.
// The rates are zero if the report is stale at now.
func metricsOf(now time.Time, recent *stats.Recent, id job.SubtaskID, a job.Attempt) *api.Metrics {
	s, ok := recent.Subtask(id, a)
	if !ok {
		return nil
	}
	if s.Stale(now) {
		s.ClearRates()
	}
	c := s.Counters
	m := &api.Metrics{
		ReadRecords: c.RecordsIn, WriteRecords: c.RecordsOut, ReadBytes: c.BytesIn, WriteBytes: c.BytesOut,
		BusyMS: c.BusyMs, IdleMS: c.IdleMs, BackpressuredMS: c.BackpressuredMs, StateBytes: c.StateBytes,
		BusyRatio:          s.Rate(func(c *weirpb.Counters) uint64 { return c.BusyMs }) / 1000,
		IdleRatio:          s.Rate(func(c *weirpb.Counters) uint64 { return c.IdleMs }) / 1000,
		BackpressuredRatio: s.Rate(func(c *weirpb.Counters) uint64 { return c.BackpressuredMs }) / 1000,
		ReadRate:           s.Rate(func(c *weirpb.Counters) uint64 { return c.RecordsIn }),
		WriteRate:          s.Rate(func(c *weirpb.Counters) uint64 { return c.RecordsOut }),
		ColdReadRate:       s.Rate(func(c *weirpb.Counters) uint64 { return c.ColdReads }),
	}
	if c.Watermark != nil {
		m.Watermark, m.HeldBy, m.TimeIdle, m.LatestWatermark, m.PausedSplits = c.Watermark, c.HeldBy, c.TimeIdle,
			c.LatestWatermark, c.PausedSplits
	}
	for _, u := range c.User {
		if m.User == nil {
			m.User = map[string]uint64{}
		}
		m.User[u.Name] = u.Value
	}
	for _, g := range c.Gauges {
		if m.Gauges == nil {
			m.Gauges = map[string]float64{}
		}
		m.Gauges[g.Name] = g.Value
		if lag, ok := stats.SourceLag(g.Value, now); ok && g.Name == stats.ReadUntil {
			m.SourceLagMS = new(lag.Milliseconds())
		}
	}
	return m
}

func resultOf(r *metapb.JobResult) *api.Result {
	out := &api.Result{
		DurationMS: r.DurationMs, ClosingLine: r.ClosingLine, Sums: map[string]uint64{}, Texts: map[string]string{},
	}
	for _, v := range r.Results {
		switch x := v.Value.(type) {
		case *metapb.Result_Sum:
			out.Sums[v.Name] = x.Sum
		case *metapb.Result_Text:
			out.Texts[v.Name] = x.Text
		}
	}
	return out
}

func pointerOf(p *metapb.CheckpointPointer) api.Checkpoint {
	return api.Checkpoint{
		ID: p.CheckpointId, Status: api.CheckpointCompleted, Kind: stream.BarrierKind(p.Kind).String(), Path: p.Path,
		Bytes: p.StateBytes, NewBytes: p.NewBytes, Subtasks: int(p.Subtasks), Acked: int(p.Subtasks),
		DurationMS:  p.DurationMs,
		TriggeredAt: time.UnixMilli(p.CompletedAtMs - p.DurationMs).UTC(),
	}
}

// The numbers of checkpoints and failures that a History keeps. They match Flink's defaults.
const (
	checkpointHistory = 10
	failureHistory    = 16
)

// History holds the recent checkpoints, failures, rescales and attempts of one job, for the REST
// API. It is owned by the job's JobMaster.
type History struct {
	checkpoints   []checkpoint                      // newest last
	failures      []api.Failure                     // newest last
	failuresDirty bool                              // failures has entries that are not persisted
	parts         map[uint64][]coordinator.PartInfo // per-subtask statistics, by checkpoint id
	completed     int
	failed        int
	restored      int

	warnings warnings
	rescales rescales
	states   map[string]time.Time                // when the job last entered each state
	attempts map[job.SubtaskID][]api.Subtask     // ended attempts, newest first
	late     map[job.VertexID]uint64             // late records that ended attempts have dropped
	losses   map[job.VertexID][]api.Loss         // of ended attempts
	backlogs map[job.SubtaskID]job.Attempt       // the subtasks whose newest barrier has passed the backlog of a join
	older    []checkpoint                        // per class, the newest entry that has dropped out of checkpoints
	sizes    []*metapb.CheckpointRecord          // the completed checkpoints in the summary
	summary  *api.CheckpointSummary              // computed from sizes; nil if stale
	recent   []api.CheckpointPoint               // points of the web UI's chart, newest last
	last     coordinator.CheckpointCompletedInfo // the last checkpoint that completed under this leader
}

// checkpoint is an entry of the checkpoint history. Entries that are in progress are not persisted.
type checkpoint struct {
	*metapb.CheckpointRecord
	inProgress bool
}

// keepParts stores the per-subtask statistics of a checkpoint, and drops those of checkpoints that
// have left the history.
func (h *History) keepParts(id stream.CheckpointID, parts []coordinator.PartInfo) {
	kept := map[uint64][]coordinator.PartInfo{uint64(id): parts}
	for _, c := range slices.Concat(h.older, h.checkpoints) {
		if old := h.parts[c.CheckpointId]; old != nil && c.CheckpointId != uint64(id) {
			kept[c.CheckpointId] = old
		}
	}
	h.parts = kept
}

// Load initializes the history from the HA metadata that an earlier leader persisted.
func (h *History) Load(of *ha.JobState) {
	s := of.Statistics
	h.completed, h.failed, h.restored = int(s.GetCompleted()), int(s.GetFailed()), int(s.GetRestored())
	h.checkpoints, h.failures, h.older = nil, nil, nil
	for _, c := range s.GetOlder() {
		h.older = append(h.older, checkpoint{CheckpointRecord: proto.CloneOf(c)})
	}
	for _, c := range s.GetHistory() {
		h.checkpoints = append(h.checkpoints, checkpoint{CheckpointRecord: proto.CloneOf(c)})
		h.addPoint(c)
		if c.Failure == "" {
			h.addToSummary(c)
		}
	}
	for _, o := range of.Operations {
		if o.State != metapb.Operation_STATE_IN_PROGRESS {
			h.SavepointEnded(o)
		}
	}
	h.failures = failuresOf(of.Failures)
	h.loadRescales(of.Incarnation)
}

func failuresOf(all []*metapb.FailureRecord) (failures []api.Failure) {
	for _, f := range all {
		failures = append(failures, api.Failure{
			Time: time.UnixMilli(f.TimeMs).UTC(), Task: f.Task, Cause: f.Cause, TaskManager: f.TaskmanagerId,
			Fatal: f.Fatal,
			Host:  f.Host, Operator: f.GetUid(), Next: linkFailures(failuresOf(f.Others)),
		})
	}
	return failures
}

func failureRecords(failures []api.Failure) (all []*metapb.FailureRecord) {
	record := func(f *api.Failure) *metapb.FailureRecord {
		return &metapb.FailureRecord{
			TimeMs: f.Time.UnixMilli(), Task: f.Task, Cause: f.Cause, TaskmanagerId: f.TaskManager, Fatal: f.Fatal,
			Host: f.Host, Uid: new(f.Operator),
		}
	}
	for i := range failures {
		r := record(&failures[i])
		for f := failures[i].Next; f != nil; f = f.Next {
			r.Others = append(r.Others, record(f))
		}
		all = append(all, r)
	}
	return all
}

// linkFailures chains the elements of all through their Next fields and returns the first.
func linkFailures(all []api.Failure) (first *api.Failure) {
	for i := len(all) - 1; i >= 0; i-- {
		all[i].Next, first = first, &all[i]
	}
	return first
}

// FailuresToPersist returns all failures in their persistent form, or nil if none has been added
// since the last call.
func (h *History) FailuresToPersist() []*metapb.FailureRecord {
	if !h.failuresDirty {
		return nil
	}
	h.failuresDirty = false
	return failureRecords(h.failures)
}

// view converts c to its REST representation.
func (c checkpoint) view() api.Checkpoint {
	v := api.Checkpoint{
		ID: c.CheckpointId, Status: api.CheckpointCompleted, Kind: stream.BarrierKind(c.Kind).String(),
		Failure:     c.Failure,
		TriggeredAt: time.UnixMilli(c.TriggeredAtMs).UTC(), DurationMS: c.DurationMs, Bytes: c.StateBytes,
		NewBytes: c.NewBytes,
		Subtasks: int(c.Subtasks), Acked: int(c.Acked), Discarded: c.Discarded, Path: c.Path,
		ProcessedBytes: c.ProcessedBytes, InFlightBytes: c.InFlightBytes, Unaligned: c.Unaligned,
		Savepoint: c.Savepoint, SavepointFailure: c.SavepointFailure,
	}
	if c.Savepoint != "" {
		v.Format = strings.TrimPrefix(c.SavepointType.String(), "SNAPSHOT_TYPE_")
	}
	switch {
	case c.inProgress:
		v.Status = api.CheckpointInProgress
	case c.Failure != "":
		v.Status = api.CheckpointFailed
	}
	return v
}

// Statistics returns the checkpoint statistics to persist. They are normally written in the
// transaction that completes a checkpoint. In that case p describes the checkpoint, and the
// statistics already count it as completed. p is nil if they are written with the job's result.
func (h *History) Statistics(p *metapb.CheckpointPointer) *metapb.CheckpointStatistics {
	s := &metapb.CheckpointStatistics{
		Completed: uint64(h.completed), Failed: uint64(h.failed), Restored: uint64(h.restored),
	}
	for _, c := range h.checkpoints {
		if !c.inProgress && (p == nil || c.CheckpointId != p.CheckpointId) {
			s.History = append(s.History, proto.CloneOf(c.CheckpointRecord))
		}
	}
	if p != nil {
		s.Completed++
		s.History = append(s.History, &metapb.CheckpointRecord{
			CheckpointId: p.CheckpointId, Kind: p.Kind, TriggeredAtMs: p.CompletedAtMs - p.DurationMs,
			DurationMs: p.DurationMs,
			StateBytes: p.StateBytes, NewBytes: p.NewBytes, Subtasks: p.Subtasks, Acked: p.Subtasks, Path: p.Path,
		})
	}
	older := h.older
	for len(s.History) > checkpointHistory {
		older = withOlder(older, checkpoint{CheckpointRecord: s.History[0]})
		s.History = s.History[1:]
	}
	for _, c := range older {
		s.Older = append(s.Older, proto.CloneOf(c.CheckpointRecord))
	}
	return s
}

// Record updates the checkpoint history with a notification from the coordinator.
func (h *History) Record(info coordinator.Info) {
	switch i := info.(type) {
	case coordinator.CheckpointTriggeredInfo:
		h.checkpoints = append(h.checkpoints, checkpoint{inProgress: true, CheckpointRecord: &metapb.CheckpointRecord{
			CheckpointId: uint64(i.ID), Kind: uint32(i.Kind), TriggeredAtMs: i.At.UnixMilli(),
			Subtasks: uint32(i.Subtasks),
		}})
		if len(h.checkpoints) > checkpointHistory {
			h.older = withOlder(h.older, h.checkpoints[0])
			h.checkpoints = h.checkpoints[1:]
		}
	case coordinator.CheckpointCompletedInfo:
		h.completed++
		h.last = i
		h.keepParts(i.ID, i.Parts)
		h.update(i.ID, func(c *checkpoint) {
			c.inProgress, c.DurationMs, c.StateBytes, c.NewBytes, c.Acked = false, i.Duration.Milliseconds(),
				i.StateBytes, i.NewBytes, uint32(i.Subtasks)
			c.add(i.Parts)
			h.addToSummary(c.CheckpointRecord)
			h.addPoint(c.CheckpointRecord)
		})
	case coordinator.CheckpointFailedInfo:
		h.failed++
		h.keepParts(i.ID, i.Parts)
		h.update(i.ID, func(c *checkpoint) {
			c.inProgress, c.DurationMs, c.Acked, c.Failure = false, i.Duration.Milliseconds(), uint32(i.Acks),
				i.Cause.String()+": "+i.Reason
			c.add(i.Parts)
			h.addPoint(c.CheckpointRecord)
		})
	case coordinator.CheckpointSubsumedInfo:
		h.update(i.ID, func(c *checkpoint) { c.Discarded = true })
	}
}

// EventOf returns the entry of the job's event log for a notification from the coordinator. The
// event's Type is empty if the notification is not logged.
func EventOf(info coordinator.Info) api.Event {
	switch i := info.(type) {
	case coordinator.CheckpointCompletedInfo:
		return api.Event{
			Type: api.EventCheckpointCompleted, Checkpoint: uint64(i.ID), Text: i.Kind.String(), Bytes: i.StateBytes,
			DurationMS: i.Duration.Milliseconds(),
		}
	case coordinator.CheckpointFailedInfo:
		return api.Event{
			Type: api.EventCheckpointFailed, Checkpoint: uint64(i.ID), Text: i.Cause.String() + ": " + i.Reason,
			DurationMS: i.Duration.Milliseconds(),
		}
	}
	return api.Event{}
}

// update calls f with the entry of checkpoint id, if the history still has it.
func (h *History) update(id stream.CheckpointID, f func(*checkpoint)) {
	for _, all := range [][]checkpoint{h.checkpoints, h.older} {
		for i := range all {
			if all[i].CheckpointId == uint64(id) {
				f(&all[i])
			}
		}
	}
}

// Fail adds a failure to the history and returns its entry for the event log. A failed subtask is
// identified by its display name, such as "count[1]".
func (h *History) Fail(f execgraph.RegionFailed, g *job.Graph) api.Event {
	h.failuresDirty = true
	failed := failure(f.Failure, g)
	failed.Fatal = f.GivenUp
	failed.Cause = Cause(f.Failure, f.GivenUp)
	var others []api.Failure
	for _, o := range f.Failure.Others {
		other := failure(o, g)
		other.Cause = truncate(other.Cause, otherBytes)
		others = append(others, other)
	}
	failed.Next = linkFailures(others)
	h.failures = append(h.failures, failed)
	if len(h.failures) > failureHistory {
		h.failures = h.failures[1:]
	}
	e := api.Event{Type: api.EventFailure, Text: failed.Cause, Incident: &api.Incident{
		Number: f.Incident, Failure: failed, DelayMS: f.Delay.Milliseconds(),
	}}
	e.Incident.Failure.Cause = ""
	if seen := f.Failure.Seen.UTC(); !f.Failure.Seen.IsZero() {
		e.Incident.SeenAt = &seen
	}
	return e
}

func failure(f execgraph.Failure, g *job.Graph) api.Failure {
	task := ""
	switch {
	case f.Subtask != nil:
		task = g.SubtaskName(*f.Subtask)
	case f.TaskManager != "":
		task = job.AllOn + f.TaskManager
	}
	return api.Failure{
		Time: f.Time.UTC(), Task: task, Cause: Cause(f, false), TaskManager: f.TaskManager, Host: f.Host, Operator: f.UID,
	}
}

// Failures are persisted, so their texts are truncated: to failureBytes for the root cause, and to
// otherBytes for each failure that followed from it. The failure that ends a job may have a first line of
// finalBytes in addition, such as the statements that hundreds of tables need.
const (
	finalBytes   = 64 << 10
	failureBytes = 2 << 10
	otherBytes   = 512
)

// Cause returns the text of a failure: a one-line cause, followed by the details. final means that
// the failure has ended the job.
func Cause(f execgraph.Failure, final bool) string {
	cause := f.Cause
	if f.Note != "" {
		cause += "\n" + f.Note
	}
	// The details of a subtask's failure repeat its cause at their beginning.
	if detail := strings.TrimSpace(strings.TrimPrefix(f.Detail, f.Cause)); detail != "" {
		cause += "\n" + detail
	}
	if final && len(f.Cause) > otherBytes {
		return truncate(cause, min(len(f.Cause), finalBytes)+failureBytes)
	}
	return truncate(cause, failureBytes)
}

// truncate shortens text to at most n bytes, ending it with an ellipsis if it was longer.
func truncate(text string, n int) string {
	if len(text) <= n {
		return text
	}
	return strings.ToValidUTF8(text[:n-len("…")], "") + "…"
}

// Fill adds the history to the job's REST view j. The slice pointers describes the checkpoints that
// the job currently retains.
func (h *History) Fill(j *api.Job, pointers []*metapb.CheckpointPointer) {
	j.Checkpoints.Completed, j.Checkpoints.Failed, j.Checkpoints.Restored = h.completed, h.failed, h.restored
	j.Checkpoints.History = []api.Checkpoint{}
	h.fillStates(j)
	j.Rescales, j.Warnings = h.rescales.all, h.warnings.newest()
	j.Notices = slices.Clone(h.warnings.notices)
	j.Checkpoints.Summary, j.Checkpoints.Recent = h.Summary(), h.recent
	view := func(recorded checkpoint) api.Checkpoint {
		c := recorded.view()
		for _, p := range pointers {
			if p.CheckpointId == c.ID {
				c.Path = p.Path
			}
		}
		return c
	}
	for _, recorded := range h.older {
		j.Checkpoints.Older = append(j.Checkpoints.Older, view(recorded))
	}
	for _, recorded := range slices.Backward(h.checkpoints) {
		c := view(recorded)
		if c.Status == api.CheckpointInProgress {
			j.Checkpoints.InProgress++
		}
		// An ended job may retain no checkpoint, so take its last checkpoint from the history.
		if c.Status == api.CheckpointCompleted && j.LastCheckpoint == nil {
			last := c
			j.LastCheckpoint = &last
		}
		j.Checkpoints.History = append(j.Checkpoints.History, c)
	}
	// j.Failures may already hold one failure, taken from the job's result. If the history has the
	// same failure, drop it to avoid a duplicate. Otherwise it stays at the front of the list.
	for _, f := range h.failures {
		if len(j.Failures) > 0 && strings.HasPrefix(f.Cause, j.Failures[0].Cause) {
			j.Failures = nil
		}
	}
	for _, f := range slices.Backward(h.failures) {
		j.Failures = append(j.Failures, f)
	}
	j.LastFailure = nil
	for i := range j.Failures { // prefer the fatal failure, otherwise the newest
		if f := &j.Failures[i]; j.LastFailure == nil || f.Fatal && !j.LastFailure.Fatal {
			j.LastFailure = f
		}
	}
}

// Details returns the per-subtask statistics of the checkpoint c, grouped by vertex.
func Details(c api.Checkpoint, parts []coordinator.PartInfo, g *job.Graph) *api.CheckpointDetails {
	d := &api.CheckpointDetails{Checkpoint: c, Vertices: []api.CheckpointVertex{}}
	for _, p := range parts {
		if n := len(d.Vertices); n == 0 || d.Vertices[n-1].ID != int(p.Subtask.Vertex) {
			d.Vertices = append(d.Vertices, api.CheckpointVertex{
				ID: int(p.Subtask.Vertex), UID: g.VertexUID(p.Subtask.Vertex), Subtasks: []api.CheckpointSubtask{},
			})
		}
		v := &d.Vertices[len(d.Vertices)-1]
		v.Subtasks = append(v.Subtasks, part(p, c.TriggeredAt))
	}
	return d
}

// part converts one subtask's statistics for a checkpoint to their REST representation.
func part(p coordinator.PartInfo, triggered time.Time) api.CheckpointSubtask {
	s := api.CheckpointSubtask{Index: p.Subtask.Index, Bytes: p.StateBytes, NewBytes: p.NewBytes}
	if p.AckedAt.IsZero() {
		return s
	}
	at := p.AckedAt.UTC()
	s.AckedAt, s.DurationMS = &at, at.Sub(triggered).Milliseconds()
	ms := func(ns int64) int64 { return time.Duration(ns).Milliseconds() }
	s.StartDelayMS, s.AlignmentMS, s.SyncMS, s.AsyncMS = ms(p.Timings.StartDelay), ms(p.Timings.Alignment),
		ms(p.Timings.Sync), ms(p.Timings.Async)
	s.LongestStallMS = ms(p.Timings.LongestStall)
	s.InFlightBytes, s.ProcessedBytes, s.Unaligned = p.InFlight, p.Timings.ProcessedBytes, p.Timings.Unaligned
	return s
}

// Parts returns the per-subtask statistics of a checkpoint, or nil if this leader has none.
func (h *History) Parts(id uint64) []coordinator.PartInfo { return h.parts[id] }

// Restored increments the number of times that the job was restored from a snapshot.
func (h *History) Restored() { h.restored++ }

// Measure adds the job's checkpoint metrics to r.
func (h *History) Measure(r *stats.Running, pointers []*metapb.CheckpointPointer) {
	r.Completed, r.Aborted = h.completed, h.failed
	for _, c := range h.checkpoints {
		switch {
		case c.inProgress:
			r.InProgress++
		case c.Failure == "":
			r.Last = &stats.Checkpoint{
				ID: c.CheckpointId, At: time.UnixMilli(c.TriggeredAtMs + c.DurationMs),
				Duration: time.Duration(c.DurationMs) * time.Millisecond,
				NewBytes: c.NewBytes, Bytes: c.StateBytes,
			}
		}
	}
	if r.Last == nil {
		return
	}
	for _, p := range pointers {
		if p.CheckpointId == r.Last.ID {
			r.Last.Path = p.Path
		}
	}
	if l := &h.last; uint64(l.ID) == r.Last.ID {
		r.Last.Phases = &stats.Phases{StartDelay: l.StartDelay, Alignment: l.Alignment, Sync: l.Sync, Async: l.Async}
		r.Last.MetadataBytes = l.MetadataBytes
		for _, p := range l.Parts {
			r.Last.Processed += p.Timings.ProcessedBytes
			r.Last.Overtaken += p.InFlight
		}
	}
}

// Operation converts the persisted state of an ended operation to its REST representation.
func Operation(rec *metapb.Operation) *api.Operation {
	if rec.State != metapb.Operation_STATE_FAILED {
		r := api.OperationResult{Location: rec.Location, CheckpointID: rec.CheckpointId}
		if rec.Verified != nil {
			v := Verification(rec.Verified, rec.Bytes)
			r.Verification = &v
		}
		return api.Completed(r)
	}
	errKind := api.MarkNamed(rec.FailureKind)
	if errKind == nil {
		errKind = api.ErrConflict
	}
	return api.FailedOperation(api.NewError(errKind, rec.Code, rec.Failure, rec.Hints...))
}

// Verification converts the result of a verification to its REST representation. bytes is the
// amount of data that was read.
func Verification(v *metapb.Verification, bytes uint64) api.Verification {
	out := api.Verification{
		Intact: len(v.Problems) == 0, Files: int(v.Files), Bytes: int64(bytes), Problems: []api.FileProblem{},
		More: int(v.More),
	}
	for _, p := range v.Problems {
		out.Problems = append(out.Problems, api.FileProblem{
			Operator: p.Operator, Subtask: int(p.Subtask), Run: p.Run, File: p.File, Error: p.Error,
		})
	}
	return out
}
