package restore

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// ErrIncompatible means that the new program can't be started from a snapshot. The wrapping error
// names the operator and the state.
var ErrIncompatible = errors.New("snapshot does not fit the program")

// Options configure a restore.
type Options struct {
	// AllowNonRestored drops the operators and states that the new program does not have. Without
	// it they are an error.
	AllowNonRestored bool
	// Folder is the absolute path that the names of state files are relative to: the checkpoint
	// folder of the job that took the snapshot.
	Folder string
	// Foreign is set if Folder belongs to another job. The restored sorted runs then get Folder as
	// their base path, and this job never deletes their files.
	Foreign bool
	// Reload has the uids of the sources whose tables are loaded again, separated by commas.
	Reload string
	// TypeOrder has the orders of types that the snapshot does not record; see advice.JoinTypeOrders.
	TypeOrder string
}

// Subtask is the state that one subtask of the new graph starts from.
type Subtask struct {
	ID        job.SubtaskID
	Operators []Operator // in the order of the chain; only those with something to restore
}

// Operator is the state that one operator of one subtask starts from.
type Operator struct {
	UID    string
	Keyed  []Keyed
	States []*metapb.OperatorState // redistributed, sorted by name
	Ended  Ended
	// Results are the initial values of the subtask's named results, which are like Flink's
	// accumulators. After a rescale, subtask 0 gets the merged results of all old subtasks.
	Results []*metapb.Result
	// Owned lists the task-owned files, such as a sink's uncommitted output, of all old subtasks.
	// Every new subtask gets the whole list, because only the operator knows which subtask needs
	// which file.
	Owned []*metapb.OwnedFile
	// Channels are the in-flight records, in the order in which they must be processed.
	Channels []Channel
	// Watermark is the minimum watermark, in ms, of the old subtasks whose records this subtask may
	// get. It is NoWatermark if one of them had none.
	Watermark int64
	// Progress has the key groups that are ahead of Watermark, or have ended before the subtask.
	Progress []*metapb.GroupProgress
	// SplitTimes is set for an operator that assigns event time; see takeSplitTimes.
	SplitTimes *metapb.SplitTimes
	// LatestWatermark is nil if the operator has had no event time; see latestWatermarks.
	LatestWatermark *int64
	// ReleasedBy has the uids of the operators that hold the source no longer; see job.SourceDependency. One old
	// subtask that knew it is enough, because a completed checkpoint has told it.
	ReleasedBy []string
	// Reloads is set if the operator's table is loaded again; see job.Reload.
	Reloads bool
	// AddedTables and ReloadedTables are the results of TablesToLoad, for a source and its enumerator.
	AddedTables, ReloadedTables []string

	spans []span // for each of States, where its entries are in the snapshot
}

// NoWatermark is the watermark of a subtask that has none.
const NoWatermark int64 = -1 << 63

// Keyed is the keyed state that a new subtask takes from one old subtask.
type Keyed struct {
	Range   stream.KeyGroupRange // the key groups to read from Runs
	Runs    []*metapb.Run        // the sorted runs that hold the state, oldest first
	Schemas []*metapb.Schema
	Folder  string // base path for those runs whose BasePath is empty
}

// Ended tells whether none, all or some of an operator's old subtasks had run their end-of-input
// hook.
type Ended uint8

// The values of Ended. EndedMixed occurs only in a checkpoint that was taken while the end of input
// was propagating. A new subtask that continues the input of one old subtask gets EndedNone or
// EndedAll from that one. The others get EndedMixed, and run their hook when their inputs end.
const (
	EndedNone Ended = iota
	EndedAll
	EndedMixed
)

