package execgraph

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// planOf parses a plan with one operator per line: "uid source|op|sink [parallelism] [<input …]".
func planOf(d *datadriven.TestData) *metapb.Plan {
	plan := &metapb.Plan{}
	index := map[string]uint32{}
	for line := range strings.Lines(d.Input) {
		f := strings.Fields(line)
		op := &metapb.Operator{Uid: f[0], Kind: map[string]metapb.OperatorKind{
			"source": metapb.OperatorKind_OPERATOR_KIND_SOURCE, "op": metapb.OperatorKind_OPERATOR_KIND_TRANSFORM,
			"sink": metapb.OperatorKind_OPERATOR_KIND_SINK,
		}[f[1]]}
		for _, a := range f[2:] {
			if from, ok := strings.CutPrefix(a, "<"); ok {
				op.Inputs = append(op.Inputs, &metapb.Input{
					From: index[from], Distribution: metapb.Distribution_DISTRIBUTION_HASH,
				})
				op.KeySchema = []byte("key")
				continue
			}
			fmt.Sscan(a, &op.Parallelism)
		}
		index[f[0]] = uint32(len(plan.Operators))
		plan.Operators = append(plan.Operators, op)
	}
	return plan
}

// transcript drives a Graph from a datadriven test file. Events use the attempt and incarnation of
// the current executions, unless the command says otherwise.
type transcript struct {
	t     *testing.T
	g     *Graph
	start time.Time
	now   time.Time
}

func (r *transcript) run(t *testing.T, d *datadriven.TestData) string {
	str := func(key string) (v string) {
		if d.HasArg(key) {
			d.ScanArgs(t, key, &v)
		}
		return v
	}
	var id uint64
	if d.HasArg("id") {
		d.ScanArgs(t, "id", &id)
	}
	switch d.Cmd {
	case "new":
		return r.newGraph(t, d)
	case "wait":
		after, err := time.ParseDuration(str("for"))
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
		r.now = r.now.Add(after)
		return r.step(Tick{})
	case "schedule":
		return r.step(Schedule{})
	case "promote":
		return r.step(Promote{job.Incarnation(id)})
	case "standby-ready":
		return fmt.Sprintln(r.g.StandbyReady())
	case "resume":
		return r.resume(t, d, str)
	case "takeover":
		return r.startTakeover(t, d, str)
	case "read":
		return r.step(CheckpointsRead{Terminal: d.HasArg("terminal")})
	case "registered":
		return r.registered(t, d, str, id)
	case "confirmed":
		e := Confirmed{TaskManager: str("tm")}
		for _, s := range r.g.Job().Subtasks() {
			if x, _ := r.g.Execution(s); x.TaskManager == e.TaskManager {
				e.Incarnation = x.Incarnation
			}
		}
		return r.step(e)
	case "port-closed":
		return r.step(WorkerPortClosed{str("tm")})
	case "kill":
		return r.step(KillWorker{str("tm"), "it can't use the store"})
	case "missing":
		return r.step(TaskManagerMissing{str("tm")})
	case "slots":
		e := SlotsGranted{Number: r.g.requests}
		if d.HasArg("number") {
			d.ScanArgs(t, "number", &e.Number)
		}
		if d.HasArg("free") {
			d.ScanArgs(t, "free", &e.Free)
		}
		if d.HasArg("room") {
			d.ScanArgs(t, "room", &e.Room)
		}
		if d.HasArg("leave") {
			e.Leave = strings.Split(str("leave"), "/")
		}
		for s := range strings.SplitSeq(str("by"), "/") { // tm:duration
			if tm, within, ok := strings.Cut(s, ":"); ok {
				if e.LeaveBy == nil {
					e.LeaveBy = map[string]time.Time{}
				}
				e.LeaveBy[tm] = r.deadline(t, within)
			}
		}
		e.TaskManagers, e.Copies = names(str("on")), names(str("copies"))
		return r.step(e)
	case "lost":
		return r.step(TaskManagerLost{TaskManager: str("tm"), Reason: "its stream broke"})
	case "back":
		e := Registered{TaskManager: str("tm")}
		if id > 0 {
			e.Worker = &Worker{TaskManager: e.TaskManager, ID: id, Ready: true}
		}
		for _, s := range r.g.Job().Subtasks() {
			if x, _ := r.g.Execution(s); x.TaskManager == e.TaskManager && !d.HasArg("without") {
				e.Executions = append(e.Executions, Status{
					Execution: x.Execution, TaskManager: e.TaskManager, State: x.State,
				})
			}
		}
		return r.step(e)
	case "started":
		return r.step(WorkerStarted{Worker{TaskManager: str("tm"), ID: id, Data: str("tm") + ":1"}})
	case "exited":
		e := WorkerExited{TaskManager: str("tm"), ID: id, Reason: "signal: killed", UserError: d.HasArg("user")}
		for _, s := range r.g.Job().Subtasks() {
			if slices.Contains(strings.Split(str("stuck"), "/"), s.String()) {
				e.Stuck = append(e.Stuck, s)
			}
		}
		return r.step(e)
	case "snapshot":
		return r.step(SnapshotReady{r.g.restores, strings.ReplaceAll(str("problem"), "|", "\n")})
	case "persisted":
		number := r.g.incarnation
		if d.HasArg("number") {
			d.ScanArgs(t, "number", (*uint64)(&number))
		}
		return r.step(IncarnationPersisted{number, str("problem")})
	case "rescale", "hand-over":
		p := 2
		d.ScanArgs(t, "p", &p)
		g, err := job.NewGraph(r.g.graph.Plan, p)
		if err != nil {
			d.Fatalf(t, "%v", err)
		}
		if d.Cmd == "hand-over" {
			return r.step(PrepareHandOver{g, r.deadline(t, str("within"))})
		}
		return r.step(Rescale{Graph: g, Fewer: d.HasArg("fewer"), Deadline: r.deadline(t, str("within"))})
	case "now":
		return r.step(RescaleNow{})
	case "status":
		return r.status(t, d, str)
	case "cancel":
		return r.step(CancelJob{})
	case "fail":
		return r.step(FailRegions{Reason: "4 checkpoints failed one after the other", Excused: d.HasArg("excused")})
	case "restart-now":
		return r.step(RestartNow{Reason: "a record is skipped"})
	case "result":
		return r.step(ResultPersisted{
			map[string]JobState{"FINISHED": Finished, "FAILED": Failed, "CANCELED": Canceled}[str("state")],
		})
	case "locations":
		var b strings.Builder
		for _, l := range r.g.Locations() {
			fmt.Fprintln(&b, l.TaskManager, l.Subtasks)
		}
		return b.String()
	case "show":
		return r.show()
	}
	return r.runPreload(t, d, str)
}

