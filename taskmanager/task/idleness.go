package task

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// This file handles the end of an idleness.
//
// The records of a source reach a subtask on several channels. When the source is active again, its
// new watermark on one channel must not pass its records on another that still looks idle. So the
// source first sends a ResumeEvent, which takes every path, like a barrier. A subtask forwards the
// first copy immediately, so that on each channel a copy precedes all that the source has sent later.
// From the first copy on, each channel that still owes its copy counts as active.

// channelTime is the event time of an input channel, besides its watermark.
type channelTime struct {
	idles int  // number of IdleEvents so far
	idle  bool // the last event of event time was one
	table bool // its events are ignored; see job.Graph.IsTable
	// idleness is the longest one of the watermark operators that lead to the channel.
	idleness time.Duration
	// Late records are due to the idleness that resumed has ended, until the watermark of the channel
	// is above behind. resumed is nil otherwise.
	resumed *stream.Origin
	behind  int64
}

// resumer identifies the sender of ResumeEvents, as in stream.Origin.
type resumer struct{ operator, subtask int32 }

// idleEvent returns the IdleEvent that the subtask sends in this turn.
func (t *Task) idleEvent() stream.Event {
	return stream.Event{Kind: stream.IdleEvent, Time: t.rt.Turn.UnixMilli()}
}

// channelResumed handles a ResumeEvent of channel ch.
func (t *Task) channelResumed(ch int, ev stream.Event) {
	e := &t.time
	ev.Origin.Reached = max(ev.Origin.Reached, e.inputs.At())
	from := ev.Origin
	if sender := (resumer{from.Operator, from.Subtask}); from.Number > e.resumed[sender] {
		e.resumed[sender] = from.Number
		paths := pathsFrom(t.o.Graph, int(from.Operator))
		for other := range t.gate.Channels() {
			_, producer := t.gate.ChannelInput(other)
			if p := paths[t.edgeOf(other).FromOperator]; p == toAll ||
				p == toSameIndex && (from.Subtask == allSubtasks || int(from.Subtask) == producer.Index) {
				e.inputs.Expect(other)
			}
		}
		if t.chain[0].timeKeeper == nil {
			t.startGraceAfterPause(paths, time.UnixMilli(from.IdleSince))
			t.sendTime(t.chain[0], ev)
			e.idle = false
		}
	}
	e.inputs.Resume(ch)
	// The watermark that has passed the split may still be on its way, on other channels of this
	// subtask or of an earlier one. Origin.Reached includes that watermark.
	if at := max(from.Reached, e.inputs.Of(ch)); at > ev.Time {
		c := &e.channels[ch]
		if c.resumed != nil {
			at = max(at, c.behind)
		}
		c.resumed = &from
		c.behind = at
	}
	t.inputsChanged(true)
}

// path says which subtasks of an operator forward the events of one subtask of a watermark
// operator.
type path uint8

const (
	toNone path = iota
	toSameIndex
	toAll
)

// pathsFrom returns the path from a watermark operator to each operator of the plan.
func pathsFrom(g *job.Graph, watermarkOp int) []path {
	ops := g.Plan.Operators
	paths := make([]path, len(ops))
	paths[watermarkOp] = toSameIndex
	for i := watermarkOp + 1; i < len(ops); i++ {
		if len(ops[i].KeySchema) == 0 && ops[i].GetEventTime() {
			continue // another watermark operator
		}
		for _, in := range ops[i].Inputs {
			paths[i] = max(paths[i], paths[in.From])
		}
		if slices.ContainsFunc(g.Edges, func(e job.Edge) bool {
			return e.ToOperator == i && paths[e.FromOperator] != toNone && e.Distribution != metapb.Distribution_DISTRIBUTION_FORWARD
		}) {
			paths[i] = toAll
		}
	}
	return paths
}

// combining is the state of an operator with Operator.Combines. It may combine only records that no
// consumer finds late. A consumer's watermark is not above the operator's, except after a restore or
// an idleness. So the operator then combines nothing until each consumer has reported its watermark.
type combining struct {
	idles   int   // number of IdleEvents sent, which identifies the reports that count
	missing int   // number of consumers that have yet to report
	highest int64 // of their watermarks
}

// suspendCombining makes in treat each record as possibly late, until resumeCombining.
func (t *Task) suspendCombining(in *instance) {
	t.rt.Fail(in.flush[0].Flush())
	in.combining.missing, in.combining.highest = in.outputs[0].Stats().Channels, watermark.Min
	in.resume[0].ResumeWatermark(watermark.Max)
	if !slices.Contains(t.time.suspended, in) {
		t.time.suspended = append(t.time.suspended, in)
	}
}

// reportWatermark sends the highest watermark of the subtask's key groups to the producer of ch, if
// that combines records. The channel must be active, so that the watermark can advance only as far as
// the producer's.
func (t *Task) reportWatermark(ch int) {
	if t.o.Program.Operators[t.edgeOf(ch).FromOperator].Combines {
		highest := max(t.time.inputs.At(), t.time.groups.highest())
		at := binary.LittleEndian.AppendUint64(nil, uint64(highest))
		t.gate.Send(ch, exchange.Hint{Want: t.time.channels[ch].idles, Data: string(at)})
	}
}

// resumeCombining reads the reports of in's consumers. It returns true when it has them all.
func resumeCombining(in *instance) bool {
	c := in.combining
	for _, h := range in.outputs[0].Hints() {
		if h.Want == c.idles {
			c.missing--
			c.highest = max(c.highest, int64(binary.LittleEndian.Uint64([]byte(h.Data))))
		}
	}
	if c.missing == 0 {
		in.resume[0].ResumeWatermark(max(in.reached, c.highest))
	}
	return c.missing == 0
}

// idleCause returns the idleness that makes the records of channel ch late, or nil.
func (t *Task) idleCause(ch int) *stream.Origin {
	if ch == exchange.Restored {
		return nil
	}
	return t.time.channels[ch].resumed
}

// countIdleLoss attributes the records that were dropped since lateCounter was at before.
func (t *Task) countIdleLoss(cause *stream.Origin, before uint64) {
	n := t.meter.count(lateCounter) - before
	if n == 0 {
		return
	}
	source := t.o.Graph.Plan.Operators[cause.Operator]
	for source.Kind != metapb.OperatorKind_OPERATOR_KIND_SOURCE && len(source.Inputs) == 1 {
		source = t.o.Graph.Plan.Operators[source.Inputs[0].From]
	}
	losses := slices.Clone(t.meter.own.idleLosses) // published messages must not change
	i := slices.IndexFunc(losses, func(l *weirpb.IdleLoss) bool { return l.Source == source.Uid })
	if i < 0 {
		i, losses = len(losses), append(losses, &weirpb.IdleLoss{SinceMs: cause.IdleSince})
		t.rt.Log.Warn("records are late because their source was idle", "source", source.Uid, "since", time.UnixMilli(cause.IdleSince))
	}
	losses[i] = &weirpb.IdleLoss{Source: source.Uid, SinceMs: losses[i].SinceMs, Records: losses[i].Records + n}
	t.meter.own.idleLosses = losses
}
