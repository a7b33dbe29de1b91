package chaos

import (
	"fmt"
	"slices"
	"time"
)

// script paces a run. The input that is left afterwards is read at full speed.
type script func(*run) error

func fullSpeed(*run) error { return nil }

// slowPace reads the input in parts. One pause is longer than a second, a usual resolution of
// timestamps.
func slowPace(r *run) error {
	const parts = 6
	for i := range parts {
		err := r.advance(pacedFraction / parts)
		if err == nil && i == parts/2 {
			err = r.sleep(1200 * time.Millisecond)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// withFaults takes these steps, as long as the input lasts.
func withFaults(steps []step) script {
	return func(r *run) error {
		for _, s := range steps {
			if err := r.advance(s.committed); err != nil {
				return err
			}
			if err := r.inject(s, never); err != nil {
				return fmt.Errorf("%s: %w", s.fault().Name, err)
			}
		}
		return nil
	}
}

// paceOf reads each part of the input at the time at which a finished run has last read it. So the
// job sees the pauses of that run's faults at the same records, but no fault.
func paceOf(finished *run) script {
	segments := slices.Clone(finished.monitor.ledger.completed)
	slices.SortFunc(segments, func(a, b segment) int { return a.readAt.Compare(b.readAt) })
	return func(r *run) error {
		start := time.Now()
		for _, s := range segments {
			due := start.Add(s.readAt.Sub(segments[0].readAt))
			if err := r.sleep(time.Until(due)); err != nil {
				return err
			}
			r.monitor.extend(s.source, s.read)
		}
		return nil
	}
}

// advance lets the job read and commit a fraction of the input, or with 0 the rest of its quota.
func (r *run) advance(fraction float64) error {
	if fraction > 0 {
		r.monitor.allow(r.quota(fraction), breakpoint{})
	}
	return r.await(r.monitor.settled)
}

// quota returns how many records of each source make up a fraction of the input. While some sources
// wait for others or have ended, the reading ones get larger quotas, so that each source gets
// faults in proportion to its size.
func (r *run) quota(fraction float64) func(string) int64 {
	if r.Real > 0 { // the size of the input is not known
		n := int64(1) << min(r.faults, 40)
		return func(string) int64 { return n }
	}
	_, reading := r.monitor.progress()
	var all, active int64
	for source, size := range r.input {
		all += size
		if reading[source] {
			active += size
		}
	}
	return func(source string) int64 {
		records := fraction * float64(r.input[source])
		if reading[source] && active > 0 {
			records *= float64(all) / float64(active)
		}
		return max(1, int64(records))
	}
}
