package api

// Copies describes the standby copies of a job with the setting state.standby-copies=1. A copy has the
// files of the newest checkpoint for the keyed subtasks of one slot, on another host.
type Copies struct {
	// BehindMS is the largest value among the copies in Slots.
	BehindMS int64 `json:"behind"`
	// RemainingBytes is what the copies have yet to download, as far as their hosts have reported it.
	RemainingBytes uint64 `json:"remaining-bytes"`
	// Uncovered lists the hosts whose loss would need a download, sorted by name. The job is covered if
	// it is empty, unless the job waits for slots.
	Uncovered []UncoveredHost `json:"uncovered"`
	// Text says in one sentence whether the job is covered, and how far its copies are behind.
	Text string `json:"text"`
	// Slots has the copy of each slot with keyed subtasks. A Flow omits it.
	Slots []Copy `json:"slots,omitempty"`
}

// Copy is the standby copy of the keyed subtasks with one index.
type Copy struct {
	Subtask int `json:"subtask"`
	// Host and TaskManager say where the copy is kept. They are "" if it has no place.
	Host        string `json:"host"`
	TaskManager string `json:"taskmanager"`
	WorkerPID   int    `json:"worker-pid,omitempty"` // of the process that keeps the copy
	// Checkpoint is the last checkpoint of which the copy has had all files, or 0.
	Checkpoint uint64 `json:"checkpoint"`
	// BehindMS is the time for which the copy has lacked files of a completed checkpoint.
	BehindMS int64 `json:"behind"`
	// LackingBytes is an upper bound for the download after the loss of the subtasks' host: the size of the
	// files that were written after Checkpoint, or that the copy has lost.
	LackingBytes uint64 `json:"lacking-bytes"`
}

// UncoveredHost is a host whose loss would make a job download state.
type UncoveredHost struct {
	Host string `json:"host"`
	// Reason is one of these:
	//
	//	no-host        no other host can keep a copy
	//	no-disk        the copy does not fit on the disk of its host
	//	no-free-slot   the host of the copy has no slot for the subtasks
	//	building       the copy is not complete yet
	//	behind         the copy has lacked files for 30 s, or more than a tenth of its state for 5 s
	//
	// If the copies of a host have several reasons, it is the first in this list.
	Reason string `json:"reason"`
	// Text says this in a sentence, with the remedy if there is one.
	Text string `json:"text"`
}
