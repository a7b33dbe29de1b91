package sourcecore

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/stream/watermark"
)

// EnumeratorOptions describe the attempt of an enumerator's subtask.
type EnumeratorOptions struct {
	Readers int
	Load    Load
	// BacklogUnknown means that the answer to AskBacklog may miss splits. Splits then count as pending,
	// unless the connector has had none for a reader that still waits.
	BacklogUnknown bool
	// WatermarkPause is the least time between two watermarks.
	WatermarkPause time.Duration
}

// stage is the progress of an enumerator within a Turn, which has these parts:
//
//  1. assigning, if there is news: AskBacklog, AskSplits for each waiting reader, AskPhase, AskLoaded;
//  2. merging, if the watermark is due: AskBacklog.
type stage uint8

const (
	merging stage = iota
	assigning
	ended
)

// Enumerator is the core of an enumerator's subtask.
type Enumerator struct {
	o       EnumeratorOptions
	readers []remoteReader
	stage   stage
	news    bool // a reader has asked, or the connector has notified
	drained bool

	// While assigning.
	asked   int               // the reader of the last AskSplits
	backlog watermark.Backlog // splits are only taken from it, so its floor holds for all of them

	status    Status
	loading   bool // LoadAssigned is still to be sent
	phases    int  // number of PhaseAssigned messages
	finishing bool // the last of them is that of the current phase
	// finishedAfter is the last checkpoint that had started when all readers had finished the phase.
	// Records of the phase may follow its barrier, so it does not close the phase.
	finishedAfter stream.CheckpointID

	times    []*watermark.Source // by watermark operator
	outdated bool                // times may have changed since they were merged
	sentAt   time.Time           // of the last message about event time
	wait     time.Duration       // until a watermark is due, or a reader's grace period ends
}

// remoteReader is what an enumerator knows of a reader.
type remoteReader struct {
	last        Report
	waiting     bool // it has asked for a split, and not got one
	assignments int  // that were sent to it
}

// NewEnumerator returns an enumerator that no reader has asked yet.
func NewEnumerator(o EnumeratorOptions) *Enumerator {
	// A restored enumerator may have assigned its load, and then neither notifies nor is asked by a reader.
	news := o.Load == LoadDeclared
	return &Enumerator{o: o, readers: make([]remoteReader, o.Readers), loading: o.Load != NoLoad, news: news}
}

// Status implements Core.
func (c *Enumerator) Status() Status { return c.status }

// Wait returns the time from the last Turn until the enumerator needs another, or 0 if it needs none.
func (c *Enumerator) Wait() time.Duration { return c.wait }

// Step implements Core.
func (c *Enumerator) Step(now time.Time, e Event, dst []Effect) []Effect {
	if c.stage == ended {
		return dst
	}
	switch e.Kind {
	case Started:
	case Turn:
		return c.turn(now, dst)
	case Notified:
		c.news = true
		c.outdated = true
	case Drained:
		c.drained = true
	case PhaseClosed:
		if c.status.Finished && e.Checkpoint > c.finishedAfter && !e.Stopped && !c.drained {
			return c.openPhase(dst)
		}
	case Reported:
		c.noteReport(e.Reader, *e.Report)
		return c.finishPhase(e.Checkpoint, dst)
	case BacklogKnown:
		return c.noteBacklog(now, e.Backlog, dst)
	case SplitsKnown:
		dst = c.assign(now, e.Splits, dst)
		if e.None {
			return c.end(dst)
		}
		return c.askSplits(c.asked+1, dst)
	case LoadKnown:
		return c.noteLoad(now, e.Done, dst)
	case PhaseKnown:
		return c.notePhase(now, e.Done, dst)
	default:
		panic(fmt.Sprintf("weir: BUG: an enumerator got event %d", e.Kind))
	}
	return dst
}

func broadcast(dst []Effect, m Message) []Effect {
	return append(dst, Effect{Kind: Broadcast, Message: &m})
}

func (c *Enumerator) noteReport(reader int, report Report) {
	r := &c.readers[reader]
	if report.Requests != r.last.Requests {
		r.waiting = true
		c.news = true
	}
	if c.loading && report.CaughtUp {
		c.news = true
	}
	r.last = report
	for watermarkOp, times := range report.Times {
		if watermarkOp == len(c.times) {
			c.times = append(c.times, watermark.NewSource(len(c.readers)))
		}
		c.times[watermarkOp].Reported(reader, report.Assignments, times)
		c.outdated = true
	}
}

func (c *Enumerator) turn(now time.Time, dst []Effect) []Effect {
	switch {
	case c.drained:
		return c.end(dst)
	case c.news:
		c.news = false
		c.stage = assigning
		return c.askBacklog(now, dst)
	}
	return c.mergeIfDue(now, dst)
}

func (c *Enumerator) askBacklog(now time.Time, dst []Effect) []Effect {
	if len(c.times) == 0 { // the source has no event time
		return c.noteBacklog(now, watermark.Backlog{}, dst)
	}
	return append(dst, Effect{Kind: AskBacklog})
}

func (c *Enumerator) noteBacklog(now time.Time, b watermark.Backlog, dst []Effect) []Effect {
	if c.o.BacklogUnknown {
		refused := c.stage == merging && slices.ContainsFunc(c.readers, func(r remoteReader) bool { return r.waiting })
		b = watermark.Backlog{Pending: b.Pending || !refused, Floor: watermark.Min, ListedAt: b.ListedAt}
	}
	c.backlog = b
	if c.stage == assigning {
		return c.askSplits(0, dst)
	}
	c.outdated = false
	return c.sendTimes(now, dst)
}

