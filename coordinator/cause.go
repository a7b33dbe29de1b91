package coordinator

import "fmt"

// Cause is the reason why a checkpoint failed.
type Cause uint8

// The causes of a failed checkpoint.
const (
	Expired        Cause = iota + 1 // acks were missing at the timeout
	SubtaskRefused                  // a subtask declined, or sent an invalid ack
	MetadataLost                    // _metadata could not be written
	PointerRefused                  // the HA store refused the transaction that writes the pointer
	AttemptLost                     // a participating subtask was lost
	JobOver                         // the job ended or the coordinator was stopped
	Superseded                      // a newer checkpoint got all its acks first
	GaveWay                         // this savepoint had delayed a periodic checkpoint for too long
	Displaced                       // this savepoint had delayed another request for too long
	GivenUp                         // a client withdrew the request for this checkpoint
)

// String returns the name under which the checkpoint history shows the cause.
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

// retries reports whether a checkpoint's requests are always tried again after the checkpoint has
// failed with this cause. The result is true if the job continues and the checkpoint itself was not
// at fault, for example if a subtask was lost. For the other causes, retryOrReject decides
// separately for each request.
func (c Cause) retries() bool { return !c.counts() && c != JobOver }
