package sources

import (
	"slices"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream/watermark"
	"github.com/weirstream/weir/taskmanager/sourcecore"
)

// enumerator assigns the splits of the table or of the stream.
type enumerator struct {
	*subtask
	left      [][]byte // in the order of their phases
	phase     int
	lastPhase int
	hesitates bool // it may withhold a split until it has notified
	notifies  bool // it has had nothing for a reader
}

func newEnumerator(s *subtask, from *snapshot) (head, sourcecore.Core) {
	in := s.w.input
	e := &enumerator{subtask: s, left: from.splits[s.operator]}
	o := sourcecore.EnumeratorOptions{Readers: len(s.outputs), WatermarkPause: 4 * stepTime}
	if s.operator == tableEnumerator {
		e.phase = from.phase
		e.lastPhase = in.phases - 1
		o.Load = in.load
	} else {
		o.BacklogUnknown = in.backlogUnknown
	}
	e.hesitates = o.Load != sourcecore.LoadObserved && !o.BacklogUnknown
	return e, sourcecore.NewEnumerator(o)
}

func (e *enumerator) step() {
	if e.notifies && (e.hasSplit() || e.exhausted()) && e.w.rng.IntN(8) == 0 {
		e.notifies = false
		e.handle(sourcecore.Event{Kind: sourcecore.Notified})
	}
	for reader, c := range e.outputs {
		if c.report != nil && e.w.rng.IntN(2) == 0 {
			e.handle(sourcecore.Event{Kind: sourcecore.Reported, Reader: reader, Report: c.report, Checkpoint: e.barriers.LastAligned()})
			c.report = nil
		}
	}
	e.handle(sourcecore.Event{Kind: sourcecore.Turn})
}

func (e *enumerator) hasSplit() bool {
	return len(e.left) > 0 && e.w.input.records[e.left[0][0]].phase == e.phase
}

func (e *enumerator) loaded() bool { return len(e.left) == 0 && e.phase == e.lastPhase }

func (e *enumerator) exhausted() bool {
	in := e.w.input
	return e.loaded() && (e.operator == streamEnumerator || in.load == sourcecore.NoLoad || in.streamBegun)
}

func (e *enumerator) execute(f sourcecore.Effect) (answer sourcecore.Event) {
	switch f.Kind {
	case sourcecore.Send:
		e.emit(f.Reader, item{message: f.Message})
	case sourcecore.Broadcast:
		e.broadcast(item{message: f.Message})
	case sourcecore.End:
		e.end()
	case sourcecore.NextPhase:
		e.w.checkPhase(e.phase, f.Results)
		e.phase++
	case sourcecore.AskBacklog:
		b := watermark.Backlog{Pending: len(e.left) > 0 && e.w.mutant != IgnoreBacklog, Floor: watermark.Max, ListedAt: watermark.Max}
		for _, split := range e.left {
			b.Floor = min(b.Floor, e.w.input.records[split[0]].time-1)
		}
		b.Pending = b.Pending && !e.w.input.backlogUnknown
		answer = sourcecore.Event{Kind: sourcecore.BacklogKnown, Backlog: b}
	case sourcecore.AskSplits:
		answer = sourcecore.Event{Kind: sourcecore.SplitsKnown, None: e.exhausted()}
		if !e.hasSplit() || e.hesitates && e.w.rng.IntN(4) == 0 {
			e.notifies = true
			break
		}
		answer.Splits = e.left[:1]
		e.left = e.left[1:]
	case sourcecore.AskLoaded:
		answer = sourcecore.Event{Kind: sourcecore.LoadKnown, Done: e.loaded()}
	case sourcecore.AskPhase:
		answer = sourcecore.Event{Kind: sourcecore.PhaseKnown, Done: !e.hasSplit() && e.phase < e.lastPhase}
	}
	return answer
}

func (e *enumerator) addTo(to *snapshot) {
	to.splits[e.operator] = e.left
	if e.operator == tableEnumerator {
		to.phase = e.phase
	}
}

// reader reads its splits one after the other. That of the stream also has one
// watermark operator.
type reader struct {
	*subtask
	core     *sourcecore.Reader
	splits   [][]byte
	result   []byte // the rows that it has read in this phase
	notifies bool   // it has returned PollWait without a time
	paused   bool   // its last poll has returned PollWait
	held     bool

	low, high int64 // watermarks of the first split, and of all that it has read
	sent      int64
}

