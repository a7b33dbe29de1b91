package operator

import (
	"time"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Asynchronous is implemented by operators that emit the results of a record after Receive
// has returned, and take other records in the meantime. The subtask's loop calls these
// methods between batches; none of them may block.
type Asynchronous interface {
	// Room reports whether the operator can take another record now. When it no longer can,
	// the operator raises Runtime.Attention.
	Room() bool
	// Pending reports whether there are records whose results have not been emitted.
	Pending() bool
	// Advance emits results that have become ready, about a batch at most, and reports
	// whether there were any.
	Advance() (progress bool)
	// Hold takes an event of event time, which must not overtake the records before it. The
	// operator passes e on once the results of all records before it have been emitted, in
	// the order of the calls. For that it calls the function that it got when it was
	// registered.
	Hold(e stream.Event)
}

// Request is a record in a snapshot that waits for its result.
type Request[T any] struct {
	Record T
	Time   int64 // event time, NoTime if it has none
}

// Asking holds the options of an asynchronous operator.
type Asking struct {
	// Ordered emits results in the order of the records. Without it results only keep their
	// place relative to watermarks.
	Ordered bool
	// Capacity is the highest number of open requests.
	Capacity int
	// Timeout limits the time of a request, including its retries; 0 means no limit.
	Timeout time.Duration
	// Attempts is the highest number of calls for a request. Backoff is the pause after the
	// first failure; each further pause is twice as long, up to MaxBackoff.
	Attempts            int
	Backoff, MaxBackoff time.Duration
}

// Requests declares the state of an asynchronous operator on records of type T. It is used
// by the runtime.
func (s *Setup) Requests[T any]() *OperatorList[Request[T]] {
	return listOf[Request[T]](s, requestsName, metapb.StateKind_STATE_KIND_SPLIT_LIST, OfRecords)
}
