package main

import "time"

// scaler decides on the number of TaskManagers.
type scaler struct {
	slots              int // of one
	least, most, spare int
	delay              time.Duration // before it takes some away; during an upgrade no job wants the slots for a moment

	since time.Time // when there began to be too many; zero: there are not
	peak  int       // the most that were needed since then
}

// unknownSlots is the number of wanted slots while the cluster does not answer.
const unknownSlots = -1

// step returns how many TaskManagers there should be.
func (s *scaler) step(now time.Time, replicas, slotsWanted int) int {
	needed := min(s.most, max(s.least, (slotsWanted+s.slots-1)/s.slots+s.spare))
	if slotsWanted == unknownSlots {
		needed = max(s.least, replicas)
	}
	if needed >= replicas {
		s.since = time.Time{}
		return needed
	}
	if s.since.IsZero() {
		s.since, s.peak = now, 0
	}
	s.peak = max(s.peak, needed)
	if now.Sub(s.since) < s.delay {
		return replicas
	}
	s.since = time.Time{}
	return s.peak
}
