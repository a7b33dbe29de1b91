package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// store models both the HA store and the checkpoint store.
type store struct {
	w           *world
	epoch       uint64 // epoch of the current leader
	sequence    uint64 // counts transactions, to reject those that arrive out of order
	reserved    stream.CheckpointID
	record      *metapb.JobRecord
	deployment  *metapb.Incarnation
	incarnation job.Incarnation // the number of deployment
	exclusions  *metapb.Exclusions
	intent      *metapb.Intent
	result      *metapb.JobResult
	diagnosis   *metapb.Diagnosis
	skips       []*metapb.Skip
	integrity   *metapb.Integrity
	cleaned     bool // the clean-up is done
	pointers    map[stream.CheckpointID]*metapb.CheckpointPointer
	refs        map[stream.CheckpointID][]string // objects that the pointer's _metadata names
	ever        map[stream.CheckpointID]bool     // all checkpoints that have ever completed
	objects     map[string]any                   // run (map[int]int) or _metadata ([]byte)
	used        map[string]bool                  // all object names that were ever used
	uploaded    map[string]bool                  // all runs that were ever uploaded
	blobs       map[string]any                   // values embedded in a _metadata, by token
	operations  map[string]*metapb.Operation     // by trigger id

	listed                 map[stream.CheckpointID][]string // the files of keyed state of each checkpoint that has ever completed
	damages                map[string]*damage               // by file
	unmountedAt, mountedAt time.Duration                    // the last time without the checkpoint folder
}

func newStore(w *world) *store {
	return &store{
		w: w, record: &metapb.JobRecord{JobId: string(thisJob), Name: "sim"},
		listed: map[stream.CheckpointID][]string{}, damages: map[string]*damage{},
		pointers: map[stream.CheckpointID]*metapb.CheckpointPointer{},
		refs:     map[stream.CheckpointID][]string{},
		ever:     map[stream.CheckpointID]bool{}, objects: map[string]any{}, used: map[string]bool{},
		uploaded: map[string]bool{}, blobs: map[string]any{}, operations: map[string]*metapb.Operation{},
	}
}

// commit runs do as a transaction that is fenced by epoch. Under the fault Flake, the transaction
// may fail, or have an unknown result; it is then applied, lost or delayed.
func (s *store) commit(epoch uint64, do func()) coordinator.Outcome {
	if epoch != s.epoch && s.w.Mutant != Unfenced {
		s.w.Fenced++
		return coordinator.Fenced
	}
	apply := func() {
		if epoch != s.epoch {
			s.w.Zombies++
		}
		s.sequence++
		do()
	}
	if s.w.chance(s.w.flaky) {
		switch s.w.rng.IntN(4) {
		case 0:
			return coordinator.Failed
		case 1:
			apply()
		case 2:
			after := s.sequence
			s.w.after(s.w.between(1, 400), "late transaction", func() {
				if epoch == s.epoch && (s.sequence == after || s.w.Mutant == LateTransactions) {
					s.w.LateApplied++
					apply()
				}
			})
		}
		s.w.Unknown++
		return coordinator.Unknown
	}
	apply()
	return coordinator.OK
}

// put writes an object. Under the fault Flake, the write may fail or have an unknown result.
func (s *store) put(name string, content any) coordinator.Outcome {
	if s.used[name] {
		s.w.fail("I12", "the name %s is used twice", name)
	}
	if s.unmounted() {
		return coordinator.Failed
	}
	if s.w.chance(s.w.flaky) {
		switch s.w.rng.IntN(3) {
		case 0:
			return coordinator.Failed
		case 1:
			s.objects[name], s.used[name] = content, true
		}
		return coordinator.Unknown
	}
	s.objects[name], s.used[name] = content, true
	return coordinator.OK
}

// putPointer completes a checkpoint.
func (s *store) putPointer(p *metapb.CheckpointPointer, m *metapb.CheckpointMetadata) {
	id := stream.CheckpointID(p.CheckpointId)
	if _, there := s.pointers[id]; there {
		return // a retry of the same transaction
	}
	if s.ever[id] {
		s.w.fail("I7", "checkpoint %d completes a second time", id)
	}
	if job.Incarnation(p.Incarnation) != s.incarnation {
		s.w.fail("I5", "checkpoint %d of incarnation %d completes after incarnation %d was restored",
			id, p.Incarnation, s.incarnation)
	}
	s.w.Completed++
	s.pointers[id], s.ever[id] = proto.CloneOf(p), true
	if p.Terminal {
		s.w.ends = s.positions(m)
	}
	s.refs[id] = append(objectsOf(m), id.String()+"/_metadata")
	for _, name := range s.refs[id][len(m.StillReads):] {
		if _, run := s.objects[name].(map[int]int); run {
			s.listed[id] = append(s.listed[id], name)
		}
	}
	s.w.checkSnapshot(id, m)
	s.checkRefs()
}

