package backend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// Packer combines small files into one object, called a pack, in which the files follow one
// another. All lists of a worker share a Packer. The files in a pack come from the subtasks of one
// worker, and all belong to the same attempt and the same checkpoint. For each packed file, the ack
// records the file's position in the pack and its digests.
//
// If a pack cannot be stored, the snapshots of all subtasks with files in it fail. Those subtasks
// pass the files to the Packer again with the next checkpoint. Such a failure may leave an object
// in the store that no ack lists. After the attempt has ended, the coordinator deletes that object
// together with the attempt's other unlisted objects.
type Packer struct {
	// Linger is how long a pack waits for the files of further subtasks. The default is 5 ms. It may
	// be changed only before the first use.
	Linger time.Duration

	store objstore.Store
	name  string // the common prefix of the names of packs

	mu      sync.Mutex
	packing packing // guarded by mu
	counter int     // number of pack names assigned so far; guarded by mu
}

// NewPacker returns a Packer for one worker to use during one attempt. The parameter worker is the
// worker's number, which becomes a part of each pack's name. No two workers of an attempt may
// therefore have the same number.
func NewPacker(store objstore.Store, attempt string, worker uint64) *Packer {
	return &Packer{Linger: packLinger, store: store, name: fmt.Sprintf("%s/%s-%s-w%d", folder, jobOf(store), attempt, worker)}
}

// handover has the files that one subtask puts into a pack.
type handover struct {
	files [][]byte
	size  int64

	done chan struct{} // closed when the pack has been stored, or has failed
	// The field places has the position in the pack of each of the subtask's files. The fields places
	// and err may be read only after the channel done has been closed. Both stay nil if the pack would
	// have only one file. Such a pack is not written, and the subtask uploads the file as an object of
	// its own.
	places []place
	err    error

	// Guarded by Packer.mu.
	gone bool      // the subtask has stopped waiting for the pack
	pack *fullPack // the pack with these files; nil while it still accepts files
}

// place is the position of a file in the store.
type place struct {
	object string // the name of the object, or "" if the file is not stored
	// offset is the file's position in the pack that contains it, and the field pack is the size of
	// that pack in bytes. Both fields are 0 if the file is an object of its own.
	offset, pack int64
}

// fullPack is a pack that accepts no more files and is being uploaded. Despite the name, the pack
// need not have reached a size limit.
type fullPack struct {
	name  string
	parts []*handover
	// waiting is the number of subtasks that have files in this pack and still wait for its upload. It
	// is guarded by Packer.mu.
	waiting int
	cancel  context.CancelFunc
}

// A member represents a subtask whose small files the Packer is waiting for, for one checkpoint.
// The subtask becomes a member when it freezes its cut. The membership ends when the subtask calls
// the method handOver with its small files, or the method leave if it has no such files. A list
// without a Packer uses a nil member, which packs nothing.
type member struct {
	p  *Packer
	id stream.CheckpointID
	// over is true once the subtask has called handOver or leave. It is guarded by p.mu.
	over bool
}

// join announces that one more subtask may have files for the packs of checkpoint id, so that those
// packs wait for it. It returns nil if p is nil.
func (p *Packer) join(id stream.CheckpointID) *member {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.packing.join(id)
	return &member{p: p, id: id}
}

// leave tells the packer that this subtask has no files for the checkpoint's pack, so the other
// subtasks need not wait for it.
func (m *member) leave() {
	if m == nil {
		return
	}
	m.p.mu.Lock()
	defer m.p.mu.Unlock()
	if m.over {
		return
	}
	m.over = true
	m.p.write(m.p.packing.leave(m.id))
}

// handOver reads the files, which must be small, and puts them into the checkpoint's pack.
func (m *member) handOver(files []objstore.LocalFile) (*handover, error) {
	h := &handover{done: make(chan struct{})}
	for _, f := range files {
		in, err := f.Open()
		if err != nil {
			return nil, err
		}
		b, err := io.ReadAll(in)
		if err = errors.Join(err, in.Close()); err != nil {
			return nil, err
		}
		h.files = append(h.files, b)
		h.size += int64(len(b))
	}
	p := m.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.over { // the snapshot has failed meanwhile
		close(h.done)
		return h, nil
	}
	m.over = true
	for _, closed := range p.packing.hand(m.id, h, time.Now().Add(p.Linger)) {
		p.write(closed)
	}
	if h.pack == nil {
		time.AfterFunc(p.Linger, p.expire)
	}
	return h, nil
}

func (p *Packer) expire() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, closed := range p.packing.expire(time.Now()) {
		p.write(closed)
	}
}

// wait blocks until the pack that contains the files of h has been stored, and returns the position
// of each file in the pack. A pack with only one file is never written. In that case wait returns
// nil and no error, and the caller must upload its file as a separate object.
func (h *handover) wait(ctx context.Context, p *Packer) ([]place, error) {
	select {
	case <-h.done:
		return h.places, h.err
	case <-ctx.Done():
		p.abandon(h)
		return nil, fmt.Errorf("wait for a pack: %w", context.Cause(ctx))
	}
}

// abandon records that the subtask of h has stopped waiting for its pack. If no other subtask waits
// for the pack, abandon cancels the upload and waits until the upload has ended. The wait is needed
// because a cancelled upload may still create its object. If the object appeared after the attempt
// had ended, the coordinator's last search for orphaned objects could miss it (I13).
func (p *Packer) abandon(h *handover) {
	p.mu.Lock()
	f := h.pack
	last := false
	if f != nil && !h.gone {
		f.waiting--
		last = f.waiting == 0
	}
	h.gone = true
	p.mu.Unlock()
	if last {
		f.cancel()
		<-h.done
	}
}