// names parses a list of TaskManagers such as t1/-/t2, in which - is a missing one.
func names(list string) (all []string) {
	if list == "" {
		return nil
	}
	for s := range strings.SplitSeq(list, "/") {
		all = append(all, strings.Trim(s, "-"))
	}
	return all
}

func (r *transcript) newGraph(t *testing.T, d *datadriven.TestData) string {
	parallelism := 2
	if d.HasArg("p") {
		d.ScanArgs(t, "p", &parallelism)
	}
	g, err := job.NewGraph(planOf(d), parallelism)
	if err != nil {
		d.Fatalf(t, "%v", err)
	}
	policy := job.DefaultRestart
	if d.HasArg("none") {
		policy = job.RestartPolicy{Kind: job.NoRestart}
	}
	if d.HasArg("fixed") {
		policy = job.RestartPolicy{Kind: job.FixedDelay, Delay: time.Second}
		d.ScanArgs(t, "fixed", &policy.Attempts)
	}
	s := Start{Graph: g, Standby: d.HasArg("standby")}
	if d.HasArg("incarnation") {
		var n uint64
		d.ScanArgs(t, "incarnation", &n)
		s.Incarnation = job.Incarnation(n)
	}
	if d.HasArg("deployed") {
		p := 0
		d.ScanArgs(t, "deployed", &p)
		if s.Deployed, err = job.NewGraph(g.Plan, p); err != nil {
			d.Fatalf(t, "%v", err)
		}
	}
	cfg := Config{Epoch: 7, Restart: policy}
	if d.HasArg("preloads") { // the second vertex has the state
		cfg.CanPreload, cfg.StateBytes = true, func() []uint64 { return []uint64{0, 100} }
	}
	cfg.Copies = d.HasArg("copies")
	r.g, r.start = New(cfg, s), time.Unix(1000, 0)
	r.now = r.start
	return r.show()
}

