package restore

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// This file decides how the inline state of a _metadata reaches a worker. Inline state is operator
// state, small sorted runs of keyed state, and small amounts of in-flight records. The Deploy
// message, which starts subtasks on a worker, has one of three forms:
//
//	copied    each subtask has a copy of its state; for small state
//	stored    subtasks have references into the _metadata, which the worker reads from the store
//	embedded  the same references, and the _metadata once; if workers have no store
//
// The JobManager divides the state in all three forms. A worker only follows references
// (reference.go), so workers of different versions can't disagree about which subtask restores
// which state.

const (
	// maxCopied is the size in bytes up to which a Deploy carries copies of the state. For state
	// this small, copies are cheaper than references: to follow a reference, a worker must read the
	// whole _metadata file, which is usually much larger than that worker's share of the state.
	maxCopied = 16 << 20
	// maxState is the maximum size in bytes of the state in a Deploy. The rest of the message is
	// for settings and for the locations of subtasks, which take about 200 bytes for each worker.
	maxState = weirpb.MaxMessage - 4<<20
)

// ErrTooLarge means that a snapshot's state does not fit into the Deploy messages of a job.
var ErrTooLarge = errors.New("state is too large to be restored")

// Delivery holds the properties of a job's workers that decide how restored state is sent to them.
type Delivery struct {
	NoStore bool // workers can't read checkpoints: the checkpoint storage is "jobmanager"
	Slots   int  // the largest number of slots that one worker can have
}

// Attach adds the state of the subtasks to their Deploy. parts is the result of Plan for m, indexed
// by subtask, and the function stored returns the location of m. The method Check must already have
// accepted m.
func (d Delivery) Attach(
	to *weirpb.Deploy, m *metapb.CheckpointMetadata, parts map[job.SubtaskID]Subtask, stored func() *weirpb.SnapshotRef,
) {
	part := func(s *weirpb.SubtaskDeployment) Subtask {
		return parts[job.SubtaskID{Vertex: job.VertexID(s.Subtask.Vertex), Index: int(s.Subtask.Subtask)}]
	}
	copied := 0
	for _, s := range to.Subtasks {
		s.Operators = part(s).Copies()
		// Stop measuring above the limit, because measuring each copy of a union list is slow.
		if copied <= maxState {
			copied += sizeOf(s.Operators)
		}
	}
	switch {
	case copied <= maxCopied:
		return
	case !d.NoStore:
		to.Snapshot = stored()
	default:
		embedded := proto.Size(m)
		for _, s := range to.Subtasks {
			embedded += sizeOf(part(s).references())
		}
		if embedded >= min(copied, maxState+1) {
			return
		}
		to.Snapshot = &weirpb.SnapshotRef{Metadata: m}
	}
	for _, s := range to.Subtasks {
		s.Operators = part(s).references()
	}
}

// Check returns ErrTooLarge if a Deploy that restores m in g could exceed the message size limit,
// under any assignment of slots to workers. It also returns the errors of Plan.
func (d Delivery) Check(m *metapb.CheckpointMetadata, g *job.Graph, o Options) error {
	slots, size := max(1, min(d.Slots, g.Slots())), proto.Size(m)
	// Skip the exact calculation for small state: each slot gets at most all of m, plus some paths.
	if slots*size <= maxCopied {
		return nil
	}
	parts, err := Plan(m, g, o)
	if err != nil {
		return err
	}
	need := largestDeploy(g, parts, slots, Subtask.references)
	if d.NoStore {
		need += size
	}
	if need <= maxState {
		return nil
	}
	if copied := largestDeploy(g, parts, slots, Subtask.Copies); copied < need {
		need = copied
	}
	if need <= maxState {
		return nil
	}
	var cause string
	switch {
	case d.NoStore:
		cause = "with execution.checkpointing.storage=jobmanager workers can't read it from the store; " +
			"set that to filesystem"
	default:
		cause = "the lists of its files alone are that large; use TaskManagers with fewer slots"
	}
	return fmt.Errorf("%w: a worker with %d slots needs %d MiB of checkpoint %d in one message, "+
		"and at most %d MiB fit%s: %s",
		ErrTooLarge, slots, (need+1<<20-1)>>20, m.CheckpointId, maxState>>20, largestState(m), cause)
}

// largestDeploy returns the largest number of state bytes that a worker with that many slots can
// get in a Deploy of the given form. A Deploy covers one region, and slot i runs subtask i of each
// vertex.
func largestDeploy(
	g *job.Graph, parts []Subtask, slots int, form func(Subtask) []*weirpb.RestoredOperator,
) (largest int) {
	for _, region := range g.Regions() {
		bySlot := make([]int, g.Slots())
		for _, s := range parts {
			if slices.Contains(region, s.ID.Vertex) {
				bySlot[s.ID.Index] += sizeOf(form(s))
			}
		}
		slices.Sort(bySlot)
		sum := 0
		for _, n := range bySlot[len(bySlot)-slots:] {
			sum += n
		}
		largest = max(largest, sum)
	}
	return largest
}

func sizeOf(operators []*weirpb.RestoredOperator) int {
	return proto.Size(&weirpb.SubtaskDeployment{Operators: operators})
}

// largestState names the operator of m with the most operator state, for an error message.
func largestState(m *metapb.CheckpointMetadata) (text string) {
	var largest uint64
	for _, op := range m.Operators {
		if n := metapb.OperatorStateBytes(op); n > largest {
			largest, text = n, fmt.Sprintf(" (operator %q has %d bytes of operator state)", op.Uid, n)
		}
	}
	return text
}

// Copies returns the subtask's part of a Deploy, with all of its inline state.
func (s Subtask) Copies() []*weirpb.RestoredOperator {
	var all []*weirpb.RestoredOperator
	for _, o := range s.Operators {
		r := &weirpb.RestoredOperator{
			Uid: o.UID, OperatorStates: o.States, Ended: o.Ended == EndedAll, Watermark: o.Watermark,
			Results: o.Results, Owned: o.Owned, ReleasedBy: o.ReleasedBy, Reloads: o.Reloads,
			AddedTables: o.AddedTables, ReloadedTables: o.ReloadedTables,
			Progress: o.Progress, SplitTimes: o.SplitTimes, LatestWatermark: o.LatestWatermark,
		}
		for _, k := range o.Keyed {
			r.Keyed = append(r.Keyed, &weirpb.RestoredKeyed{
				FirstGroup: uint32(k.Range.First), LastGroup: uint32(k.Range.Last), Runs: k.Runs, Schemas: k.Schemas,
				BasePath: k.Folder,
			})
		}
		for _, c := range o.Channels {
			r.Channels = append(r.Channels, &weirpb.RestoredChannel{
				Input: uint32(c.Input), State: c.State, BasePath: c.Folder, FirstGroup: uint32(c.Groups.First),
				LastGroup: uint32(c.Groups.Last), Name: c.Name,
			})
		}
		all = append(all, r)
	}
	return all
}
