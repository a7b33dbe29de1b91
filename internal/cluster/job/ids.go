package job

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// ID identifies a job: 32 lower-case hex digits, unique in a cluster for ever (I6).
type ID string

// Validate returns an error if id does not have the form of a job id. Ids become parts of
// paths, so nothing else may be accepted.
func (id ID) Validate() error {
	if len(id) != 32 {
		return fmt.Errorf("job id %q has %d characters, want 32 hex digits", string(id), len(id))
	}
	for _, c := range id {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return fmt.Errorf("job id %q is not lower-case hex", string(id))
		}
	}
	return nil
}

// VertexID is the number of a vertex in a Graph, from 0 in topological order.
type VertexID int

// SubtaskID identifies one of the parallel instances of a vertex. Both numbers start at 0.
type SubtaskID struct {
	Vertex VertexID
	Index  int
}

// String returns "v2[1]".
func (s SubtaskID) String() string { return fmt.Sprintf("v%d[%d]", int(s.Vertex), s.Index) }

// Compare orders subtasks by vertex and index.
func (s SubtaskID) Compare(t SubtaskID) int {
	return cmp.Or(cmp.Compare(s.Vertex, t.Vertex), cmp.Compare(s.Index, t.Index))
}

// Incarnation is the number of a deployment within the job, from 1. It rises with every
// restart. Data frames contain it, and frames of another incarnation are dropped.
type Incarnation uint64

// Attempt identifies one deployment of a subtask: by the epoch of the leader that deployed
// it, and a number that rises within the job. Runs, acks and data connections contain it.
type Attempt struct {
	Epoch uint64
	N     uint32
}

// String returns "e17.n2", the form used in names of objects.
func (a Attempt) String() string { return fmt.Sprintf("e%d.n%d", a.Epoch, a.N) }

// Execution is a subtask with one of its attempts: the thing that runs.
type Execution struct {
	Subtask     SubtaskID
	Attempt     Attempt
	Incarnation Incarnation // of the attempt
}

// Less reports whether a is older than b. A higher epoch is always newer.
func (a Attempt) Less(b Attempt) bool {
	return a.Epoch < b.Epoch || a.Epoch == b.Epoch && a.N < b.N
}

// ParseAttempt parses the output of Attempt.String.
func ParseAttempt(s string) (Attempt, error) {
	e, n, ok := strings.Cut(s, ".n")
	if !ok || !strings.HasPrefix(e, "e") {
		return Attempt{}, fmt.Errorf("attempt %q is not of the form e<epoch>.n<number>", s)
	}
	epoch, err := strconv.ParseUint(e[1:], 10, 64)
	if err != nil {
		return Attempt{}, fmt.Errorf("parse epoch of attempt %q: %w", s, err)
	}
	num, err := strconv.ParseUint(n, 10, 32)
	if err != nil {
		return Attempt{}, fmt.Errorf("parse number of attempt %q: %w", s, err)
	}
	return Attempt{epoch, uint32(num)}, nil
}