// resume puts the graph into the state after a takeover. The input has one line per region:
// "running|down|failed|lost|fatal reason [subtask=state@tm …]".
func (r *transcript) resume(t *testing.T, d *datadriven.TestData, str func(string) string) string {
	s := &step{Graph: r.g, now: r.now}
	s.takeover = nil
	slots := strings.Split(str("slots"), "/")
	for i, tm := range slots {
		if slots[i] = strings.Trim(tm, "-"); slots[i] != "" {
			s.workers[tm] = &Worker{TaskManager: tm, ID: uint64(3 + i), Ready: true}
		}
		if i < len(s.slots) {
			s.slots[i].TaskManager = slots[i]
		}
	}
	var regions []regionOutcome
	for line := range strings.Lines(d.Input) {
		f := strings.Fields(line)
		one := regionOutcome{
			running: f[0] == "running", reason: strings.ReplaceAll(f[1], "_", " "), lost: f[0] == "lost",
			fatal: f[0] == "fatal",
		}
		if f[0] != "running" && f[0] != "down" {
			one.failure = &Failure{Time: r.now, Cause: one.reason}
		}
		for _, x := range f[2:] {
			name, at, _ := strings.Cut(x, "=")
			state, tm, _ := strings.Cut(at, "@")
			one.executions = append(one.executions, Execution{
				Execution: job.Execution{
					Subtask: idNamed(t, name), Attempt: job.Attempt{Epoch: 6, N: 5}, Incarnation: 5,
				},
				State: stateNamed(t, state), TaskManager: tm, Worker: uint64(3 + slices.Index(slots, tm)),
			})
		}
		regions = append(regions, one)
	}
	s.resume(regions)
	s.advance()
	s.setTimer()
	return r.effects(s.effects)
}

func idNamed(t *testing.T, name string) (s job.SubtaskID) {
	t.Helper()
	if _, err := fmt.Sscanf(name, "v%d[%d]", &s.Vertex, &s.Index); err != nil {
		t.Fatalf("subtask %q: %v", name, err)
	}
	return s
}

func stateNamed(t *testing.T, name string) ExecutionState {
	t.Helper()
	at := slices.Index(executionStateNames[:], strings.ToUpper(name))
	if at < 0 {
		t.Fatalf("state %q", name)
	}
	return ExecutionState(at)
}

// startTakeover creates a graph from the deployment that an earlier leader persisted. It takes
// slots=t1/t2 and one line per region: "incarnation v0[0] v0[1] …". The vertices of a region form a
// chain.
func (r *transcript) startTakeover(t *testing.T, d *datadriven.TestData, str func(string) string) string {
	r.start = time.Unix(1000, 0)
	r.now = r.start
	s := Start{Slots: strings.Split(str("slots"), "/"), ReportDeadline: r.now.Add(6 * time.Second)}
	plan := &metapb.Plan{}
	for line := range strings.Lines(d.Input) {
		f := strings.Fields(line)
		reg := Region{}
		fmt.Sscan(f[0], (*uint64)(&reg.Incarnation))
		if reg.Incarnation > 0 {
			reg.Attempt = job.Attempt{Epoch: 6, N: uint32(reg.Incarnation)}
		}
		s.Regions = append(s.Regions, reg)
		for i, name := range f[1:] {
			id := idNamed(t, name)
			if int(id.Vertex) == len(plan.Operators) {
				op := &metapb.Operator{Uid: fmt.Sprint("v", id.Vertex), Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE}
				if i > 0 {
					op.Kind, op.KeySchema = metapb.OperatorKind_OPERATOR_KIND_SINK, []byte("key")
					op.Inputs = []*metapb.Input{{
						From: uint32(id.Vertex) - 1, Distribution: metapb.Distribution_DISTRIBUTION_HASH,
					}}
				}
				plan.Operators = append(plan.Operators, op)
			}
			plan.Operators[id.Vertex].Parallelism = uint32(id.Index) + 1
		}
	}
	var err error
	if s.Deployed, err = job.NewGraph(plan, len(s.Slots)); err != nil {
		d.Fatalf(t, "%v", err)
	}
	s.Graph, s.Incarnation, s.Attempt = s.Deployed, 6, 6
	r.g = New(Config{Epoch: 7, Restart: job.DefaultRestart, Copies: d.HasArg("copies")}, s)
	return ""
}

