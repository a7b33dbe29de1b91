package joining

import (
	"slices"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// StepSize is the number of partners that a row of a table is joined with in one step. Only tests change it.
var StepSize = stream.MaxBatch

// maxBacklog is the number of rows in a Backlog at which its subtask takes no more records. Each
// checkpoint stores all of them.
const maxBacklog = 4096

// Row identifies a row of a table in a join of tables. NB: persisted; fields may be added.
type Row struct {
	Hash    uint64 // of JoinKey
	JoinKey string // encoded
	Right   bool   // it is a row of the right table
	Key     string // encoded; empty if JoinKey is the row's key
}

// unfinished is a row whose change has not reached all its partners. NB: persisted; fields may be added.
type unfinished struct {
	Row  Row
	Time int64  // the event time of the change
	From []byte // the position among the partners; empty before the first step
}

// queued is an element of a Backlog.
type queued struct {
	unfinished
	events []stream.Event // the events of event time that have arrived after the change
}

// Backlog has the changed rows of a join of tables that have more partners than one step joins. They are
// joined one after another, while the subtask processes other records and barriers.
//
// A step joins the present version of a row with the present versions of its partners, so the backlog need
// not keep changes, nor their order. If a row changes after its first step, it is queued once more. The
// steps in progress continue, so all partners get new results even if the row never stops changing.
type Backlog struct {
	rt     *operator.Runtime
	stored *operator.OperatorList[unfinished]
	join   func(Row, *Step) (done bool, err error)
	pass   func(stream.Event)

	queue   []*queued
	waiting map[Row]*queued // those before their first step
	first   Step            // of the record that is being processed
	later   Step            // of the first row of queue
}

// NewBacklog declares the state of a Backlog.
func NewBacklog(s *operator.Setup) *Backlog {
	rt := s.Runtime()
	return &Backlog{
		rt: rt, stored: s.UnionList[unfinished]("backlog"), waiting: map[Row]*queued{},
		first: Step{rt: rt}, later: Step{rt: rt, yields: true},
	}
}

// Link sets the function that does a step for a row and reports whether it was the last, and the function
// that forwards an event of event time.
func (b *Backlog) Link(join func(Row, *Step) (done bool, err error), pass func(stream.Event)) {
	b.join, b.pass = join, pass
}

// Open implements operator.Opener. It takes the restored rows of the subtask's key groups.
func (b *Backlog) Open() error {
	own := stream.RangeOf(b.rt.Subtask, b.rt.Parallelism)
	for _, u := range b.stored.Get() {
		if own.Contains(stream.GroupOf(u.Row.Hash)) {
			b.enqueue(u)
		}
	}
	return nil
}

// Snapshot implements operator.Snapshotter.
func (b *Backlog) Snapshot(stream.CheckpointID) error {
	all := make([]unfinished, len(b.queue))
	for i, q := range b.queue {
		all[i] = q.unfinished
	}
	b.stored.Set(all)
	return nil
}

// Begin returns a step for the row of the current record, which has that many partners in memory.
// If the step does not reach the last partner, the caller must call Add.
func (b *Backlog) Begin(partners int) *Step {
	b.first.Cursor.Reset(nil)
	b.first.left = StepSize
	if partners >= StepSize { // the cursor would list all their keys
		b.first.left = 0
	}
	return &b.first
}

// Add queues the row of the current record.
func (b *Backlog) Add(r Row) {
	if q := b.waiting[r]; q != nil {
		q.Time = max(q.Time, b.rt.Time)
		return
	}
	b.enqueue(unfinished{Row: r, Time: b.rt.Time})
	if b.Full() {
		b.rt.Attention.Store(true)
	}
}

func (b *Backlog) enqueue(u unfinished) {
	q := &queued{unfinished: u}
	if len(b.queue) == 0 {
		b.later.Cursor.Reset(u.From)
	}
	b.queue = append(b.queue, q)
	if len(u.From) == 0 {
		b.waiting[u.Row] = q
	}
}

// Waiting reports whether r has changed again since its first step.
func (b *Backlog) Waiting(r Row) bool { return b.waiting[r] != nil }

// Pending reports whether there are rows in the backlog.
func (b *Backlog) Pending() bool { return len(b.queue) > 0 }

// Full reports whether the subtask must take no more records.
func (b *Backlog) Full() bool { return len(b.queue) >= maxBacklog }

// Step does one step for the first row. The backlog must be Pending.
func (b *Backlog) Step() error {
	q := b.queue[0]
	if b.waiting[q.Row] == q {
		delete(b.waiting, q.Row)
	}
	b.rt.Time = q.Time
	b.later.left = StepSize
	done, err := b.join(q.Row, &b.later)
	if err != nil || !done {
		q.From = append(q.From[:0], b.later.Cursor.Position()...)
		return err
	}
	b.queue = slices.Delete(b.queue, 0, 1)
	var next []byte
	if b.Pending() {
		next = b.queue[0].From
	}
	b.later.Cursor.Reset(next)
	for _, e := range q.events {
		b.pass(e)
	}
	return nil
}

// ForwardInOrder forwards an event of event time after the results of the rows that are in the
// backlog now, because these would be late otherwise.
func (b *Backlog) ForwardInOrder(e stream.Event) {
	if !b.Pending() {
		b.pass(e)
		return
	}
	q := b.queue[len(b.queue)-1]
	if last := len(q.events) - 1; last >= 0 && q.events[last].Kind == stream.WatermarkEvent && e.Kind == stream.WatermarkEvent {
		q.events = q.events[:last]
	}
	q.events = append(q.events, e)
}

// Step is a limited number of the partners of a row.
type Step struct {
	// Cursor is the position in the map of the partners.
	Cursor table.MapCursor

	rt     *operator.Runtime
	left   int
	yields bool // it ends early when the subtask has something else to do
}

// More reports whether the step may join another partner.
func (s *Step) More() bool {
	if s.left == 0 {
		return false
	}
	// After a cancel a record's step ends too, or else the record would be blamed for a function that hangs.
	interrupted := s.left < StepSize && s.rt.Attention.Load() && (s.yields || s.rt.Context.Err() != nil)
	s.left--
	return !interrupted
}
