package sourcecore

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

// Reason says whether a reader may poll, and why not.
type Reason uint8

// Values of Reason. If several apply, the first counts.
const (
	Ready           Reason = iota
	Stopped                // nothing may be emitted after a stop barrier
	Ended                  // the input has ended, or the source is drained
	Held                   // an operator needs other sources first; see job.SourceDependency
	AwaitingBarrier        // for a barrier at a commit, or for a join; see commits.go
	Ahead                  // other sources are far behind in event time
	AwaitingSplits         // the reader has asked its enumerator
	AwaitingInput          // until the connector notifies, or until a time
)

// Conditions are the reasons for a pause that any subtask may have, with or without a reader.
type Conditions struct{ Stopped, Ahead bool }

// ReaderOptions describe the attempt of a reader's subtask.
type ReaderOptions struct {
	Graph        *job.Graph
	Source       int  // index into the plan
	Enumerated   bool // the splits come from an enumerator
	WatermarkOps int  // number of operators in the chain that assign event time
	Load         Load
	Commits      bool // a sink needs barriers at the commits of the source

	// The restored state.
	Splits     int
	ReleasedBy []string

	// Unheld is for a subtask without a coordinator, whose caller decides in which order records come.
	Unheld bool
}

// Load says how the end of a table's load is found.
type Load uint8

// Values of Load.
const (
	NoLoad       Load = iota // nothing waits for it
	LoadDeclared             // the connector tells
	LoadObserved             // the connector can't tell; see catchup.go
)

// SourceTime is the event time of a source, as a reader has got it from the enumerator.
type SourceTime struct {
	At      int64
	Idle    bool
	HeldBy  int    // see watermark.Source.HeldBy
	Resumes uint64 // number of Resumed messages, which is the same in all readers
}

// Reader is the core of a reader's subtask.
type Reader struct {
	o ReaderOptions

	// state follows the results of the polls:
	//
	//	Ready ⇄ AwaitingInput
	//	Ready ⇄ AwaitingSplits
	//	Ready → Ended
	state   Reason
	until   time.Time // end of AwaitingInput; zero: until Notified
	drained bool

	status     Status
	releasedBy []string // uids of the operators that have held the source
	loading    bool     // the reader has all its splits of the load, and has not read them
	catchUp    catchUp
	phases     int // number of PhaseAssigned messages

	atCommit     bool // Event.AtCommit, as of the last turn or barrier
	missedCommit bool // the last barrier was not at a commit
	awaitsJoin   bool // a join has a backlog
	// lastBarrier is the last checkpoint that has started, and pausedAfter was that when the pause began.
	lastBarrier, pausedAfter stream.CheckpointID

	assigning bool     // the enumerator may still assign splits
	polled    bool     // there was a poll, so a reader without splits has asked for one
	fresh     bool     // no record has followed the last assignment
	splits    int      // number of splits that the reader has got since it last had none
	arriving  [][]byte // an assignment that waits for the answer to ObserveTimes

	times  []SourceTime // by watermark operator
	report Report
	sent   *Report
}

// NewReader returns a reader that is held for the operators that have not released it.
func NewReader(o ReaderOptions) *Reader {
	r := &Reader{
		o:         o,
		loading:   !o.Enumerated && o.Load != NoLoad,
		assigning: o.Enumerated,
		splits:    o.Splits,
		times:     slices.Repeat([]SourceTime{{At: watermark.Min}}, o.WatermarkOps),
	}
	for _, h := range o.Graph.SourceDependencies {
		uid := o.Graph.Plan.Operators[h.Operator].Uid
		switch {
		case o.Unheld || !slices.Contains(h.Held, o.Source):
		case slices.Contains(o.ReleasedBy, uid):
			r.releasedBy = append(r.releasedBy, uid)
		default:
			r.status.HeldFor = append(r.status.HeldFor, uint32(h.Operator))
		}
	}
	return r
}

// MayPoll returns Ready if the reader may poll, and otherwise the reason why not. wait is the time
// after which that reason ends by itself, or 0.
func (r *Reader) MayPoll(now time.Time, c Conditions) (reason Reason, wait time.Duration) {
	switch {
	case c.Stopped:
		return Stopped, 0
	case r.state == Ended || r.drained && !r.inTransaction():
		return Ended, 0
	case r.Held():
		return Held, 0
	case r.status.Finished:
		return AwaitingBarrier, 0
	case c.Ahead && !r.drained:
		return Ahead, 0
	case r.state != AwaitingInput || r.until.IsZero():
		return r.state, 0
	case now.Before(r.until):
		return AwaitingInput, r.until.Sub(now)
	}
	return Ready, 0
}