// Plan divides the snapshot m over the subtasks of g, in the order of g.Subtasks. If m is nil, all
// subtasks start without state.
func Plan(m *metapb.CheckpointMetadata, g *job.Graph, o Options) ([]Subtask, error) {
	all := make([]Subtask, 0, len(g.Vertices))
	for _, s := range g.Subtasks() {
		all = append(all, Subtask{ID: s})
	}
	if m == nil {
		return all, nil
	}
	whole, err := Migrated(m, g.Plan, o.TypeOrder)
	if err != nil {
		return nil, err
	}
	m, tables, err := Reloaded(whole, g.Plan, o.Reload)
	if err != nil {
		return nil, err
	}
	old := map[string]*metapb.OperatorSnapshot{}
	for _, op := range m.Operators {
		old[op.Uid] = op
	}
	if err := checkLeftOver(m, g.Plan, o); err != nil {
		return nil, err
	}
	var reopened map[string]string
	// Only another job's snapshot can reopen an input. Within one job the program does not change,
	// and drained sources never resume.
	if o.Foreign {
		reopened = Reopened(m, g.Plan)
	}
	moved, latest := redistributed(m, g), latestWatermarks(m, g)
	at := 0
	for v := range g.Vertices {
		vertex := &g.Vertices[v]
		mine := all[at : at+vertex.Parallelism]
		at += vertex.Parallelism
		for _, i := range vertex.Operators {
			op := g.Plan.Operators[i]
			if old[op.Uid] != nil {
				in := restoredInput{redistributed: moved[i], reopened: reopened[op.Uid] != "", latest: latest[i]}
				if err := divide(g, i, g.Head(vertex.ID), old, mine, in, o); err != nil {
					return nil, err
				}
			}
		}
	}
	markLoads(all, whole, g.Plan, o.Reload, tables)
	nameChannels(m, all)
	return all, nil
}

// Undivided returns a subtask that has the operator state and the task-owned files of all subtasks
// of op in m, and nothing else. It has no operators if m has no such state of op.
func Undivided(m *metapb.CheckpointMetadata, op *metapb.Operator, o Options) (Subtask, error) {
	snapshot := snapshotOf(m, op.Uid)
	if snapshot == nil {
		return Subtask{}, nil
	}
	one, err := redistribute(op, snapshot, 1, o)
	if err != nil || len(one[0].States) == 0 {
		return Subtask{}, err
	}
	one[0].UID = op.Uid
	one[0].Owned = ownedFiles(snapshot, o)
	return Subtask{Operators: one}, nil
}

// checkLeftOver returns an error if m has state that no operator of the new program restores.
func checkLeftOver(m *metapb.CheckpointMetadata, plan *metapb.Plan, o Options) error {
	known := map[string]*metapb.Operator{}
	for _, op := range plan.Operators {
		known[op.Uid] = op
	}
	for _, op := range m.Operators {
		if known[op.Uid] == nil && hasState(op) && !o.AllowNonRestored {
			return fmt.Errorf("%w: checkpoint %d has state of operator %q, which the program does not have; "+
				"give it that uid again, or allow non-restored state",
				ErrIncompatible, m.CheckpointId, op.Uid)
		}
	}
	for _, s := range m.StateIds {
		op := known[s.Uid]
		if op == nil || o.AllowNonRestored || stateOf(op, s.Name) != nil || !keyedStateIn(m, s) {
			continue
		}
		return fmt.Errorf("%w: checkpoint %d has state %q of operator %q, which the program no longer declares; "+
			"declare it, or allow non-restored state",
			ErrIncompatible, m.CheckpointId, s.Name, s.Uid)
	}
	return nil
}

// keyedStateIn reports whether the state files of m may contain entries of state s.
func keyedStateIn(m *metapb.CheckpointMetadata, s *metapb.StateID) bool {
	for _, op := range m.Operators {
		if op.Uid != s.Uid {
			continue
		}
		for _, sub := range op.Subtasks {
			if len(sub.Runs) > 0 && slices.ContainsFunc(sub.Schemas,
				func(c *metapb.Schema) bool { return c.StateId == s.Id && c.Ordinal == 0 }) {
				return true
			}
		}
	}
	return false
}

func hasState(op *metapb.OperatorSnapshot) bool {
	for _, s := range op.Subtasks {
		if len(s.Runs) > 0 || len(s.ChannelStates) > 0 || len(s.Results) > 0 {
			return true
		}
		if slices.ContainsFunc(s.OperatorStates, NeedsRestore) {
			return true
		}
	}
	return false
}