func newReader(s *subtask, from *snapshot) (head, sourcecore.Core) {
	r := &reader{subtask: s, low: watermark.Min, high: watermark.Min, sent: watermark.Min}
	for _, split := range from.splits[s.operator] {
		if s.owns(split[0]) {
			r.splits = append(r.splits, split)
		}
	}
	o := sourcecore.ReaderOptions{Graph: s.w.leader.graph, Source: s.operator, Enumerated: true, Splits: len(r.splits)}
	if s.operator == tableReader {
		o.Load = s.w.input.load
		r.result = s.share(from.results)
	} else {
		o.WatermarkOps = 1
		o.ReleasedBy = from.releasedBy
	}
	r.core = sourcecore.NewReader(o)
	r.held = r.core.Held()
	return r, r.core
}

func (r *reader) step() {
	w := r.w
	if r.held && !r.core.Held() {
		r.held = false
		w.checkRelease()
	}
	if r.notifies && w.rng.IntN(8) == 0 {
		r.notifies = false
		r.handle(sourcecore.Event{Kind: sourcecore.Notified})
	}
	if r.operator == streamReader && !r.held && w.rng.IntN(2) == 0 {
		r.handle(r.times())
		if at, _ := r.core.Watermark(0); at > r.sent {
			w.Watermarks++
			r.sent = at
		}
	}
	r.handle(sourcecore.Event{Kind: sourcecore.Turn})
	switch reason, _ := r.core.MayPoll(w.now(), sourcecore.Conditions{}); reason {
	case sourcecore.Ready:
		p, records := r.poll()
		r.handle(sourcecore.Event{Kind: sourcecore.Polled, Poll: p, Records: records})
	case sourcecore.Ended:
		r.end()
	}
}

func (r *reader) poll() (p operator.Polled, records int) {
	w := r.w
	if len(r.splits) == 0 {
		return operator.Polled{Status: operator.PollIdle}, 0
	}
	r.paused = !r.paused && w.rng.IntN(8) == 0
	if r.paused {
		r.notifies = w.rng.IntN(2) == 0
		if r.notifies {
			return operator.Polled{Status: operator.PollWait}, 0
		}
		return operator.Polled{Status: operator.PollWait, Wake: 10 * stepTime}, 0
	}
	id := r.splits[0][0]
	w.checkOnTime(id, r.sent)
	r.emit(int(id)%len(r.outputs), item{record: id})
	r.result = append(r.result, id)
	r.low = w.input.records[id].time
	r.high = max(r.high, r.low)
	r.splits[0] = r.splits[0][1:]
	if len(r.splits[0]) == 0 {
		r.splits = r.splits[1:]
		r.low = watermark.Min
	}
	return operator.Polled{Status: operator.PollMore}, 1
}

func (r *reader) times() sourcecore.Event {
	e := sourcecore.Event{Kind: sourcecore.TimesObserved, ActiveSplits: len(r.splits)}
	if r.operator == tableReader {
		return e
	}
	report := watermark.Report{Low: watermark.Min, High: r.high, EmptyAt: watermark.Min}
	switch len(r.splits) {
	case 0:
		report.Low = watermark.Max
	case 1:
		report.Low = r.low
	}
	e.Times = append(e.Times, report)
	return e
}

func (r *reader) execute(f sourcecore.Effect) (answer sourcecore.Event) {
	switch f.Kind {
	case sourcecore.SendReport:
		r.inputs[0].report = f.Report
	case sourcecore.AddSplits:
		r.splits = append(r.splits, f.Splits...)
	case sourcecore.NextPhase:
		r.result = nil
	case sourcecore.ObserveTimes:
		answer = r.times()
	case sourcecore.AskLoaded:
		answer = sourcecore.Event{Kind: sourcecore.LoadKnown, Done: len(r.splits) == 0 || r.w.mutant == AssumeLoaded}
	case sourcecore.AskResult:
		answer = sourcecore.Event{Kind: sourcecore.ResultKnown, Result: slices.Clone(r.result)}
	}
	return answer
}

func (r *reader) addTo(to *snapshot) {
	to.splits[r.operator] = append(to.splits[r.operator], r.splits...)
	if r.operator == tableReader {
		to.results = append(to.results, r.result...)
	} else {
		to.releasedBy = append(to.releasedBy, r.core.ReleasedBy()...)
	}
}
