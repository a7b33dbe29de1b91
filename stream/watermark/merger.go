package watermark

import "math"

// Watermarks before and after all others.
const (
	// Min is the watermark of an input that has not sent one yet.
	Min int64 = math.MinInt64
	// Max is the watermark at the end of all input.
	Max int64 = math.MaxInt64
)

// phase of an input.
//
//	active ⇄ idle
//	any → ended
type phase uint8

const (
	active phase = iota
	idle
	ended
)

type input struct {
	at            int64 // its last watermark
	phase         phase
	expected      int  // calls of Expect that no Resume has followed yet
	inGracePeriod bool // see SetGracePeriods
	graceFloor    int64
}

// counts reports whether the merged watermark waits for the input.
func (in *input) counts() bool {
	return in.phase == active || in.phase == idle && (in.expected > 0 || in.inGracePeriod)
}

// limit returns the watermark with which the input counts.
func (in *input) limit() int64 {
	if in.inGracePeriod && in.phase == idle && in.expected == 0 {
		return max(in.at, in.graceFloor)
	}
	return in.at
}

// Merger merges the watermarks of inputs, which are numbered from 0. When all have ended, its
// watermark is Max.
type Merger struct {
	inputs []input
	at     int64 // merged watermark
	idle   bool  // see Idle
}

// New returns a merger of n inputs. Its watermark is at least floor: that of the restored snapshot, or Min.
func New(n int, floor int64) *Merger {
	m := &Merger{inputs: make([]input, n), at: floor}
	for i := range m.inputs {
		m.inputs[i].at = Min
	}
	return m
}

// At returns the merged watermark.
func (m *Merger) At() int64 { return m.at }

// Latest returns the highest watermark of all inputs, including those that have ended.
func (m *Merger) Latest() int64 {
	at := Min
	for _, in := range m.inputs {
		at = max(at, in.at)
	}
	return at
}

// Idle reports whether every input that has not ended is idle.
func (m *Merger) Idle() bool { return m.idle }

// Of returns the watermark of input i.
func (m *Merger) Of(i int) int64 { return m.inputs[i].at }

// Ended reports whether all inputs have ended.
func (m *Merger) Ended() bool {
	for _, in := range m.inputs {
		if in.phase != ended {
			return false
		}
	}
	return true
}

// HasEnded reports whether input i has ended.
func (m *Merger) HasEnded(i int) bool { return m.inputs[i].phase == ended }

// HeldBy returns the input that the merged watermark waits for: the one with the lowest watermark
// of those that count. ok is false if none counts.
func (m *Merger) HeldBy() (i int, ok bool) {
	for n, in := range m.inputs {
		if in.counts() && (!ok || in.limit() < m.inputs[i].limit()) {
			i, ok = n, true
		}
	}
	return i, ok
}

// Advance sets the watermark of input i, which is active now. A watermark never decreases. changed
// means that the result of At or Idle has changed.
func (m *Merger) Advance(i int, at int64) (changed bool) {
	in := &m.inputs[i]
	before := *in
	if before.phase == ended {
		return false
	}
	in.at, in.phase = max(in.at, at), active
	if before.phase == active && (at <= before.at || before.at > m.at) {
		return false // the merged watermark did not wait for this
	}
	return m.merge()
}

// Expect announces a call of Resume for input i. Until then the input counts even if it is idle,
// because that idleness is known to be over.
func (m *Merger) Expect(i int) {
	m.inputs[i].expected++
	m.idle = m.idle && m.inputs[i].phase == ended
}

// Resume marks input i as active, with its last watermark.
func (m *Merger) Resume(i int) {
	m.inputs[i].expected = max(0, m.inputs[i].expected-1)
	m.Advance(i, Min)
}

// SetGracePeriods makes each input count even if it is idle, if its grace period lasts.
// gracePeriods has an element for each input, and replaces that of the last call.
func (m *Merger) SetGracePeriods(gracePeriods []IdleGracePeriod) (changed bool) {
	for i := range m.inputs {
		m.inputs[i].inGracePeriod = gracePeriods[i].Lasts()
		m.inputs[i].graceFloor = gracePeriods[i].Limit(Min)
	}
	return m.merge()
}

// Pause marks input i as idle.
func (m *Merger) Pause(i int) (changed bool) {
	in := &m.inputs[i]
	if in.phase == ended || in.phase == idle {
		return false
	}
	in.phase = idle
	return m.merge()
}

// End marks input i as ended.
func (m *Merger) End(i int) (changed bool) {
	if m.inputs[i].phase == ended {
		return false
	}
	m.inputs[i].phase = ended
	return m.merge()
}

func (m *Merger) merge() (changed bool) {
	lowest, highest := Max, Min
	counting, left := 0, 0
	for _, in := range m.inputs {
		if in.counts() {
			counting++
			lowest = min(lowest, in.limit())
		}
		if in.phase != ended {
			left++
			highest = max(highest, in.at)
		}
	}
	before, wasIdle := m.at, m.idle
	if m.idle = left > 0 && counting == 0; m.idle {
		lowest = highest
	}
	m.at = max(m.at, lowest)
	return m.at != before || m.idle != wasIdle
}