// write combines the files that several subtasks have handed over into one pack, and starts to
// upload the pack. Each of these subtasks waits for the upload, but may give up. The upload runs in
// a goroutine of its own, so that it continues for the other subtasks. The files of a subtask that
// has already given up are left out. If fewer than two files remain, no pack is written. The caller
// holds mu.
func (p *Packer) write(parts []*handover) {
	f := &fullPack{}
	files := 0
	for _, h := range parts {
		h.pack = f
		if !h.gone {
			f.parts = append(f.parts, h)
			files += len(h.files)
		}
	}
	if files < 2 {
		for _, h := range f.parts {
			close(h.done)
		}
		return
	}
	p.counter++
	f.name = fmt.Sprintf("%s-%d.pack", p.name, p.counter)
	f.waiting = len(f.parts)
	ctx, cancel := context.WithCancel(context.Background())
	f.cancel = cancel
	go func() {
		defer cancel()
		f.write(ctx, p.store)
	}()
}

// write uploads the pack. It then reports the result to each subtask that has files in the pack, by
// closing the channel handover.done.
func (f *fullPack) write(ctx context.Context, store objstore.Store) {
	var all []io.Reader
	size := int64(0)
	for _, h := range f.parts {
		for _, b := range h.files {
			h.places = append(h.places, place{object: f.name, offset: size})
			all = append(all, bytes.NewReader(b))
			size += int64(len(b))
		}
	}
	err := objstore.Put(ctx, store, f.name, io.MultiReader(all...))
	if errors.Is(err, objstore.ErrUnknown) {
		err = readBack(ctx, store, f.name, size, err)
	}
	for _, h := range f.parts {
		for i := range h.places {
			h.places[i].pack = size
		}
		if err != nil {
			h.places, h.err = nil, fmt.Errorf("store pack %s of %d subtasks: %w", f.name, len(f.parts), err)
		}
		h.files = nil
		close(h.done)
	}
}

// readBack finds out whether an upload with an unknown result has succeeded, by opening the object
// (I4). cause is the error of that upload.
func readBack(ctx context.Context, store objstore.Store, name string, size int64, cause error) error {
	r, err := store.Open(ctx, name)
	if err != nil {
		return errors.Join(cause, err)
	}
	if r.Size() != size {
		cause = fmt.Errorf("object %s has %d bytes, %d were written: %w", name, r.Size(), size, statebackend.ErrCorrupt)
	} else {
		cause = nil
	}
	return errors.Join(cause, r.Close())
}

// smallFile identifies file number n of the run e. The type is named after the small files that go
// into a pack, but storing.each also uses it for files of any size.
type smallFile struct {
	e *entry
	n int
}

// small chooses the files of the given runs that go into a pack. It skips the files that the store
// already has, and those with more than packedSize bytes. The chosen files have at most
// handoverSize bytes in total.
func small(entries []*entry) (files []smallFile) {
	size := int64(0)
	for _, e := range entries {
		for n, f := range e.run.Files {
			if e.stored || e.places[n].object != "" || f.Size > packedSize || size+f.Size > handoverSize {
				continue
			}
			size += f.Size
			files = append(files, smallFile{e, n})
		}
	}
	return files
}

// storeAll uploads the files that the store does not have. Small files go into a pack together with
// those of the worker's other subtasks, and each other file becomes an object of its own. The
// caller holds List.change.
func (l *List) storeAll(ctx context.Context, entries []*entry, m *member, st *storing) error {
	for _, e := range entries {
		if e.places == nil {
			e.places = make([]place, len(e.run.Files))
		}
	}
	var packed []smallFile
	if m != nil {
		packed = small(entries)
	}
	if len(packed) == 0 {
		m.leave()
		return st.each(entries, nil)
	}
	files := make([]objstore.LocalFile, len(packed))
	inPack := map[smallFile]bool{}
	for i, s := range packed {
		files[i] = l.localFile(s.e.run.Files[s.n])
		inPack[s] = true
	}
	h, err := m.handOver(files)
	if err != nil {
		return err
	}
	defer m.p.abandon(h)
	if err := st.each(entries, inPack); err != nil {
		return err
	}
	places, err := h.wait(ctx, m.p)
	if err != nil {
		return runError(packed[0].e, err)
	}
	for i, at := range places {
		packed[i].e.places[packed[i].n] = at
	}
	// Upload the small file as an object of its own if no pack was written. A pack is not written if
	// it would have only one file.
	return st.each(entries, nil)
}

// packAcks limits how long a file keeps its pack from being deleted. After this many acks have
// listed a packed file, the file is uploaded again as an object of its own. The limit does not
// apply to restored runs, which refer to their packs until they are merged.
//
// A subtask whose keys do not change may list a run for ever. Without the limit, that run would
// keep the whole pack in the store, including the obsolete files of all other subtasks. With the
// limit, the runs that a worker has written refer to the packs of at most packAcks checkpoints.
const packAcks = 16

// unpack keeps long-lived runs from retaining whole packs in the store. If a local run has been
// listed in at least packAcks acks, unpack uploads each packed file of that run again, as an object
// of its own. The caller holds List.change.
func (l *List) unpack(ctx context.Context, entries []*entry) error {
	for _, e := range entries {
		if e.acks < packAcks || !e.local {
			continue
		}
		for n, f := range e.run.Files {
			if e.places == nil || e.places[n].pack == 0 {
				continue
			}
			if err := l.storeFile(ctx, f); err != nil {
				return runError(e, err)
			}
			e.places[n] = place{object: f.Name}
		}
	}
	return nil
}
