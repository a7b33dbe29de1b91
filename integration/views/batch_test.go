package views

import "slices"

// row is a row of any table or view. A is a foreign key, which may be null.
type row struct{ A, B int64 }

const null = -1

// tables has the rows of the base tables, and then those of the views.
type tables []map[int64]row

// baseTables is the number of tables in the database.
const baseTables = 3

// query defines a view on earlier tables or views.
type query struct {
	Kind        string
	Left, Right int
	N           int64 // a constant in its function
	Extremes    bool  // a grouping also has a minimum and a maximum

	// These fields do not change the result.
	Parallelism int
	Slow        bool
}

// keyOfPair returns the key of the row that sums up a pair of rows of a "join on". The keys are few, so
// that a chain of such joins does not grow.
func keyOfPair(left, right int64) int64 { return (left + 3*right) % 7 }

// joinOn joins each row of left with each row of right that has the same remainder of A.
func joinOn(q query, left, right map[int64]row) map[int64]row {
	result := map[int64]row{}
	for lk, l := range left {
		for rk, r := range right {
			if l.A != null && r.A != null && l.A%3 == r.A%3 {
				sum := result[keyOfPair(lk, rk)]
				result[keyOfPair(lk, rk)] = row{max(sum.A, r.A), sum.B + 1 + l.B + q.N*r.B}
			}
		}
	}
	return result
}

// evaluate computes all views of a state of the database.
func evaluate(queries []query, state tables) tables {
	all := slices.Clone(state)
	for _, q := range queries {
		if q.Kind == "join on" {
			all = append(all, joinOn(q, all[q.Left], all[q.Right]))
			continue
		}
		result := map[int64]row{}
		groups := map[int64][]int64{}
		for key, r := range all[q.Left] {
			other, met := all[q.Right][r.A]
			met = met && r.A != null
			switch {
			case q.Kind == "filter" && r.B%q.N != 0:
				result[key] = r
			case q.Kind == "map":
				result[key] = row{r.B % q.N, r.B + key + 1}
			case met && (q.Kind == "join" || q.Kind == "left join"):
				result[key] = row{other.A, r.B + q.N*other.B}
			case q.Kind == "left join":
				result[key] = row{null, r.B}
			case q.Kind == "group":
				groups[r.A%q.N] = append(groups[r.A%q.N], r.B*q.N)
			}
		}
		for key, values := range groups {
			r := row{A: int64(len(values))}
			for _, v := range values {
				r.B += v
			}
			if q.Extremes {
				r.B += 3*slices.Min(values) + 7*slices.Max(values)
			}
			result[key] = r
		}
		all = append(all, result)
	}
	return all
}
