package sourcecore

import (
	"bytes"
	"slices"

	"github.com/weirstream/weir/stream/watermark"
)

// MessageKind is the kind of a Message.
type MessageKind uint8

// Values of MessageKind.
const (
	Assignment    MessageKind = iota + 1 // the reader gets Splits
	NoMoreSplits                         // no further split will be assigned to any reader
	LoadAssigned                         // all splits of the load are assigned
	PhaseAssigned                        // all splits of the current phase are assigned
	PhaseOpened                          // the next phase begins
	Watermark                            // the source's watermark is Time, and waits for HeldBy
	Idle                                 // the source is idle
	Resumed                              // the source was idle from IdleSince on, or only quiet if Time is watermark.Max
)

// Message is sent by an enumerator to its readers.
type Message struct {
	Kind   MessageKind
	Splits [][]byte
	// WatermarkOp is the index of the operator that a message about event time is for, among those
	// that assign event time in the reader's chain.
	WatermarkOp int
	Time        int64
	HeldBy      int // see watermark.Source.HeldBy
	IdleSince   int64
}

// Report is sent by a reader to its enumerator. It replaces all earlier reports, which may be lost.
// The numbers count from the start of the attempt.
type Report struct {
	Requests    int  // for splits
	Assignments int  // that the reader has received
	CaughtUp    bool // see catchUp
	Phases      int  // that it has finished
	PhaseResult []byte
	Times       []watermark.Report // by watermark operator
}

func (r Report) equal(o Report) bool {
	return r.Requests == o.Requests && r.Assignments == o.Assignments && r.CaughtUp == o.CaughtUp &&
		r.Phases == o.Phases && bytes.Equal(r.PhaseResult, o.PhaseResult) && slices.Equal(r.Times, o.Times)
}

// Status is what a subtask reports to the coordinator; see coordinator.PhaseReported.
type Status struct {
	HeldFor  []uint32 // indices into the plan; the slice is never modified
	Loaded   bool
	Finished bool
}

// release removes the given operators from HeldFor, and returns those that were in it.
func (s *Status) release(operators []uint32) (released []uint32) {
	var left []uint32
	for _, index := range s.HeldFor {
		if slices.Contains(operators, index) {
			released = append(released, index)
		} else {
			left = append(left, index)
		}
	}
	s.HeldFor = left
	return released
}