// Held reports whether the source must emit neither records nor watermarks yet.
func (r *Reader) Held() bool { return len(r.status.HeldFor) > 0 }

// Drained reports whether the source was told to end where it is.
func (r *Reader) Drained() bool { return r.drained }

// Status implements Core.
func (r *Reader) Status() Status { return r.status }

// ReleasedBy returns the state for a snapshot; see ReaderOptions.
func (r *Reader) ReleasedBy() []string { return r.releasedBy }

// Input describes the connector after its last poll. state is Ready, Ended, AwaitingSplits or
// AwaitingInput. quiet means that the connector does not know when it will have more records. splits
// is the number of splits that it has got since it last had none.
func (r *Reader) Input() (state Reason, quiet bool, splits int) {
	return r.state, r.state == AwaitingInput && r.until.IsZero(), r.splits
}

// SourceTime returns the event time of the whole source for a watermark operator. It is valid while
// the enumerator is assigning splits.
func (r *Reader) SourceTime(watermarkOp int) (t SourceTime, assigning bool) {
	return r.times[watermarkOp], r.assigning
}

// Watermark returns the watermark that a watermark operator may send, as of the last TimesObserved.
func (r *Reader) Watermark(watermarkOp int) (at int64, idle bool) {
	own := r.report.Times[watermarkOp]
	if !r.assigning {
		return own.Watermark()
	}
	// The enumerator may not know yet that a split is active again.
	source := r.times[watermarkOp]
	return min(source.At, own.Limit()), source.Idle && own.Idle
}

// Step implements Core.
func (r *Reader) Step(now time.Time, e Event, dst []Effect) []Effect {
	switch e.Kind {
	case Started:
		if r.Held() {
			dst = append(dst, Effect{Kind: ReportStatus})
		}
	case Turn:
		r.atCommit = e.AtCommit
		return r.turn(r.awaitBarrier(dst))
	case BarrierSent:
		r.atCommit = e.AtCommit
		r.lastBarrier = e.Checkpoint
		r.missedCommit = r.o.Commits && !r.AtCommit()
		return r.awaitBarrier(dst)
	case BacklogPassed:
		r.awaitsJoin = true // the next Turn knows whether the reader is at a commit
	case Notified:
		r.wake(AwaitingInput)
		r.wake(AwaitingSplits)
	case SplitsPaused:
		r.wake(AwaitingInput)
	case Drained:
		r.drained = true
	case PhaseClosed:
		return r.release(e.Released, r.joinsCaughtUp(e.Checkpoint, dst))
	case Received:
		return r.receive(e.Message, dst)
	case Polled:
		return r.notePoll(now, e.Poll, e.Records, dst)
	case TimesObserved:
		r.report.Times = append(r.report.Times[:0], e.Times...)
		dst = r.sendReport(dst)
		return r.addSplits(e.ActiveSplits, dst)
	case LoadKnown:
		dst = r.noteLoad(e.Done, dst)
		return r.finishPhase(dst)
	case ResultKnown:
		r.report.Phases = r.phases
		r.report.PhaseResult = e.Result
		return append(dst, Effect{Kind: ObserveTimes})
	default:
		panic(fmt.Sprintf("weir: BUG: a reader got event %d", e.Kind))
	}
	return dst
}

// wake makes the reader Ready if it is in the given state.
func (r *Reader) wake(from Reason) {
	if r.state == from {
		r.state = Ready
	}
}

// turn checks whether the load or the phase has ended.
func (r *Reader) turn(dst []Effect) []Effect {
	switch {
	case r.state == Ended || r.drained || r.Held():
		return dst
	case r.loading && r.o.Load == LoadObserved:
		dst = r.noteLoad(r.report.CaughtUp, dst)
	case r.loading:
		return append(dst, Effect{Kind: AskLoaded})
	}
	return r.finishPhase(dst)
}

func (r *Reader) noteLoad(done bool, dst []Effect) []Effect {
	if !done {
		return dst
	}
	r.loading = false
	r.status.Loaded = true
	return append(dst, Effect{Kind: ReportStatus})
}

