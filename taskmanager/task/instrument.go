package task

import (
	"time"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// Instrument lets `weir chaos` pace a subtask, and hold it while a fault is injected. The loop calls
// the methods, which may block. An error fails the attempt.
type Instrument interface {
	// SetSource passes these fields of the subtask's connector.Reader, before Linked.
	SetSource(uid string, ends *bool, readOnly bool)
	// Linked is called before the operators are restored and opened.
	Linked(rt *operator.Runtime) error
	// BeforePoll returns how many records the source may read now.
	BeforePoll() (int, error)
	AfterPoll(records int)
	Prepared(id stream.CheckpointID) error
	// Commit calls commit, which commits the checkpoint in all operators.
	Commit(id stream.CheckpointID, terminal bool, commit func(stream.CheckpointID) error) error
}

// paceInterval is the time after which a source that may not read asks again.
const paceInterval = 10 * time.Millisecond

// pollPaced polls as far as the instrument allows. Only a reader that refuses small batches gets more room.
func (h *readerHead) pollPaced(in Instrument) (bool, time.Duration, error) {
	allowed, err := in.BeforePoll()
	if allowed == 0 || err != nil {
		return false, paceInterval, err
	}
	size := h.batchSize()
	if h.can.Batches != connector.BatchesFull {
		size = min(size, max(allowed, h.needs))
	}
	progress, wait, err := h.poll(size)
	in.AfterPoll(h.batch.size())
	return progress, wait, err
}
