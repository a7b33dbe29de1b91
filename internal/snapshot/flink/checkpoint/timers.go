package checkpoint

import (
	"slices"

	"github.com/weirstream/weir/internal/snapshot/flink/serializer"
)

// rawTimersMagic begins each key group of raw keyed state that holds timers. Flink writes them
// there if it keeps the state in RocksDB and the timers on the heap.
const rawTimersMagic = "\xf1\xcd\x85\x9f"

// maxTimerServices bounds the search for a service by its name. Operators have one or two.
const maxTimerServices = 1000

// readTimersHeader finds the timer services in raw keyed state. Each key group describes them all.
func (h *keyedHandle) readTimersHeader(file *sequence) error {
	at, end := h.bounds(0)
	if at != 0 || end < int64(len(rawTimersMagic)) || end > file.size ||
		string(file.reader(0, int64(len(rawTimersMagic)), false).Take(len(rawTimersMagic))) != rawTimersMagic {
		return unsupported("raw keyed state, which only the operator's own code can read,")
	}
	for i, at := range h.offsets[1:] {
		if at <= h.offsets[i] || at >= file.size {
			return damaged("_metadata has a key group at byte %d, out of order or outside of the file", at)
		}
	}
	s := &scan{}
	return s.timerServices(file.record(at, end, false), h, func(name string, key, namespace *serializer.Type) *localState {
		l := &localState{State: State{Name: name, Kind: Timers, Namespace: namespace}}
		h.key, h.states = key, append(h.states, l)
		return l
	})
}

// rawTimers reads a key group of raw keyed state.
func (s *scan) rawTimers(r *recorder, h *keyedHandle) error {
	return s.timerServices(r, h, func(name string, _, namespace *serializer.Type) *localState {
		i := slices.IndexFunc(h.states, func(l *localState) bool { return l.Name == name })
		if i < 0 {
			r.Damaged("the first key group lacks the timers %q", name)
			return nil
		}
		return &localState{State: State{Namespace: namespace}, shared: h.states[i].shared}
	})
}

// timerServices reads the timers of a key group. It calls lookup to get the state for each set of
// timers, passing the name that the state has in the other layouts.
func (s *scan) timerServices(r *recorder, h *keyedHandle, lookup func(name string, key, namespace *serializer.Type) *localState) error {
	r.Release = h.release
	if string(r.Take(len(rawTimersMagic))) != rawTimersMagic {
		r.Damaged("no timers begin here")
	}
	if version := r.Int32(); version != 2 {
		r.Unsupported("version %d of timers in raw keyed state", version)
	}
	services := r.Count()
	if services > maxTimerServices {
		r.Damaged("%d timer services", services)
	}
	for ; services > 0 && r.Err() == nil; services-- {
		service, key, namespace := r.UTF(), serializer.ReadBare(r.Reader), serializer.ReadBare(r.Reader)
		for _, prefix := range []string{"_timer_state/event_", "_timer_state/processing_"} {
			if r.Err() != nil {
				break
			}
			l := lookup(prefix+service, key, namespace)
			if l == nil {
				break
			}
			s.setKey(key)
			emit := s.emitter(r, l)
			for n := r.Count(); n > 0 && r.Err() == nil; n-- {
				e := s.begin(l)
				e.Key, e.RawKey = r.decode(key)
				e.Namespace, _ = r.decode(namespace)
				e.Time = r.Int64()
				emit()
			}
		}
	}
	return r.End()
}
