package exchange

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/host"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// sender collects a batch for each lane, and hands it over. The outputs of all distributions embed it; they differ
// in how they choose a lane.
type sender[T any] struct {
	outputCore
	edge     *Edge[T]
	lanes    []lane[T]
	capacity int // records of the largest batch
	weights  []host.Weight
	interval time.Duration
	width    int    // average size of a record in the last frame, in bytes
	trace    string // see Output.Trace
}

// lane collects the records for one consumer.
type lane[T any] struct {
	laneEnd
	batch *stream.Batch[T] // being filled
	size  int              // records at which batch is handed over
	limit int              // of the records in flight, as of the last hand-over
	bytes int              // size of the strings and slices in batch, if T has any
	since time.Time        // of the first FlushDue with a record in batch; zero: there was none
	begun string           // position of the source at the last hand-over; see setOrigin
}

func (e *Edge[T]) newOutput(c outputConfig) (Output, error) {
	var s *sender[T]
	var out Output
	switch c.distribution {
	case metapb.Distribution_DISTRIBUTION_HASH:
		o := &hashOutput[T]{hash: e.Hash, pace: c.pace}
		s, out = &o.sender, o
	case metapb.Distribution_DISTRIBUTION_FORWARD:
		o := &forwardOutput[T]{}
		s, out = &o.sender, o
	case metapb.Distribution_DISTRIBUTION_REBALANCE:
		// The subtasks of the vertex start with different consumers: else all would fill the same one first.
		o := &rebalanceOutput[T]{turn: c.subtask.Index % len(c.lanes)}
		s, out = &o.sender, o
		s.mayFill = int32(len(c.lanes) - 1)
	case metapb.Distribution_DISTRIBUTION_BROADCAST:
		o := &broadcastOutput[T]{}
		s, out = &o.sender, o
	case metapb.Distribution_DISTRIBUTION_DIRECT:
		o := &directOutput[T]{}
		s, out = &o.sender, o
	default:
		return nil, fmt.Errorf("edge of %v has unknown distribution %v", e.recordType(), c.distribution)
	}
	s.init(e, c)
	return out, nil
}

func (s *sender[T]) init(e *Edge[T], c outputConfig) {
	s.rt, s.wake, s.edge, s.channels = c.rt, c.wake, e, len(c.lanes)
	width := host.RecordWidth[T]()
	s.capacity = s.capacityFor(c.budget)
	s.width = width
	s.weights = host.WeightsOf[T]()
	s.interval = flushInterval(len(c.lanes))
	batches := max(minBatches, int(c.budget)/(s.capacity*width))
	s.lanes = make([]lane[T], len(c.lanes))
	for i, end := range c.lanes {
		l := &s.lanes[i]
		l.laneEnd, l.batch = end, e.newBatch(0) // it grows with the records that this lane gets
		d := c.debloater
		if end.local != nil {
			d.local = localBatches * s.capacity
			d.resize()
			end.local.connect(&s.outputCore, batches, d)
		} else {
			end.remote.connect(&s.outputCore, d)
		}
		s.setRoom(l, room{limit: d.limit, batch: d.batch})
	}
}

// capacityFor returns the number of records in a full batch, on a channel of budget bytes.
func (*sender[T]) capacityFor(budget int64) int {
	const hashAndTime = 16 // bytes of a batch for each record
	width := host.RecordWidth[T]()
	return min(stream.MaxBatch, max(minBatch, min(frameBytes/width, int(budget/minBatches)/(width+hashAndTime))))
}

// put adds a record to the lane's batch, and hands the batch over if it is full.
func (s *sender[T]) put(l *lane[T], v T) {
	if s.add(l, v); s.isFull(l) {
		s.handOver(l)
	}
}

// isFull reports whether the lane's batch must be handed over. It must be called once after each record.
func (s *sender[T]) isFull(l *lane[T]) bool {
	n := len(l.batch.Values)
	if s.weights != nil {
		l.bytes += host.Weigh(s.weights, &l.batch.Values[n-1])
		return n >= l.size || l.bytes >= frameBytes
	}
	return n >= l.size
}

// add appends a record to the lane's batch.
func (s *sender[T]) add(l *lane[T], v T) {
	b := l.batch
	b.Values = append(b.Values, v)
	if s.edge.Hash != nil {
		b.Hashes = append(b.Hashes, s.edge.Hash(v))
	}
	if s.edge.HasTimes {
		b.Times = append(b.Times, s.rt.Time)
	}
}

