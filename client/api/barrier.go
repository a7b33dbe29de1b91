package api

// OperationWait describes an operation that has been waiting for its checkpoint for some seconds.
type OperationWait struct {
	ID         string `json:"request-id"` // the trigger id
	Kind       string `json:"kind"`       // such as savepoint, stop or rescale
	DurationMS int64  `json:"duration"`   // since the request
	// Barrier is where the operation's barrier is, or between two attempts where it was last. Before the
	// first attempt it is that of the checkpoint in progress, or nil.
	Barrier *Barrier `json:"barrier,omitempty"`
	Text    string   `json:"text"`             // says all this
	Advice  []Hint   `json:"advice,omitempty"` // the alternatives to waiting
}

// Barrier names a subtask of the first vertex that has not acknowledged a checkpoint.
type Barrier struct {
	Checkpoint  uint64 `json:"checkpoint"`
	UID         string `json:"uid"` // of the first operator of the chain
	Subtask     int    `json:"subtask"`
	Host        string `json:"host"`
	TaskManager string `json:"taskmanager-id"`
	DurationMS  int64  `json:"duration"` // since the vertex's inputs have acknowledged the checkpoint
	// QueuedRecords estimates the records in flight to the subtask, some of which may be behind the
	// barrier. QueuedMS is how long they take at its present rate. Zero values are unknown.
	QueuedRecords uint64 `json:"queued-records,omitempty"`
	QueuedMS      int64  `json:"queued-ms,omitempty"`
	// TimersOf is the uid of the operator whose due windows or timers the barrier waits for, if any. That
	// is UID, or a later operator that takes no records meanwhile.
	TimersOf string `json:"timers-of,omitempty"`
}