// positions returns the read positions of the sources in m.
func (s *store) positions(m *metapb.CheckpointMetadata) []int {
	all := make([]int, s.w.regions*sources)
	for _, op := range m.Operators {
		for _, sub := range op.Subtasks {
			for _, state := range sub.OperatorStates {
				for _, e := range state.Entries {
					if at, ok := s.blobs[string(e)].(int); ok {
						all[sourceOf(s.witnessOf(sub).execution.Subtask)] = at
					}
				}
			}
		}
	}
	return all
}

// witnessOf returns the witness in a subtask's snapshot, or nil.
func (s *store) witnessOf(sub *metapb.SubtaskSnapshot) *witness {
	for _, state := range sub.OperatorStates {
		for _, e := range state.Entries {
			if who, ok := s.blobs[string(e)].(witness); ok {
				return &who
			}
		}
	}
	return nil
}

// current reports whether x belongs to the last persisted deployment of its region.
func (s *store) current(x job.Execution) bool {
	return uint64(x.Incarnation) == s.deployment.Regions[regionOf(x.Subtask)].Number
}

// deletePointers deletes checkpoint pointers, and checks that none of them is pinned.
func (s *store) deletePointers(ids []stream.CheckpointID) {
	for _, id := range ids {
		if p := s.pointers[id]; len(p.GetPins()) > 0 {
			s.w.fail("I12", "checkpoint %d is deleted while %v pins it", id, p.Pins)
		}
		delete(s.pointers, id)
		delete(s.refs, id)
	}
}

func (s *store) newest() stream.CheckpointID {
	newest := stream.CheckpointID(0)
	for id := range s.pointers {
		newest = max(newest, id)
	}
	return newest
}

// metadata returns the job's HA metadata, as a new leader reads it.
func (s *store) metadata() *ha.JobState {
	m := &ha.JobState{
		ID: thisJob, Record: s.record, Incarnation: s.deployment, CheckpointID: s.reserved, Diagnosis: s.diagnosis,
		Statistics: &metapb.CheckpointStatistics{Integrity: s.integrity}, Intent: s.intent, Result: s.result,
	}
	for _, id := range slices.Sorted(maps.Keys(s.pointers)) {
		m.Pointers = append(m.Pointers, proto.CloneOf(s.pointers[id]))
	}
	for _, trigger := range slices.Sorted(maps.Keys(s.operations)) {
		m.Operations = append(m.Operations, proto.CloneOf(s.operations[trigger]))
	}
	return m
}

// read reads the _metadata of checkpoints.
func (s *store) read(pointers []*metapb.CheckpointPointer) (all []coordinator.Completed) {
	for _, p := range pointers {
		c, id := coordinator.Completed{Pointer: p}, stream.CheckpointID(p.CheckpointId)
		var err error
		if c.Metadata, err = metapb.DecodeMetadata(s.w.metadataOf(id)); err != nil {
			if c.Problem = err.Error(); s.pointers[id] != nil { // otherwise a later leader has deleted it
				s.w.fail("I3", "pointer %d: %v", id, err)
			}
		}
		all = append(all, c)
	}
	return all
}

// over reports whether a new leader considers the job ended.
func (s *store) over() bool { return s.result != nil && s.w.Mutant != RunAgain }

func (s *store) delete(names []string) {
	for _, name := range names {
		if _, there := s.objects[name]; there {
			s.w.Deleted++
		}
		delete(s.objects, name)
	}
	s.checkRefs()
}

// checkRefs checks that every object of every completed checkpoint exists (I12, I3, I4).
func (s *store) checkRefs() {
	for _, id := range slices.Sorted(maps.Keys(s.pointers)) {
		for _, name := range s.refs[id] {
			if _, there := s.objects[name]; !there {
				s.w.fail("I12", "checkpoint %d names %s, which is gone", id, name)
			}
		}
	}
}

// leftOver returns the sorted names of the objects that no completed checkpoint lists.
func (s *store) leftOver() []string {
	named := map[string]bool{}
	for _, refs := range s.refs {
		for _, name := range refs {
			named[name] = true
		}
	}
	var left []string
	for _, name := range slices.Sorted(maps.Keys(s.objects)) {
		if !named[name] {
			left = append(left, name)
		}
	}
	return left
}

// objectsOf returns the names of the files that m lists, beginning with its StillReads.
func objectsOf(m *metapb.CheckpointMetadata) []string {
	names := slices.Clone(m.StillReads)
	for _, op := range m.Operators {
		for _, sub := range op.Subtasks {
			for _, run := range sub.Runs {
				for _, f := range run.Files {
					names = append(names, f.Name)
				}
			}
			for _, c := range sub.ChannelStates {
				if c.File != "" {
					names = append(names, c.File)
				}
			}
		}
	}
	return names
}

// blob stores v and returns a token that stands for it in a _metadata.
func (s *store) blob(v any) []byte {
	token := fmt.Sprintf("blob-%d", len(s.blobs))
	s.blobs[token] = v
	return []byte(token)
}

func isMetadata(name string) bool { return strings.HasSuffix(name, "/_metadata") }
