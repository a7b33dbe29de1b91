package coordinator

import "fmt"

// Cause is the reason why a checkpoint failed.
type Cause uint8

// The causes of a failed checkpoint.
const (
	Expired        Cause = iota + 1 // acks were missing at the timeout
	SubtaskRefused                  // a subtask declined, or sent an invalid ack
	MetadataLost                    // _metadata could not be written
	PointerRefused                  // the HA store refused the transaction that completes it
	AttemptLost                     // a participating subtask was lost
	JobOver                         // the job ended or the coordinator was stopped
	Superseded                      // a newer checkpoint got all its acks first
	GaveWay                         // a periodic checkpoint had waited long enough for this savepoint
	Displaced                       // another request had waited long enough for this savepoint
	GivenUp                         // its request was withdrawn
)

// String returns the name of the cause in the checkpoint history.
func (c Cause) String() string {
	switch c {
	case Expired:
		return "expired"
	case SubtaskRefused:
		return "declined"
	case MetadataLost:
		return "metadata-not-written"
	case PointerRefused:
		return "pointer-not-committed"
	case AttemptLost:
		return "attempt-lost"
	case JobOver:
		return "job-over"
	case Superseded:
		return "superseded"
	case GaveWay:
		return "gave-way"
	case Displaced:
		return "displaced"
	case GivenUp:
		return "withdrawn"
	}
	return fmt.Sprintf("cause-%d", uint8(c))
}

// counts reports whether the failure counts against TolerableFailures. As in Flink, failures of the
// checkpoint itself count; the loss of a task does not.
func (c Cause) counts() bool {
	switch c {
	case Expired, SubtaskRefused, MetadataLost, PointerRefused:
		return true
	}
	return false
}

// retries reports whether the requests of a checkpoint that has failed for this cause are queued
// again. That is so if the failure says nothing about the next checkpoint, as after a lost attempt.
func (c Cause) retries() bool { return !c.counts() && c != JobOver }
