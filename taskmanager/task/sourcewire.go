package task

import (
	"fmt"
	"sync"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/exchange"
	"github.com/weirstream/weir/taskmanager/sourcecore"
)

// This file encodes the messages between an enumerator and its readers. Assignments are records,
// because the plan has their type and a snapshot may have them. The other messages are events, and
// reports are hints. These are never stored, and both ends run the same binary.

// assignmentOf returns the record for a message to one reader, if the message travels as a record.
func assignmentOf(reader int, m *sourcecore.Message) (a operator.Assignment, ok bool) {
	a = operator.Assignment{Reader: reader, Splits: m.Splits, NoMore: m.Kind == sourcecore.NoMoreSplits}
	return a, a.NoMore || m.Kind == sourcecore.Assignment
}

// assignedMessages is the inverse of assignmentOf.
func assignedMessages(a operator.Assignment) (all []*sourcecore.Message) {
	if len(a.Splits) > 0 {
		all = append(all, &sourcecore.Message{Kind: sourcecore.Assignment, Splits: a.Splits})
	}
	if a.NoMore {
		all = append(all, &sourcecore.Message{Kind: sourcecore.NoMoreSplits})
	}
	return all
}

// eventOf returns the event for a message that does not travel as a record.
func eventOf(m *sourcecore.Message) stream.Event {
	e := stream.Event{
		Time:   m.Time,
		Origin: stream.Origin{Operator: int32(m.WatermarkOp), Subtask: int32(m.HeldBy), IdleSince: m.IdleSince},
	}
	switch m.Kind {
	case sourcecore.Watermark:
		e.Kind = stream.WatermarkEvent
	case sourcecore.Idle:
		e.Kind = stream.IdleEvent
	case sourcecore.Resumed:
		e.Kind = stream.ResumeEvent
	default:
		return stream.Event{Kind: stream.PhaseEvent, Time: int64(m.Kind)}
	}
	return e
}

// messageOf is the inverse of eventOf.
func messageOf(e stream.Event) *sourcecore.Message {
	m := &sourcecore.Message{
		WatermarkOp: int(e.Origin.Operator), Time: e.Time, HeldBy: int(e.Origin.Subtask), IdleSince: e.Origin.IdleSince,
	}
	switch e.Kind {
	case stream.WatermarkEvent:
		m.Kind = sourcecore.Watermark
	case stream.IdleEvent:
		m.Kind = sourcecore.Idle
	case stream.ResumeEvent:
		m.Kind = sourcecore.Resumed
	default:
		return &sourcecore.Message{Kind: sourcecore.MessageKind(e.Time)}
	}
	return m
}

var reportCodec = sync.OnceValue(func() codec.Codec[sourcecore.Report] {
	c, err := codec.For[sourcecore.Report]()
	if err != nil {
		panic(fmt.Sprintf("weir: BUG: %v", err))
	}
	return c
})

func hintOf(r *sourcecore.Report) exchange.Hint {
	return exchange.Hint{Data: string(reportCodec().Append(nil, *r))}
}

// reportOf is the inverse of hintOf.
func reportOf(h exchange.Hint) (*sourcecore.Report, error) {
	r, err := codec.Whole(reportCodec(), []byte(h.Data))
	if err != nil {
		return nil, fmt.Errorf("decode the report of reader %d: %w", h.Subtask, err)
	}
	return &r, nil
}