// handOver sends the lane's batch, if it has records, and replaces it with an empty one.
func (s *sender[T]) handOver(l *lane[T]) {
	s.owner.Touch()
	n := len(l.batch.Values)
	if n == 0 {
		return
	}
	s.stamp(l)
	weight := l.bytes
	l.since, l.bytes = time.Time{}, 0
	if s.rt.Origin != nil {
		s.setOrigin(l)
	}
	if l.remote != nil {
		s.encode(l)
		s.edge.reset(l.batch)
		return
	}
	s.count(n)
	bytes := cap(l.batch.Values)*host.RecordWidth[T]() + weight
	free, r, dropped := l.local.handOver(s.rt.Turn, l.batch, n, bytes)
	switch {
	case dropped:
		s.dropped.Add(1)
		s.edge.reset(l.batch)
		return
	case free != nil:
		l.batch = free.(*stream.Batch[T])
	default:
		l.batch = s.edge.newBatch(n)
	}
	s.setRoom(l, r)
}

// setOrigin records the range of source positions that the batch covers: from the position at the last hand-over to
// the present one.
func (s *sender[T]) setOrigin(l *lane[T]) {
	now := s.rt.Origin()
	if l.batch.Origin = now; l.begun != "" && l.begun != now {
		l.batch.Origin = "between " + l.begun + " and " + now
	}
	l.begun = now
}

func (s *sender[T]) count(records int) {
	s.records.Add(uint64(records))
	s.batches.Add(1)
}

// setRoom applies the result of a hand-over.
func (s *sender[T]) setRoom(l *lane[T], r room) {
	l.size, l.limit = min(s.capacity, r.batch), r.limit
	if r.filled {
		s.laneFilled()
	}
	if r.overdrawn {
		s.overdrawn.Add(1)
	}
}

// Limit returns the number of records that the channels of o may hold together at present. Only the subtask's
// goroutine may call it.
func Limit(o Output) int {
	if s, ok := o.(interface{ limit() int }); ok {
		return s.limit()
	}
	return unlimited
}

func (s *sender[T]) limit() (records int) {
	for i := range s.lanes {
		records += min(s.lanes[i].limit, unlimited-records)
	}
	return records
}

// encode sends the lane's batch in as many frames as it needs.
func (s *sender[T]) encode(l *lane[T]) {
	to, b := l.remote, l.batch
	resume := func() {}
	if t := s.rt.Tracer; t != nil { // not deferred: the report of a panic needs the reason
		resume = t.Untrace("a batch of records was being encoded")
	}
	for from := 0; from < len(b.Values); {
		n := min(len(b.Values)-from, max(1, frameBytes/s.width))
		f := to.newFrame(n * (s.width + 1 + s.width/16))
		n, err := s.edge.encodeSome(f, b, from, n)
		if err != nil {
			f.release()
			s.rt.Fail(operator.Fatal(fmt.Errorf("send to another TaskManager: %w; emit smaller records, or the location of the data instead of the data", err)))
			return
		}
		s.width = max(1, len(f.payload())/n)
		from += n
		s.count(n)
		s.bytes.Add(uint64(len(f.buf)))
		s.setRoom(l, to.send(s.rt.Turn, f))
	}
	resume()
}

// Flush implements Output.
func (s *sender[T]) Flush() {
	for i := range s.lanes {
		s.handOver(&s.lanes[i])
	}
}

// FlushDue implements Output.
func (s *sender[T]) FlushDue(now time.Time) (next time.Duration) {
	for i := range s.lanes {
		l := &s.lanes[i]
		if len(l.batch.Values) == 0 {
			continue
		}
		if l.since.IsZero() {
			l.since = now
		}
		due := l.since.Add(s.interval).Sub(now)
		if due <= 0 {
			s.handOver(l)
			continue
		}
		if next == 0 || due < next {
			next = due
		}
	}
	return next
}

// Broadcast implements Output.
func (s *sender[T]) Broadcast(e stream.Event) {
	s.Flush()
	s.sendEvent(e)
}

func (s *sender[T]) sendEvent(e stream.Event) {
	s.owner.Touch()
	for i := range s.lanes {
		if l := &s.lanes[i]; l.remote != nil {
			l.remote.sendEvent(e)
		} else {
			l.local.handOverEvent(e)
		}
	}
}

// BarrierWaits implements Output.
func (s *sender[T]) BarrierWaits() bool {
	for i := range s.lanes {
		if l := s.lanes[i].remote; l != nil && l.mayOvertake && l.barrierWaits() {
			return true
		}
	}
	return false
}

// Expedite implements Output.
func (s *sender[T]) Expedite(id stream.CheckpointID) {
	for i := range s.lanes {
		if l := s.lanes[i].remote; l != nil && l.mayOvertake {
			l.expedite(id)
		}
	}
}

// Close implements Output.
func (s *sender[T]) Close() {
	s.closed.Store(true)
	for i := range s.lanes {
		s.edge.reset(s.lanes[i].batch)
	}
}

// hasRoom reports whether the lane has room for another batch.
func (l *lane[T]) hasRoom() bool {
	if l.remote != nil {
		return l.remote.hasRoom()
	}
	return l.local.hasRoom()
}
