package eventtime

import (
	"fmt"
	"maps"
	"math"
	"slices"
)

// Whether a record that is out of order is late depends on when watermarks are sent. The oracles of
// this file allow either, and nothing else:
//
//   - A punctual record is never late, and is in each of its results as soon as that is due.
//   - Any other record is in its results or reported as late: never both, never neither, never twice.
//   - A window, a timer, a pair and a key at the end have one result. With a lateness, each further
//     result of a window has more records than the one before.

// arrival is a record of the input.
type arrival struct {
	rec
	punctual bool
}

// outcome is what an operator has got and emitted.
type outcome struct {
	in        map[int]arrival // by Seq
	out       []rec
	late      map[int]bool // by Seq
	watermark int64        // results up to it are due
}

func newOutcome(in map[int]arrival, out, late []rec, watermark int64) (outcome, error) {
	o := outcome{in, out, map[int]bool{}, watermark}
	for _, v := range late {
		if o.late[v.Seq] {
			return o, fmt.Errorf("%v is reported as late twice", v)
		}
		if in[v.Seq].punctual {
			return o, fmt.Errorf("%v is punctual, but reported as late", v)
		}
		o.late[v.Seq] = true
	}
	return o, nil
}

// arrivals returns the input in the order of Seq.
func (o outcome) arrivals() (all []arrival) {
	for _, seq := range slices.Sorted(maps.Keys(o.in)) {
		all = append(all, o.in[seq])
	}
	return all
}

// published is the last result of a window.
type published struct {
	start   int64
	members []int // by Seq
}

// resultsOf undoes scene.flatten. It returns an error if a window has several results, unless updates
// are allowed and each adds records.
func resultsOf(o outcome, updates bool) (map[pane]published, error) {
	bySize := map[pane]map[uint32]published{}
	for _, v := range o.out {
		p := pane{v.Key, v.At}
		if bySize[p] == nil {
			bySize[p] = map[uint32]published{}
		}
		members := bySize[p][v.ID].members
		switch in, ok := o.in[v.Seq]; {
		case !ok || in.Key != v.Key:
			return nil, fmt.Errorf("the result of key %d until %d has the foreign record %d", p.key, p.end, v.Seq)
		case len(members) == int(v.ID):
			return nil, fmt.Errorf("the result of key %d until %d is published twice, with %d records each", p.key, p.end, v.ID)
		case o.late[v.Seq]:
			return nil, fmt.Errorf("%v is in the result until %d, and also reported as late", in.rec, p.end)
		}
		bySize[p][v.ID] = published{int64(v.Split), append(members, v.Seq)}
	}
	last := map[pane]published{}
	for p, all := range bySize {
		sizes := slices.Sorted(maps.Keys(all))
		for i, size := range sizes {
			next := all[size]
			lost := func(seq int) bool { return !slices.Contains(next.members, seq) }
			if i > 0 && (!updates || slices.ContainsFunc(last[p].members, lost)) {
				return nil, fmt.Errorf("the result of key %d until %d is published twice, with the records %v and %v",
					p.key, p.end, last[p].members, next.members)
			}
			if len(next.members) != int(size) {
				return nil, fmt.Errorf("the result of key %d until %d counts %d records, but has %v", p.key, p.end, size, next.members)
			}
			last[p] = next
		}
	}
	return last, nil
}

// alignedOracle is for tumbling and sliding windows. A record is late only if all its windows are closed,
// and they close in order. So it may be missing from the first ones.
func alignedOracle(of panes, updates, reportsLate bool) func(outcome) error {
	return func(o outcome) error {
		results, err := resultsOf(o, updates)
		if err != nil {
			return err
		}
		for p, r := range results {
			for _, seq := range r.members {
				if !slices.Contains(of(o.in[seq].rec, nil), p) {
					return fmt.Errorf("%v is in the foreign window until %d", o.in[seq].rec, p.end)
				}
			}
		}
		for _, v := range o.arrivals() {
			windows, open := of(v.rec, nil), v.punctual // the last window comes first
			for i, p := range slices.Backward(windows) {
				has := slices.Contains(results[p].members, v.Seq)
				if !has && p.end-1 <= o.watermark && (open || i == 0 && reportsLate && !o.late[v.Seq]) {
					return fmt.Errorf("%v is missing from the result until %d, which is due", v, p.end)
				}
				open = open || has
			}
		}
		return nil
	}
}

