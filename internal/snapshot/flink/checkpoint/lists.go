package checkpoint

import (
	"context"
	"io"
	"slices"

	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// checkOffsets checks that all elements are within the file and that the first one directly follows
// the header. It also sets the end offset of each list.
func (h *listsHandle) checkOffsets(s *sequence, headerEnd int64) error {
	begins := []int64{s.size}
	for _, l := range h.lists {
		if len(l.offsets) == 0 {
			continue
		}
		if !slices.IsSorted(l.offsets) || l.offsets[0] < headerEnd || l.offsets[len(l.offsets)-1] > s.size {
			return damaged("_metadata has elements of state %q out of order, or outside of the data", l.name)
		}
		begins = append(begins, l.offsets[0])
	}
	slices.Sort(begins)
	for i, l := range h.lists {
		if len(l.offsets) > 0 {
			next, _ := slices.BinarySearch(begins, l.offsets[len(l.offsets)-1]+1)
			h.lists[i].end = begins[min(next, len(begins)-1)]
		}
	}
	if h.hidden != nil {
		return nil
	}
	// In a compressed file, snappy's identifier is in between.
	r := s.reader(headerEnd, begins[0], h.compressed)
	if r.More() {
		return damaged("the header ends at byte %d instead of %d", headerEnd, begins[0])
	}
	return r.Err()
}

// Entries calls f for the entries of a state that is not keyed, subtask by subtask. Each subtask has
// its own copy of a Broadcast state.
func (o *Operator) Entries(ctx context.Context, s *State, f func(*Entry) error) error {
	if o.listsErr != nil {
		return o.listsErr
	}
	for _, sub := range o.subtasks {
		h := sub.lists
		if h == nil {
			continue
		}
		i := slices.IndexFunc(h.states, func(l *localState) bool { return l.shared == s })
		if i < 0 || len(h.lists[i].offsets) == 0 {
			continue
		}
		sc := &scan{f: f, subtask: sub.index}
		err := o.files.with(ctx, h.stream, func(file *sequence) error { return sc.elements(file, h, i) })
		if sc.stopped != nil {
			return sc.stopped
		} else if err != nil {
			return o.fail(err, h.stream, s)
		}
	}
	return nil
}

// elements reads the state with the number i.
func (s *scan) elements(file *sequence, h *listsHandle, i int) error {
	l, offsets := h.states[i], h.lists[i].offsets
	for j, at := range offsets {
		end := h.lists[i].end
		if j+1 < len(offsets) {
			end = offsets[j+1]
		}
		reason := l.Hidden
		if l.Kind == Broadcast && reason == nil {
			// The first pass emits nothing. If the state can't be decoded, it is emitted as raw
			// bytes, and no pairs may have been emitted before that.
			reason = s.pairs(file.record(at, end, h.compressed), l, func() error { return nil })
			if reason == nil {
				return s.pairs(file.record(at, end, h.compressed), l, s.emit)
			} else if !isUnsupported(reason) {
				return reason
			}
		}
		b, err := io.ReadAll(io.LimitReader(file.part(at, end, h.compressed), javaio.MaxLength+1))
		switch e := s.begin(l); {
		case err != nil:
		case len(b) > javaio.MaxLength:
			err = unsupported("an element of more than %d bytes", javaio.MaxLength)
		case l.Kind == Broadcast:
			e.MapKey, e.Value = dynamic.Raw{Reason: reason}, dynamic.Raw{Bytes: b, Reason: reason}
		case reason != nil:
			e.Value, e.RawValue = dynamic.Raw{Bytes: b, Reason: reason}, b
		default:
			e.RawValue = b
			e.Value, err = s.decodeAll(l.Value, b)
		}
		if err == nil {
			err = s.emit()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// pairs reads one copy of a broadcast state.
func (s *scan) pairs(r *recorder, l *localState, emit func() error) error {
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		e := s.begin(l)
		e.MapKey, _ = r.decode(l.MapKey)
		if e.Value, e.RawValue = r.decode(l.Value); r.Err() == nil {
			r.Fail(emit())
		}
	}
	return r.End()
}
