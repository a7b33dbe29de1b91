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

// evaluate computes all views of a state of the database.
func evaluate(queries []query, state tables) tables {
	all := slices.Clone(state)
	for _, q := range queries {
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