// askSplits asks for the splits of the next waiting reader from the given one on. If there is none, it
// continues with the phase.
func (c *Enumerator) askSplits(from int, dst []Effect) []Effect {
	for c.asked = from; c.asked < len(c.readers); c.asked++ {
		if c.readers[c.asked].waiting {
			return append(dst, Effect{Kind: AskSplits, Reader: c.asked})
		}
	}
	return append(dst, Effect{Kind: AskPhase})
}

func (c *Enumerator) notePhase(now time.Time, assigned bool, dst []Effect) []Effect {
	if assigned && !c.finishing {
		c.phases++
		c.finishing = true
		dst = broadcast(dst, Message{Kind: PhaseAssigned})
	}
	if c.loading && c.o.Load == LoadDeclared {
		return append(dst, Effect{Kind: AskLoaded})
	}
	loaded := c.loading && !c.finishing && !slices.ContainsFunc(c.readers, remoteReader.mayAsk)
	return c.noteLoad(now, loaded, dst)
}

// mayAsk reports whether the reader is still busy, so that it may ask for a further split of the load.
func (r remoteReader) mayAsk() bool {
	return !r.waiting && (!r.last.CaughtUp || r.last.Assignments < r.assignments)
}

// assign sends splits to the reader of the last AskSplits.
func (c *Enumerator) assign(now time.Time, splits [][]byte, dst []Effect) []Effect {
	if len(splits) == 0 {
		return dst
	}
	r := &c.readers[c.asked]
	r.waiting = false
	r.assignments++
	for _, s := range c.times {
		s.Assigned(c.asked, c.backlog)
	}
	if slices.ContainsFunc(c.times, (*watermark.Source).Idle) {
		dst = c.sendTimes(now, dst) // Resumed must precede the splits
	}
	return append(dst, Effect{Kind: Send, Reader: c.asked, Message: &Message{Kind: Assignment, Splits: splits}})
}

func (c *Enumerator) noteLoad(now time.Time, done bool, dst []Effect) []Effect {
	if done {
		c.loading = false
		dst = broadcast(dst, Message{Kind: LoadAssigned})
	}
	return c.mergeIfDue(now, dst)
}

// end tells the readers that there are no more splits. A drain leaves the load incomplete.
func (c *Enumerator) end(dst []Effect) []Effect {
	c.stage = ended
	if c.loading && !c.drained {
		dst = broadcast(dst, Message{Kind: LoadAssigned})
	}
	dst = broadcast(dst, Message{Kind: NoMoreSplits})
	return append(dst, Effect{Kind: End})
}

// finishPhase asks for a checkpoint that closes the phase, if all readers have finished it.
func (c *Enumerator) finishPhase(started stream.CheckpointID, dst []Effect) []Effect {
	reading := func(r remoteReader) bool { return r.last.Phases < c.phases }
	if !c.finishing || c.status.Finished || slices.ContainsFunc(c.readers, reading) {
		return dst
	}
	c.finishedAfter = started
	c.status.Finished = true
	return append(dst, Effect{Kind: ReportStatus})
}

func (c *Enumerator) openPhase(dst []Effect) []Effect {
	results := make([][]byte, len(c.readers))
	for i, r := range c.readers {
		results[i] = r.last.PhaseResult
	}
	c.finishing = false
	c.status.Finished = false
	c.news = true
	c.outdated = true
	dst = append(dst, Effect{Kind: NextPhase, Results: results})
	dst = broadcast(dst, Message{Kind: PhaseOpened})
	return append(dst, Effect{Kind: ReportStatus})
}

func (c *Enumerator) mergeIfDue(now time.Time, dst []Effect) []Effect {
	c.stage = merging
	c.wait = 0
	for _, s := range c.times {
		left, expired := s.Tick(now)
		c.outdated = c.outdated || expired
		if left > 0 && (c.wait == 0 || left < c.wait) {
			c.wait = left
		}
	}
	if !c.outdated || len(c.times) == 0 {
		return dst
	}
	if left := c.o.WatermarkPause - now.Sub(c.sentAt); left > 0 {
		c.wait = left
		return dst
	}
	return c.askBacklog(now, dst)
}

// sendTimes tells all readers what has changed in the event time of the source.
func (c *Enumerator) sendTimes(now time.Time, dst []Effect) []Effect {
	for watermarkOp, s := range c.times {
		send := func(kind MessageKind) {
			c.sentAt = now
			dst = broadcast(dst, Message{Kind: kind, WatermarkOp: watermarkOp, Time: s.At(), HeldBy: s.HeldBy(), IdleSince: s.IdleSince()})
		}
		at := s.At()
		heldBy := s.HeldBy()
		idle := s.Idle()
		s.Tick(now)
		s.Merge(c.backlog)
		switch since, paused := s.TakePause(); {
		case idle && !s.Idle():
			send(Resumed)
		case paused && !s.Idle():
			// A reader without records forwards the watermarks after the pause too, so its consumers
			// must give their other inputs a grace period.
			dst = broadcast(dst, Message{Kind: Resumed, WatermarkOp: watermarkOp, Time: watermark.Max, IdleSince: since.UnixMilli()})
		}
		if at != s.At() || heldBy != s.HeldBy() {
			send(Watermark)
		}
		if !idle && s.Idle() {
			send(Idle)
		}
	}
	return dst
}