func (r *Reader) finishPhase(dst []Effect) []Effect {
	if r.report.Phases < r.phases && r.state == AwaitingSplits {
		return append(dst, Effect{Kind: AskResult})
	}
	return dst
}

// release ends the holds of the given operators. A drained source stays held, because a job may
// continue from the drain's savepoint.
func (r *Reader) release(operators []uint32, dst []Effect) []Effect {
	if r.drained {
		return dst
	}
	released := r.status.release(operators)
	if len(released) == 0 {
		return dst
	}
	for _, index := range released {
		r.releasedBy = append(slices.Clip(r.releasedBy), r.o.Graph.Plan.Operators[index].Uid)
	}
	return append(dst, Effect{Kind: ReportStatus})
}

func (r *Reader) receive(m *Message, dst []Effect) []Effect {
	switch m.Kind {
	case Assignment:
		// The watermark operators must see that a split has ended before its ID is used again.
		r.arriving = m.Splits
		return append(dst, Effect{Kind: ObserveTimes})
	case NoMoreSplits:
		r.wake(AwaitingSplits)
		if r.assigning {
			r.assigning = false
			return append(dst, Effect{Kind: EndSplits})
		}
	case LoadAssigned:
		r.loading = true
	case PhaseAssigned:
		r.phases++
	case PhaseOpened:
		r.report.PhaseResult = nil
		return append(dst, Effect{Kind: NextPhase}, Effect{Kind: ObserveTimes})
	case Watermark:
		r.times[m.WatermarkOp].At = m.Time
		r.times[m.WatermarkOp].HeldBy = m.HeldBy
	case Idle:
		r.times[m.WatermarkOp].Idle = true
	case Resumed:
		r.times[m.WatermarkOp].Idle = false
		r.times[m.WatermarkOp].Resumes++
		return append(dst, Effect{Kind: Resume, Message: m})
	}
	return dst
}

// addSplits passes an arriving assignment to the connector, which has that many active splits.
func (r *Reader) addSplits(active int, dst []Effect) []Effect {
	splits := r.arriving
	if len(splits) == 0 {
		return dst
	}
	r.arriving = nil
	if active == 0 {
		r.splits = 0
	}
	r.splits += len(splits)
	r.fresh = true
	r.report.Assignments++
	r.report.CaughtUp = false
	r.catchUp = catchUp{}
	if r.o.Load != NoLoad && r.until.IsZero() { // only a poll shows that the new splits are empty
		r.wake(AwaitingInput)
	}
	r.wake(AwaitingSplits)
	return append(dst, Effect{Kind: AddSplits, Splits: splits})
}

func (r *Reader) notePoll(now time.Time, p operator.Polled, records int, dst []Effect) []Effect {
	r.polled = true
	r.until = time.Time{}
	switch {
	case p.Status == operator.PollMore:
		r.state = Ready
	case p.Status == operator.PollWait:
		r.state = AwaitingInput
		if p.Wake > 0 {
			r.until = now.Add(p.Wake)
		}
	case p.Status == operator.PollIdle && r.assigning:
		r.state = AwaitingSplits
		r.report.Requests++
	case p.Status == operator.PollIdle && !r.o.Enumerated:
		r.state = AwaitingInput
	default:
		r.state = Ended
	}
	// A split may end before the watermark operators are asked again, so its first records are
	// reported immediately.
	news := r.state == AwaitingSplits
	if r.fresh && records > 0 {
		r.fresh = false
		news = true
	}
	switch {
	case r.o.Load == NoLoad || r.report.CaughtUp:
	case r.catchUp.polled(now, p, records):
		r.report.CaughtUp = true
		news = true
	case r.until.IsZero():
		r.until = now.Add(quietPeriod) // only another poll shows that the reader is still quiet
	}
	if news {
		return append(dst, Effect{Kind: ObserveTimes})
	}
	return dst
}

// sendReport sends the report if it has changed. It is called only with fresh times, which cover all
// assignments that the report counts.
func (r *Reader) sendReport(dst []Effect) []Effect {
	if !r.assigning || !r.polled || r.sent != nil && r.sent.equal(r.report) {
		return dst
	}
	r.sent = new(r.report)
	r.sent.Times = slices.Clone(r.report.Times)
	return append(dst, Effect{Kind: SendReport, Report: r.sent})
}