// registered sends a Registered event. The input has a line "v0[0]=running [incarnation [failure]]"
// for each subtask of the worker, and a line "exited why [user]" for each worker that exited.
func (r *transcript) registered(t *testing.T, d *datadriven.TestData, str func(string) string, id uint64) string {
	e := Registered{TaskManager: str("tm")}
	d.MaybeScanArgs(t, "copies", &e.Copies)
	if id > 0 {
		e.Worker = &Worker{TaskManager: e.TaskManager, ID: id, Ready: !d.HasArg("building")}
	}
	for line := range strings.Lines(d.Input) {
		f := strings.Fields(line)
		if f[0] == "exited" {
			e.Exited = append(e.Exited, WorkerExited{
				TaskManager: e.TaskManager, ID: 2, Reason: strings.ReplaceAll(f[1], "_", " "), UserError: len(f) > 2,
			})
			continue
		}
		e.Executions = append(e.Executions, parseStatus(t, e.TaskManager, f))
	}
	return r.step(e)
}

// parseStatus parses the fields of "v0[0]=running [incarnation [failure]]".
func parseStatus(t *testing.T, taskManager string, f []string) Status {
	name, state, _ := strings.Cut(f[0], "=")
	s := Status{
		Execution: job.Execution{Subtask: idNamed(t, name), Incarnation: 5}, TaskManager: taskManager,
		State: stateNamed(t, state),
	}
	if len(f) > 1 {
		fmt.Sscan(f[1], (*uint64)(&s.Incarnation))
	}
	s.Attempt = job.Attempt{Epoch: 6, N: uint32(s.Incarnation)}
	if len(f) > 2 {
		s.Failure = strings.ReplaceAll(f[2], "_", " ")
		fmt.Sscanf(s.Failure, "exchange records with worker %d:", &s.Peer)
	}
	return s
}

// status sends a Status for each subtask in s=v0[0]/v1[1], or for every subtask with the argument
// all. If the command has input, it sends only the status on that line.
func (r *transcript) status(t *testing.T, d *datadriven.TestData, str func(string) string) string {
	state := map[string]ExecutionState{
		"init": Initializing, "running": TaskRunning, "finished": TaskFinished, "canceled": TaskCanceled,
		"failed": TaskFailed,
	}[str("state")]
	if d.Input != "" {
		return r.step(parseStatus(t, str("tm"), strings.Fields(d.Input)))
	}
	var out strings.Builder
	for _, s := range r.g.Job().Subtasks() {
		name := s.String()
		if !d.HasArg("all") && !slices.Contains(strings.Split(str("s"), "/"), name) {
			continue
		}
		x, _ := r.g.Execution(s)
		e := Status{Execution: x.Execution, State: state, Failure: str("why"), Fatal: d.HasArg("fatal")}
		e.Excused = d.HasArg("excused")
		if d.HasArg("peer") {
			e.Failure = "exchange records with worker " + str("peer") + ": connection reset by peer"
			d.ScanArgs(t, "peer", &e.Peer)
			e.PeerSilent = d.HasArg("silent")
		}
		if d.HasArg("old") {
			e.Attempt.N--
			e.Incarnation--
		}
		out.WriteString(r.step(e))
	}
	return out.String()
}

func (r *transcript) step(e Event) string { return r.effects(r.g.Step(r.now, e, nil)) }

func (r *transcript) effects(all []Effect) string {
	var b strings.Builder
	for _, f := range all {
		fmt.Fprintln(&b, r.effect(f))
	}
	return b.String()
}