func stateOf(op *metapb.Operator, name string) *metapb.State {
	for _, s := range op.States {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// divide gives the snapshot of one operator to its new subtasks. head is the first operator of its
// chain, and old has the snapshots by uid.
func divide(
	g *job.Graph, index int, head *metapb.Operator, old map[string]*metapb.OperatorSnapshot,
	subtasks []Subtask, in restoredInput, o Options,
) error {
	op := g.Plan.Operators[index]
	snapshot := old[op.Uid]
	states, err := redistribute(op, snapshot, len(subtasks), o)
	if err != nil {
		return err
	}
	followAffinities(states, snapshot, head, old[head.Uid])
	showAssigned(states, g.Plan, op, old)
	var releasedBy []string
	for _, s := range snapshot.Subtasks {
		if len(s.ReleasedBy) > len(releasedBy) { // all learn of the releases in the same order
			releasedBy = s.ReleasedBy
		}
	}
	all := make([]*Operator, len(subtasks))
	for i := range subtasks {
		r := Operator{UID: op.Uid, States: states[i].States, spans: states[i].spans, ReleasedBy: releasedBy}
		switch {
		case len(subtasks) == len(snapshot.Subtasks):
			// Don't merge the named results, because each subtask will set its text results again.
			r.Results = snapshot.Subtasks[i].Results
		case i == 0:
			if r.Results, err = mergedResults(op.Uid, snapshot); err != nil {
				return err
			}
		}
		takeKeyed(&r, snapshot, stream.RangeOf(i, len(subtasks)), o)
		r.Owned = ownedFiles(snapshot, o)
		all[i] = &r
	}
	if err := divideChannels(g, index, snapshot, all, o); err != nil {
		return err
	}
	takeProgress(all, op, snapshot, in)
	takeSplitTimes(all, snapshot, old[head.Uid], subtasks, in)
	for i, r := range all {
		subtasks[i].Operators = append(subtasks[i].Operators, *r)
	}
	return nil
}

// isKeyed reports whether op gets records by key.
func isKeyed(op *metapb.Operator) bool {
	return slices.ContainsFunc(op.Inputs, func(in *metapb.Input) bool {
		return in.Distribution == metapb.Distribution_DISTRIBUTION_HASH
	})
}

// ownedFiles returns the task-owned files of all subtasks. Files of another job get that job's base
// path.
func ownedFiles(snapshot *metapb.OperatorSnapshot, o Options) (all []*metapb.OwnedFile) {
	for _, s := range snapshot.Subtasks {
		for _, f := range s.Owned {
			if o.Foreign && f.BasePath == "" {
				f = &metapb.OwnedFile{
					Name: f.Name, Size: f.Size, Digest: f.Digest, File: f.File,
					BasePath: strings.TrimSuffix(o.Folder, "/"),
				}
			}
			all = append(all, f)
		}
	}
	return all
}

// takeKeyed finds the old subtasks whose key groups overlap the given range, and adds their sorted
// runs to r.
func takeKeyed(r *Operator, snapshot *metapb.OperatorSnapshot, groups stream.KeyGroupRange, o Options) {
	for _, s := range snapshot.Subtasks {
		shared, ok := groups.Intersect(stream.KeyGroupRange{
			First: stream.KeyGroup(s.FirstGroup), Last: stream.KeyGroup(s.LastGroup),
		})
		if !ok {
			continue
		}
		k := Keyed{Range: shared, Schemas: s.Schemas, Folder: o.Folder}
		for _, run := range s.Runs {
			if run.FirstGroup > uint32(shared.Last) || run.LastGroup < uint32(shared.First) {
				continue
			}
			k.Runs = append(k.Runs, withBasePath(run, o))
		}
		// Pass the schemas on even if there are no runs, so that all subtasks number them alike.
		if len(k.Runs) > 0 || len(k.Schemas) > 0 {
			r.Keyed = append(r.Keyed, k)
		}
	}
}

// withBasePath returns the sorted run unchanged, unless its files belong to another job and it has
// no BasePath yet. In that case it returns a copy whose BasePath is o.Folder.
func withBasePath(run *metapb.Run, o Options) *metapb.Run {
	if !o.Foreign || run.BasePath != "" || len(run.Files) == 0 {
		return run
	}
	return &metapb.Run{
		Id: run.Id, Files: run.Files, FirstGroup: run.FirstGroup, LastGroup: run.LastGroup, Entries: run.Entries,
		Bytes: run.Bytes, FirstAck: run.FirstAck, Attempt: run.Attempt, BasePath: strings.TrimSuffix(o.Folder, "/"),
		Plain: run.Plain,
	}
}
