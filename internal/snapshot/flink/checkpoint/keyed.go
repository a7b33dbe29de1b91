package checkpoint

import (
	"context"
	"fmt"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// Keyed calls f for the entries of the keyed states for which want returns true. They come in the
// order of key groups, and within a key group in any order.
func (o *Operator) Keyed(ctx context.Context, want func(*State) bool, f func(*Entry) error) error {
	if o.keyedErr != nil {
		return o.keyedErr
	}
	wanted := map[*State]bool{}
	for _, s := range o.States {
		if s.Kind.Keyed() && want(s) {
			wanted[s] = true
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	for _, sub := range o.subtasks {
		s := &scan{f: f, wanted: wanted, subtask: sub.index, groups: o.MaxParallelism}
		if err := s.keyed(ctx, o, sub); s.stopped != nil {
			return s.stopped
		} else if err != nil {
			return err
		}
	}
	return nil
}

// groupReader reads the key groups of one handle.
type groupReader interface {
	// read passes the entries of the key group s.group to s.
	read(ctx context.Context, s *scan) error
	// file returns the file to name in errors of read, or nil if those errors already name it.
	file() *handle
	close()
}

// keyed reads the keyed state of a subtask.
func (s *scan) keyed(ctx context.Context, o *Operator, sub *subtask) error {
	var handles []*keyedHandle
	var readers []groupReader
	for _, h := range []*keyedHandle{sub.keyed, sub.timers} {
		if h == nil {
			continue
		}
		r, err := o.openGroups(ctx, h)
		if err != nil {
			return err
		}
		defer r.close()
		handles, readers = append(handles, h), append(readers, r)
	}
	if len(handles) == 0 {
		return nil
	}
	for s.group = handles[0].first; s.group < handles[0].first+handles[0].count; s.group++ {
		for i, r := range readers {
			s.setKey(handles[i].key)
			s.state = nil
			if err := r.read(ctx, s); err != nil {
				return o.fail(fmt.Errorf("key group %d: %w", s.group, err), r.file(), s.state)
			}
		}
	}
	return nil
}

func (o *Operator) openGroups(ctx context.Context, h *keyedHandle) (groupReader, error) {
	if h.layout == RocksDB {
		return o.openDatabase(ctx, h)
	}
	file, err := o.files.open(ctx, h.stream)
	if err != nil {
		return nil, o.fail(err, h.stream, nil)
	}
	return &groupFile{h, newSequence(ctx, file), file.Close}, nil
}

// groupFile is a file with one key group after the other.
type groupFile struct {
	h         *keyedHandle
	data      *sequence
	closeFile func() error
}

func (g *groupFile) file() *handle { return g.h.stream }
func (g *groupFile) close()        { g.closeFile() }

func (g *groupFile) read(_ context.Context, s *scan) error {
	h := g.h
	at, end := h.bounds(s.group - h.first)
	switch {
	case h.layout == Heap:
		return s.heapGroup(g.data, h, at, end)
	case h.layout == "":
		return s.rawTimers(g.data.record(at, end, false), h)
	case at == 0:
		return nil
	}
	return canonicalGroup(g.data.reader(at, end, h.compressed), h, s.pair)
}

// bounds returns where the handle's key group i begins and ends.
func (h *keyedHandle) bounds(i int) (at, end int64) {
	if at = h.offsets[i]; at == 0 && h.layout != "" {
		return 0, 0
	}
	for _, next := range h.offsets[i+1:] {
		if next != 0 {
			return at, next
		}
	}
	return at, h.stream.size
}

const (
	// stateFollows is set in the first byte of the last key of a state in a canonical key group.
	stateFollows = 0x80
	endOfGroup   = 0xFFFF
)

// canonicalGroup calls f for the key-value pairs of a key group. The bit stateFollows is not
// cleared in the keys that f receives.
func canonicalGroup(r *javaio.Reader, h *keyedHandle, f func(l *localState, key, value []byte) error) error {
	for number := r.Uint16(); number != endOfGroup && r.Err() == nil; number = r.Uint16() {
		if int(number) >= len(h.states) {
			r.Damaged("state number %d, of %d states", number, len(h.states))
			break
		}
		l := h.states[number]
		for last := false; !last; {
			key, value := r.Blob(), r.Blob()
			if len(key) < 2 {
				r.Damaged("a key of %d bytes", len(key))
			}
			if r.Err() != nil {
				return fmt.Errorf("state %q: %w", l.Name, r.Err())
			}
			if err := f(l, key, value); err != nil {
				return err
			}
			last = key[0]&stateFollows != 0
		}
	}
	return r.End()
}

// findLayout distinguishes a checkpoint of the heap backend from a full RocksDB checkpoint; both
// have the same tag and header. The heap backend writes every key group, and prefixes each with its
// number.
func (h *keyedHandle) findLayout(s *sequence) Layout {
	at, end := h.bounds(h.count - 1)
	group := h.first + h.count - 1
	if at == 0 || s.reader(at, min(at+4, end), false).Int32() != int32(group) {
		return Canonical
	}
	// A canonical key group may begin with four zeros, too.
	skip := func(*localState, []byte, []byte) error { return nil }
	if group == 0 && canonicalGroup(s.reader(at, end, h.compressed), h, skip) == nil {
		return Canonical
	}
	return Heap
}
