package flink

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/metrics"
)

// Requirement holds the requested bounds for the parallelism of a vertex.
type Requirement struct {
	Parallelism struct {
		Lower int `json:"lowerBound"` // minimum parallelism; -1 means 1
		Upper int `json:"upperBound"` // parallelism if there are enough slots; -1 means as high as possible
	} `json:"parallelism"`
}

// Requirements returns the response to GET /jobs/{id}/resource-requirements. The lower bound is
// always reported as 1, because Weir validates lower bounds but does not store them.
func Requirements(j *api.Job, _ time.Time) any {
	all := map[string]Requirement{}
	for _, v := range j.Vertices {
		r := Requirement{}
		r.Parallelism.Lower, r.Parallelism.Upper = 1, cmp.Or(v.Wanted, v.Parallelism)
		all[metrics.FlinkID(v.UID)] = r
	}
	return all
}

// Rescale converts the body of PUT /jobs/{id}/resource-requirements to a rescale request. The
// parameter slots is the number of slots that the job has or can get.
func Rescale(j *api.Job, all map[string]Requirement, slots int) (api.RescaleRequest, error) {
	q := api.RescaleRequest{Operators: map[string]int{}, Fewer: true}
	var problems []string
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if FindVertex(j, id) == nil {
			problems = append(problems, fmt.Sprintf("the job has no vertex %.80q", id))
		}
	}
	for _, v := range j.Vertices {
		r, ok := all[metrics.FlinkID(v.UID)]
		if !ok {
			problems = append(problems, fmt.Sprintf("vertex %s (%s) is missing", metrics.FlinkID(v.UID), v.UID))
			continue
		}
		lower, upper := r.Parallelism.Lower, r.Parallelism.Upper
		if lower == -1 {
			lower = 1
		}
		if upper == -1 {
			upper = max(lower, slots)
		}
		if lower < 1 || upper < lower || upper > maxParallelism {
			problems = append(problems,
				fmt.Sprintf("vertex %s: bounds %d and %d are not possible", metrics.FlinkID(v.UID), lower, upper))
			continue
		}
		if lower > slots {
			return q, api.NewError(api.ErrConflict, "NO_SLOTS",
				fmt.Sprintf("vertex %s (%s) is to have at least %d subtasks, and there are slots for %d",
					metrics.FlinkID(v.UID), v.UID, lower, slots))
		}
		q.Operators[v.UID] = upper
	}
	if len(problems) > 0 {
		e := api.NewError(api.ErrInvalid, "BAD_PARALLELISM", problems[0])
		e.Errors = problems
		return q, e
	}
	return q, nil
}
