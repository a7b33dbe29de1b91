package api

// Autoscaling is what the autoscaler advises for a job.
type Autoscaling struct {
	Acts    bool   `json:"acts"`              // the job is rescaled by itself; else this is only advice
	Text    string `json:"text"`              // a sentence for people
	Command string `json:"command,omitempty"` // that follows the advice, if the autoscaler does not act
	// Operators has the advice for each vertex, in topological order; it is empty until the load is measured.
	Operators []Advice `json:"operators"`
}

// Advice is the parallelism that the load of a vertex calls for.
type Advice struct {
	UID         string `json:"uid"`
	Parallelism int    `json:"parallelism"` // with which it was measured
	Advised     int    `json:"advised-parallelism"`
	// Utilization is the part of their time that its subtasks would be busy if the job kept up with its sources. Above 1 they can't.
	Utilization float64 `json:"utilization"`
	Reason      string  `json:"reason,omitempty"` // for a change, or against one that Utilization suggests
}
