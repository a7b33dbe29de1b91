package coordinator

import (
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// registry counts the references from checkpoints to the objects in the checkpoint storage, and
// decides when an object is deleted (I12, I13).
//
// A checkpoint lists an object as a file of a sorted run, as a file of in-flight records, or as a
// file that a subtask still reads (Acked.StillReads). An object is deleted when no retained,
// pending or pinned checkpoint lists it, and one of the following holds:
//   - The attempt that wrote the object has left the object out of a later ack, and the checkpoint
//     of that ack has completed. The attempt may still be running. The deletion is safe because a
//     subtask never lists a sorted run again after dropping it.
//   - The attempt that wrote the object is dead: a fenced transaction in the HA store has replaced
//     it with another attempt, so its acks no longer count.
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
	listed objectState = iota // the attempt that wrote the object may list it in a later ack
	// released means that the attempt that wrote the object will never list it again, because the
	// attempt has left it out of a later checkpoint that has completed. The object is deleted as soon
	// as no checkpoint lists it.
	released
	deleting // DeleteObjects is in progress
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

// addReferences adds a reference from checkpoint id to each object that an ack or a _metadata
// lists. The caller must have called r.open(id) first. The result is normally "". If a listed
// object is already being deleted, the result is that object's name, and the ack is invalid.
func (r *registry) addReferences(
	id stream.CheckpointID, operators []*metapb.OperatorSnapshot, stillReads []string, attempt string,
) (gone string) {
	return r.register(r.snapshots[id], id, operators, stillReads, attempt)
}

// addUnreferenced registers the objects of an ack without adding references to them, so that the
// objects are eventually deleted. It is used for an ack that becomes part of no checkpoint, for
// example because its checkpoint was aborted.
func (r *registry) addUnreferenced(
	id stream.CheckpointID, operators []*metapb.OperatorSnapshot, stillReads []string, attempt string,
) {
	r.register(nil, id, operators, stillReads, attempt)
}

// register adds objects to the registry: the files of the given operator snapshots, and the files
// in stillReads. It skips files outside of the job's checkpoint folder. If one of the objects is
// already being deleted, register returns the name of that object. Otherwise it returns "".
//
// The parameter snapshot collects the objects that the checkpoint with the given id lists. register
// adds each object to that set, and counts one reference if the set did not have the object yet. If
// snapshot is nil, no references are counted.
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

// complete releases the objects that their writers no longer use. It is called when the checkpoint
// with the given id has completed. A released object is deleted as soon as no checkpoint refers to
// it.
//
// An object is released if three conditions hold. First, the object was first listed for an earlier
// checkpoint. Second, the attempt that wrote the object took part in the completed checkpoint.
// Third, the completed checkpoint does not list the object.
//
// The first condition matters for concurrent checkpoints. Suppose that an object is first acked for
// checkpoint 8, and that checkpoint 7 then completes. Checkpoint 7 lacks the object because the
// object is newer, and not because its writer has stopped using it.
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
