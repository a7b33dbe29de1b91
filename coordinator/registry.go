package coordinator

import (
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// registry counts the references from checkpoints to the objects in the checkpoint store, and
// decides when an object is deleted (I12, I13).
//
// A checkpoint lists an object either as a file of a sorted run or in StillReads. An object is
// deleted when no retained, pending or pinned checkpoint lists it, and one of the following holds:
//   - The attempt that wrote the object has acked a later checkpoint without listing the object,
//     and that checkpoint has completed. A subtask never lists a sorted run again after dropping
//     it, so the deletion is safe without fencing the attempt.
//   - That attempt is dead, because a fenced transaction has replaced it.
//
// The objects of the snapshot that the job was started from are not in the registry and are never
// deleted here. Package jobmanager/retention decides when they are deleted. That package also pins
// the checkpoints of this job that other jobs need, so that the objects of those checkpoints are
// kept.
//
// A reference count of zero is not enough to delete an object, because checkpoints are incremental.
// Suppose that a subtask uploads a run for checkpoint 7, and that checkpoint 7 is aborted. No
// checkpoint lists the run now, but the subtask lists it again in its ack of checkpoint 8. If the
// run had been deleted in between, checkpoint 8 could not be restored.
type registry struct {
	objects   map[string]*object
	snapshots map[stream.CheckpointID]map[string]bool // the object names that each checkpoint lists
}

type objectState uint8

const (
	listed   objectState = iota // the attempt that wrote the object may list it in a later ack
	released                    // the attempt that wrote it has completed a checkpoint without it
	deleting                    // DeleteObjects is in progress
)

type object struct {
	attempt string // the attempt that wrote the object
	// firstAck is the id of the checkpoint in whose ack or _metadata this leader first saw the object.
	firstAck stream.CheckpointID
	refs     int // number of checkpoints that list it
	state    objectState
}

func newRegistry() *registry {
	return &registry{objects: map[string]*object{}, snapshots: map[stream.CheckpointID]map[string]bool{}}
}

// open starts tracking the references of checkpoint id.
func (r *registry) open(id stream.CheckpointID) { r.snapshots[id] = map[string]bool{} }

// foreign reports whether name is outside of the job's checkpoint folder.
func foreign(name string) bool {
	return strings.HasPrefix(name, "/") || strings.Contains(name, "://")
}

// addReferences adds references from the open checkpoint id to the objects that an ack or a
// _metadata lists. If one of them is already being deleted, the ack is invalid, and addReferences
// returns that object's name.
func (r *registry) addReferences(
	id stream.CheckpointID, operators []*metapb.OperatorSnapshot, stillReads []string, attempt string,
) (gone string) {
	return r.register(r.snapshots[id], id, operators, stillReads, attempt)
}

// addUnreferenced registers the objects of a late ack without adding references, so that they can
// be deleted eventually.
func (r *registry) addUnreferenced(
	id stream.CheckpointID, operators []*metapb.OperatorSnapshot, stillReads []string, attempt string,
) {
	r.register(nil, id, operators, stillReads, attempt)
}

// register adds to the registry the objects that the parameters operators and stillReads name. The
// parameter snapshot is the set of objects that checkpoint id lists. Unless that set is nil,
// register also adds the objects to it and counts the references.
func (r *registry) register(
	snapshot map[string]bool, id stream.CheckpointID, operators []*metapb.OperatorSnapshot, stillReads []string,
	attempt string,
) (gone string) {
	add := func(name, writer string) {
		if foreign(name) {
			return
		}
		o := r.objects[name]
		if o == nil {
			o = &object{attempt: writer, firstAck: id}
			r.objects[name] = o
		}
		if o.state == deleting {
			gone = name
			return
		}
		if snapshot != nil && !snapshot[name] {
			snapshot[name] = true
			o.refs++
		}
	}
	for _, op := range operators {
		for _, s := range op.Subtasks {
			for _, run := range s.Runs {
				if run.BasePath != "" {
					continue
				}
				writer := run.Attempt
				if writer == "" {
					writer = attempt
				}
				for _, f := range run.Files {
					add(f.Name, writer)
				}
			}
			for _, c := range s.ChannelStates {
				if c.File != "" {
					add(c.File, c.Attempt)
				}
			}
		}
	}
	for _, name := range stillReads {
		add(name, attempt)
	}
	return gone
}

// complete is called when checkpoint id has completed. It moves objects to the state released, in
// which they are deleted as soon as no checkpoint refers to them. An object is released if an ack
// for an earlier checkpoint has listed it, checkpoint id does not list it, and the attempt that
// wrote it took part in checkpoint id. The first condition matters for concurrent checkpoints: an
// object that was first acked for checkpoint 8 is missing from checkpoint 7 only because it is
// newer.
func (r *registry) complete(id stream.CheckpointID, attempts map[string]bool) {
	snapshot := r.snapshots[id]
	for name, o := range r.objects { // the order does not matter
		if o.state == listed && o.firstAck < id && attempts[o.attempt] && !snapshot[name] {
			o.state = released
		}
	}
}

// drop removes checkpoint id and its references.
func (r *registry) drop(id stream.CheckpointID) {
	for name := range r.snapshots[id] { // the order does not matter
		r.objects[name].refs--
	}
	delete(r.snapshots, id)
}

// collect finds the objects that may be deleted now, sets their state to deleting, and returns
// their sorted names.
func (r *registry) collect(dead func(attempt string) bool) []string {
	var names []string
	for name, o := range r.objects { // sorted below
		if o.refs == 0 && (o.state == released || o.state == listed && dead(o.attempt)) {
			o.state = deleting
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// deleted removes objects from the registry once their deletion has succeeded.
func (r *registry) deleted(names []string) {
	for _, name := range names {
		if o := r.objects[name]; o != nil && o.state == deleting {
			delete(r.objects, name)
		}
	}
}

// markDeleting registers the deletion of an object that no checkpoint refers to, so that the
// deletion is retried if it fails.
func (r *registry) markDeleting(name string) {
	r.objects[name] = &object{state: deleting}
}

// outstanding returns the sorted names of the objects that are being deleted.
func (r *registry) outstanding() []string {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(r.objects)) {
		if r.objects[name].state == deleting {
			names = append(names, name)
		}
	}
	return names
}
