package eventtime

import (
	"cmp"
	"slices"
)

// rec is the type of all streams. The ID of a result depends on the IDs of all its records.
type rec struct {
	Key        int
	At         int64 // event time in ms
	ID         uint32
	Split, Seq int // where a source record is; Seq counts from 1
}

func compare(a, b rec) int {
	return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Key, b.Key), cmp.Compare(a.ID, b.ID), cmp.Compare(a.Seq, b.Seq))
}

func sorted(all []rec) []rec { return slices.SortedFunc(slices.Values(all), compare) }

func filtered(all []rec, keep func(rec) bool) (kept []rec) {
	for _, r := range all {
		if keep(r) {
			kept = append(kept, r)
		}
	}
	return kept
}

func sum(all []rec) (id uint32) {
	for _, r := range all {
		id += r.ID
	}
	return id
}

// pane is a window of a key.
type pane struct {
	key int
	end int64
}

// panes returns the windows of the record r among all records.
type panes func(r rec, all []rec) []pane

func sliding(size, slide int64) panes {
	return func(r rec, _ []rec) (in []pane) {
		for start := r.At - r.At%slide; start+size > r.At; start -= slide {
			in = append(in, pane{r.Key, start + size})
		}
		return in
	}
}

func sessions(gap int64) panes {
	return func(r rec, all []rec) []pane {
		end := r.At + gap
		for _, o := range all {
			if o.Key == r.Key && o.At <= end {
				end = max(end, o.At+gap)
			}
		}
		return []pane{{r.Key, end}}
	}
}

// windowSums returns a result for each window.
func windowSums(all []rec, of panes) (results []rec) {
	all = sorted(all)
	sums := map[pane]uint32{}
	for _, r := range all {
		for _, p := range of(r, all) {
			sums[p] += r.ID
		}
	}
	for p, id := range sums {
		results = append(results, rec{Key: p.key, At: p.end - 1, ID: id})
	}
	return results
}

// runningSums returns for each key and time the sum of the key's records up to that time.
func runningSums(all []rec) (results []rec) {
	for _, r := range all {
		results = append(results, rec{Key: r.Key, At: r.At, ID: sum(filtered(all, func(o rec) bool {
			return o.Key == r.Key && o.At <= r.At
		}))})
	}
	return slices.Compact(sorted(results))
}

func pair(l, r rec, at int64) rec { return rec{Key: l.Key, At: at, ID: l.ID*31 + r.ID} }

func windowJoin(left, right []rec, of panes) (results []rec) {
	all, partners := sorted(slices.Concat(left, right)), map[pane][]rec{}
	for _, r := range right {
		for _, p := range of(r, all) {
			partners[p] = append(partners[p], r)
		}
	}
	for _, l := range left {
		for _, p := range of(l, all) {
			for _, r := range partners[p] {
				results = append(results, pair(l, r, p.end-1))
			}
		}
	}
	return results
}

func intervalJoin(left, right []rec, low, high int64, outer bool) (results []rec) {
	for _, l := range left {
		partners := filtered(right, func(r rec) bool { return r.Key == l.Key && low <= r.At-l.At && r.At-l.At <= high })
		for _, r := range partners {
			results = append(results, pair(l, r, max(l.At, r.At)))
		}
		if outer && partners == nil {
			results = append(results, pair(l, rec{}, l.At+max(0, high)))
		}
	}
	return results
}

func temporalJoin(left, versions []rec, outer bool) (results []rec) {
	for _, l := range left {
		if valid := filtered(versions, func(v rec) bool { return v.Key == l.Key && v.At <= l.At }); valid != nil {
			results = append(results, pair(l, slices.MaxFunc(valid, compare), l.At))
		} else if outer {
			results = append(results, pair(l, rec{}, l.At))
		}
	}
	return results
}
