package backend

import (
	"time"

	"github.com/weirstream/weir/stream"
)

const (
	// packedSize is the size up to which a file is put into a pack. Storing an object has a fixed cost
	// of 1 to 30 ms, for the fsync of a folder or for a request to an object store. A pack saves that
	// cost, which is large compared with the 2.5 ms that writing 256 KiB takes at 100 MB/s. For a
	// larger file the saving matters less. Also, a packed file must be copied, while a store on the
	// same file system can hard-link a file that becomes an object of its own.
	packedSize = 256 << 10
	// packSize is the size at which a pack accepts no more files and is written. It limits the memory
	// for a pack. It also limits the obsolete bytes in the store, because a whole pack stays there for
	// as long as one of its files is listed.
	packSize = 8 << 20
	// handoverSize limits the bytes that one subtask puts into the pack of one checkpoint. Each of the
	// subtask's remaining files is stored as an object of its own.
	handoverSize = packSize / 2
	// packLinger is how long a pack waits for subtasks that are still writing their runs. A file in a
	// pack saves the fsync that an object of its own would need. That fsync takes about as long as the
	// wait, so on balance the wait delays no ack.
	packLinger = 5 * time.Millisecond
)

// packing decides which files are stored together in a pack. It is a pure state machine, whose
// methods return the packs to be written. Packer adds the lock, the timers and the I/O.
//
// A subtask joins a checkpoint when it freezes its state. Later it hands over its small files,
// which become one part of a pack, or it leaves without files. A pack is open while it accepts
// parts. It is then closed and written. That happens when the pack is full, when its first part has
// waited long enough, or when all subtasks that joined have handed over their files or have left.
//
// A pack has only files of one checkpoint. Each subtask with a file in the pack lists the pack in
// every ack from that checkpoint on, until the subtask drops the file permanently. So once a
// completed checkpoint lacks the pack, no subtask lists the pack again, and the coordinator may
// delete it like any other object.
type packing struct {
	open map[stream.CheckpointID]*openPack // by checkpoint
}

type openPack struct {
	// absent is the number of subtasks that the pack still waits for. They have frozen their state for
	// this checkpoint, but have not yet handed over files or reported that they have none.
	absent int
	parts  []*handover // in the order of their arrival
	size   int64
	due    time.Time // when the pack is closed at the latest; valid only if it has parts
}

// lostAfter is the number of checkpoints after which an open pack without files is forgotten. A
// subtask may join a checkpoint and then fail without calling leave. Without this limit, the pack
// of that checkpoint could wait for the subtask for ever.
const lostAfter = 64

func (p *packing) of(id stream.CheckpointID) *openPack {
	if p.open == nil {
		p.open = map[stream.CheckpointID]*openPack{}
	}
	o := p.open[id]
	if o == nil {
		o = &openPack{}
		p.open[id] = o
	}
	return o
}

// join records that the pack of checkpoint id must wait for one more subtask. It also forgets old
// packs that have no files. A pack is old if its checkpoint precedes id by more than lostAfter
// checkpoints.
func (p *packing) join(id stream.CheckpointID) {
	for old, o := range p.open { // the order does not matter
		if old+lostAfter < id && len(o.parts) == 0 {
			delete(p.open, old)
		}
	}
	p.of(id).absent++
}

// leave records that the pack of checkpoint id need not wait for one subtask, which has joined but
// has no files. If the pack waits for no other subtask, leave closes it and returns its parts,
// which the caller must write.
func (p *packing) leave(id stream.CheckpointID) (closed []*handover) {
	o := p.of(id)
	o.absent = max(0, o.absent-1)
	return p.closeIf(id, o.absent == 0)
}

// hand adds the part h to the open pack of checkpoint id. The part has the files of one subtask,
// which must have joined that checkpoint. If h is the pack's first part, the time in the parameter
// due becomes the pack's deadline for further parts. The method returns the packs that are now
// closed, which the caller must write.
func (p *packing) hand(id stream.CheckpointID, h *handover, due time.Time) (closed [][]*handover) {
	o := p.of(id)
	o.absent = max(0, o.absent-1)
	if len(o.parts) > 0 && o.size+h.size > packSize {
		closed = append(closed, o.parts)
		o.parts, o.size = nil, 0
	}
	if len(o.parts) == 0 {
		o.due = due
	}
	o.parts = append(o.parts, h)
	o.size += h.size
	if done := p.closeIf(id, o.absent == 0); done != nil {
		closed = append(closed, done)
	}
	return closed
}

// expire closes the open packs whose wait for further parts has timed out. It returns the parts of
// each closed pack, which the caller must write.
func (p *packing) expire(now time.Time) (closed [][]*handover) {
	for id, o := range p.open { // the order does not matter
		if len(o.parts) > 0 && !now.Before(o.due) {
			closed = append(closed, p.closeIf(id, true))
		}
	}
	return closed
}

// closeIf closes the open pack of checkpoint id and returns its parts, which the caller must write.
// It does nothing if the condition is false.
func (p *packing) closeIf(id stream.CheckpointID, condition bool) (closed []*handover) {
	o := p.open[id]
	if !condition {
		return nil
	}
	closed = o.parts
	o.parts, o.size = nil, 0
	if o.absent == 0 {
		delete(p.open, id)
	}
	return closed
}