// sessionOracle allows two sessions of a key to touch, because a record that is out of order can begin
// a new one beside one that is closed. But the closed one must be that which ends first.
func sessionOracle(gap int64, reportsLate bool) func(outcome) error {
	return func(o outcome) error {
		results, err := resultsOf(o, false)
		if err != nil {
			return err
		}
		ends := map[int]int64{} // of the session of each record
		for p, r := range results {
			var members []rec
			for _, seq := range r.members {
				if _, twice := ends[seq]; twice {
					return fmt.Errorf("%v is in the sessions until %d and %d", o.in[seq].rec, ends[seq], p.end)
				}
				ends[seq], members = p.end, append(members, o.in[seq].rec)
			}
			members = sorted(members)
			if first := members[0]; first.At != r.start || sessions(gap)(first, members)[0] != p || members[len(members)-1].At+gap != p.end {
				return fmt.Errorf("%v are not the session from %d until %d", members, r.start, p.end)
			}
		}
		var all []rec
		for _, v := range o.in {
			all = append(all, v.rec)
		}
		all = sorted(all)
		for _, v := range o.arrivals() {
			end, has := ends[v.Seq]
			// A record at the end of a session extends it, so the session is due one ms later than other windows.
			if !has && (v.punctual || reportsLate && !o.late[v.Seq]) && sessions(gap)(v.rec, all)[0].end <= o.watermark {
				return fmt.Errorf("%v is missing from its session, which is due", v)
			}
			for p, r := range results {
				if has && v.punctual && p.key == v.Key && p.end < end && v.At <= p.end && r.start <= v.At+gap {
					return fmt.Errorf("%v is missing from the session from %d until %d", v, r.start, p.end)
				}
			}
		}
		return nil
	}
}

func atEndOracle(o outcome) error {
	results, err := resultsOf(o, false)
	if err != nil {
		return err
	}
	if o.watermark < math.MaxInt64 {
		if len(results) > 0 {
			return fmt.Errorf("%d keys are emitted before the end", len(results))
		}
		return nil
	}
	for _, v := range o.arrivals() {
		if !slices.Contains(results[pane{key: v.Key}].members, v.Seq) {
			return fmt.Errorf("%v is missing from the result of its key", v)
		}
	}
	return nil
}

// partnersOf returns the Seq of the right records in the results of each left one; see scene.joined.
func partnersOf(o outcome) (map[int][]int, error) {
	partners := map[int][]int{}
	for _, v := range o.out {
		l, r := v.Seq, v.Split
		switch {
		case slices.Contains(partners[l], r):
			return nil, fmt.Errorf("the result of %v and %v is published twice", o.in[l], o.in[r])
		case o.late[l] || o.late[r]:
			return nil, fmt.Errorf("%v and %v have a result, and one is also reported as late", o.in[l], o.in[r])
		}
		partners[l] = append(partners[l], r)
	}
	return partners, nil
}

// sides returns the left and the right records that are not reported as late.
func (o outcome) sides() (left, right []arrival) {
	for _, v := range o.arrivals() {
		switch {
		case o.late[v.Seq]:
		case v.Seq < seqs:
			left = append(left, v)
		default:
			right = append(right, v)
		}
	}
	return left, right
}

// intervalOracle requires the batch join of the records that are not reported as late.
func intervalOracle(low, high int64, outer bool) func(outcome) error {
	return func(o outcome) error {
		partners, err := partnersOf(o)
		if err != nil {
			return err
		}
		left, right := o.sides()
		for _, l := range left {
			got, pairs := partners[l.Seq], 0
			alone := slices.Contains(got, 0)
			for _, r := range right {
				if r.Key != l.Key || r.At-l.At < low || r.At-l.At > high {
					continue
				}
				// A record at the watermark is not late, but the last left one that it could meet has been emitted.
				tooLate := alone && !r.punctual && r.At-l.At == high
				if slices.Contains(got, r.Seq) {
					pairs++
				} else if !tooLate && max(l.At, r.At) <= o.watermark {
					return fmt.Errorf("the result of %v and %v is missing, which is due", l, r)
				}
			}
			switch {
			case alone && (!outer || len(got) > 1):
				return fmt.Errorf("%v is published without a partner, and has the results %v", l, got)
			case !alone && pairs != len(got):
				return fmt.Errorf("%v has met a record outside of its interval: %v", l, got)
			case outer && len(got) == 0 && l.At+max(0, high) <= o.watermark:
				return fmt.Errorf("the result of %v without a partner is missing, which is due", l)
			}
		}
		return nil
	}
}

// temporalOracle allows each valid version that is not older than the newest punctual one.
func temporalOracle(o outcome) error {
	partners, err := partnersOf(o)
	if err != nil {
		return err
	}
	left, right := o.sides()
	for _, l := range left {
		got := partners[l.Seq]
		switch {
		case len(got) > 1:
			return fmt.Errorf("%v is published twice, with the versions %v", l, got)
		case len(got) == 0 && l.At <= o.watermark:
			return fmt.Errorf("the result of %v is missing, which is due", l)
		case len(got) == 0:
			continue
		}
		version, met := o.in[got[0]]
		if met && (version.Key != l.Key || version.At > l.At) {
			return fmt.Errorf("%v has met the foreign version %v", l, version)
		}
		for _, r := range right {
			if r.punctual && r.Key == l.Key && r.At <= l.At && (!met || r.At > version.At) {
				return fmt.Errorf("%v has met %v instead of %v", l, version, r)
			}
		}
	}
	return nil
}