func (r *transcript) effect(f Effect) string {
	name := func(xs []Execution) string {
		var all []string
		for _, x := range xs {
			all = append(all, fmt.Sprintf("%v@%s/%d", x.Subtask, x.TaskManager, x.Worker))
		}
		return strings.Join(all, " ")
	}
	switch f := f.(type) {
	case Deploy:
		return fmt.Sprintf("Deploy incarnation %d attempt %v: %s", f.Incarnation, f.Attempt, name(f.Executions))
	case Confirm:
		return fmt.Sprintf("Confirm %s", name(f.Executions))
	case Adopted:
		return fmt.Sprintf("Adopted %s", name(f.Executions))
	case TakenOver:
		return fmt.Sprintf("TakenOver: %d adopted, %d restarted %q", f.Adopted, f.Restarted, f.Reasons)
	case PersistIncarnation:
		line := fmt.Sprintf("PersistIncarnation %d attempt %v restarts %d slots %q regions", f.Number, f.Attempt,
			f.Restarts, f.Slots)
		for _, r := range f.Regions {
			line += fmt.Sprintf(" %d/%v", r.Incarnation, r.Attempt)
		}
		return line
	case AttemptsLost:
		return fmt.Sprintf("AttemptsLost %s: %s", name(f.Executions), f.Reason)
	case AttemptsEnded:
		line := fmt.Sprintf("AttemptsEnded %d:", f.Executions[0].Number)
		for _, x := range f.Executions {
			line += fmt.Sprintf(" %v=%v", x.Subtask, x.State)
		}
		return line
	case AttemptRunning:
		return fmt.Sprintf("AttemptRunning %s", name([]Execution{f.Execution}))
	case SetTimer:
		if f.At.IsZero() {
			return "SetTimer off"
		}
		return fmt.Sprintf("SetTimer in %v", f.At.Sub(r.now))
	case StateChanged:
		return fmt.Sprintf("StateChanged %v -> %v", f.From, f.To)
	case RegionFailed:
		return fmt.Sprintf("RegionFailed %s restart in %v, given up %v", formatFailure(f.Failure), f.Delay, f.GivenUp)
	case WorkerKilled:
		return "WorkerKilled " + formatFailure(f.Failure)
	case JobTerminal:
		return fmt.Sprintf("JobTerminal %v %q", f.State, f.Failure.Cause)
	case RequestSlots:
		s := fmt.Sprintf("RequestSlots %d: %d, have %q", f.Number, f.N, f.Have)
		if len(f.Copies) > 0 {
			s += fmt.Sprintf(", copies %q", f.Copies)
		}
		if len(f.Avoid) > 0 {
			s += fmt.Sprintf(", avoid %q", f.Avoid)
		}
		if f.Wanted > f.N {
			s += fmt.Sprintf(", would use %d", f.Wanted)
		}
		return s
	}
	return strings.TrimPrefix(fmt.Sprintf("%T%+v", f, f), "execgraph.")
}

// formatFailure formats the cause and detail of f, and the subtask or TaskManager that failed.
func formatFailure(f Failure) string {
	line := fmt.Sprintf("%q", f.Cause)
	if f.Detail != "" {
		line += fmt.Sprintf(" (%q)", f.Detail)
	}
	switch {
	case f.Subtask != nil:
		line += " of " + f.Subtask.String()
	case f.TaskManager != "":
		line += " of all on " + f.TaskManager
	}
	for _, o := range f.Others {
		line += ", then " + formatFailure(o)
	}
	return line
}

func (r *transcript) show() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%v at %v, %d restarts\n", r.g.state, r.now.Sub(r.start), r.g.restarts)
	for _, reg := range r.g.regions {
		fmt.Fprintf(&b, "region %d %v:", reg.index, reg.phase)
		for _, x := range r.g.executionsOf(reg) {
			fmt.Fprintf(&b, " %v=%v", x.Subtask, x.State)
		}
		b.WriteByte('\n')
	}
	if at := r.g.FewerSlotsAt(); !at.IsZero() {
		fmt.Fprintf(&b, "starts with %d slots at %v\n", r.g.free, at.Sub(r.start))
	}
	return b.String()
}

// TestStep runs the transcripts of deployment, failover, cancellation and rescaling.
func TestStep(t *testing.T) {
	runTranscripts(t, "testdata/step")
}

// TestTakeover checks how a new leader decides from the reports of TaskManagers which executions to
// adopt.
func TestTakeover(t *testing.T) {
	runTranscripts(t, "testdata/takeover")
}

func runTranscripts(t *testing.T, folder string) {
	datadriven.Walk(t, folder, func(t *testing.T, path string) {
		r := &transcript{t: t}
		datadriven.RunTest(t, path, r.run)
	})
}

// TestTransitionTables compares the transition tables with a golden file, so that any change is
// deliberate.
func TestTransitionTables(t *testing.T) {
	datadriven.RunTest(t, "testdata/tables.txt", func(t *testing.T, d *datadriven.TestData) string {
		var b strings.Builder
		switch d.Cmd {
		case "job":
			for s := Created; s <= Canceled; s++ {
				fmt.Fprintf(&b, "%v: %v\n", s, jobTransitions[s])
			}
		case "region":
			for p := regionIdle; p <= regionStopped; p++ {
				fmt.Fprintf(&b, "%v: %v\n", p, regionTransitions[p])
			}
		}
		return b.String()
	})
}
