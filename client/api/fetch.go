package api

// Fetch describes keyed state that is on its way from the checkpoint storage to the hosts of a job.
//
// A drain, a rescale or an upgrade can ask for the state to be fetched before the job moves, with the
// FetchTimeoutMS of its request. That is the time within which the move should be complete: the fetch
// ends early enough for it, and the job then moves with the state that has arrived. A negative value
// means no limit. With 0 the job moves immediately.
type Fetch struct {
	RemainingBytes uint64 `json:"remaining-bytes"` // as far as the hosts have reported them
	// Deployed is true if the subtasks have already started on these hosts. They are slower until their
	// state has arrived.
	Deployed bool `json:"deployed"`
	// Text says this. It is "" around a move, while it is not known that any state is missing.
	Text string `json:"text"`
}
