package exchange

import (
	"math"
	"time"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// A barrier that does not overtake waits until the records before it have been processed. So a channel holds no
// more records than its consumer takes from it in the debloat target, and the channels of a gate together hold about
// that much work, whatever a record of each input costs.
//
// The throughput is measured in elapsed time, idle time included, and never extrapolated. A subtask that is seldom
// busy may still be slow under load: it may wait for requests, or for its own consumers.

const (
	// debloatWindow is the time constant of the average, in targets. So a limit grows by a quarter in each
	// round trip. Faster growth would multiply along a pipeline, where each subtask seems quick while it
	// fills the channels after it.
	debloatWindow = 4
	// wideWindow is the same for a wide edge, where each round trip costs thousands of messages.
	wideWindow = 2
	// A wide edge spreads even a fast subtask's records so thinly that batches would cost more than their
	// records. So from wideRecords in the target on, a channel may hold up to wideFactor times as much, as far as
	// two full batches need.
	wideRecords, wideFactor = 2000, 3
	// unlimited is a number of records that no channel has the memory for.
	unlimited = 1 << 30

	// minInFlight is the lowest limit of a channel: the consumer works on one record while the next one arrives.
	minInFlight = 2
	// minPartitioned is the lowest limit of all channels of a hash or direct edge to one consumer. One full
	// channel stops the producer, and the other consumers need records meanwhile.
	minPartitioned = 8

	// Inside a worker there is no round trip to bridge, only pauses of the consumer: it copies state, or another
	// thread has its CPU. So such a channel holds localBatches full batches at most, or the records of localTarget
	// if those are more. With checkpoints each second, the latter makes a running count 1.6 times as fast.
	localBatches = 8
	localTarget  = 40 * time.Millisecond
)

// Throughput is a moving average of the number of records that are processed in the debloat target. It starts at
// zero. The zero value measures nothing, and is unlimited.
type Throughput struct {
	target time.Duration
	window float64   // in targets
	recent float64   // records in the window before at
	at     time.Time // of the last Add
}

// NewThroughput returns a Throughput for the debloat target of the fabric.
func (f *Fabric) NewThroughput() Throughput {
	return Throughput{target: f.debloatTarget, window: debloatWindow}
}

// Add counts the records that have been processed since the last call.
func (t *Throughput) Add(now time.Time, records int) {
	if t.target == 0 {
		return
	}
	windows := float64(max(0, now.Sub(t.at))) / t.window / float64(t.target)
	if windows < 1 {
		t.recent = t.recent*(1-windows) + float64(records)
	} else {
		t.recent = float64(records) / windows
	}
	t.at = now
}

// Records returns the average.
func (t *Throughput) Records() int {
	if t.target == 0 {
		return unlimited
	}
	return t.recordsIn(t.target)
}

func (t *Throughput) recordsIn(d time.Duration) int {
	if t.target == 0 {
		return 0
	}
	return int(min(unlimited, t.recent/t.window*float64(d)/float64(t.target)))
}

// debloater limits the records in flight on one channel. It is guarded by the lock of the channel or remoteLane.
type debloater struct {
	throughput Throughput
	floor      int // of limit
	depth      int // another floor, which the consumer sets; see Gate.SetDeep
	wide       int // channels of the producer if the edge is wide, else 0
	local      int // records in localBatches; 0: the channel leads to another worker

	inFlight int // records that were handed over and not released
	released int // since the last hand-over
	limit    int // of inFlight
	batch    int // size of the next batch
}

// newDebloater returns the debloater for a channel of the edge with that index.
func (f *Fabric) newDebloater(edge int) debloater {
	d := debloater{throughput: f.NewThroughput(), floor: minInFlight}
	e := f.graph.Edges[edge]
	if e.Distribution == metapb.Distribution_DISTRIBUTION_HASH || e.Distribution == metapb.Distribution_DISTRIBUTION_DIRECT {
		d.floor = max(d.floor, minPartitioned/f.graph.Vertices[e.From].Parallelism)
	}
	if f.isWide(e) {
		d.wide = f.graph.Vertices[e.To].Parallelism
		d.throughput.window = wideWindow
		d.floor = max(d.floor, 2*minInFlight) // batches of one record would not wait for the pace
	}
	d.resize()
	return d
}

// send counts records that are handed over, and updates the limit.
func (d *debloater) send(now time.Time, records int) {
	d.throughput.Add(now, d.released)
	d.released = 0
	d.inFlight += records
	d.resize()
	// On a wide edge the pace mostly sends a batch before it is full. If the channel kept room for a full one, it
	// would stop its producer at half of the limit, which is when it first asks for an acknowledgement.
	if left := d.limit - d.inFlight; d.wide > 0 && left >= records {
		d.batch = min(d.batch, left)
	}
}

func (d *debloater) resize() {
	records := d.throughput.Records()
	if records < 2*stream.MaxBatch && records*d.wide >= wideRecords {
		records = min(wideFactor*records, 2*stream.MaxBatch)
	}
	d.limit = max(d.floor, d.depth, records)
	d.batch = min(d.limit/2, stream.MaxBatch)
	// A gate takes one batch of each channel in turn. If batches grew in proportion to the throughput, a channel
	// with a small share would keep it. With the power of 3/4 the shares converge. On a wide edge, where each
	// channel has few records, the number of messages matters more.
	if d.wide == 0 {
		root := math.Sqrt(float64(d.limit))
		d.batch = min(d.batch, int(root*math.Sqrt(root)))
	}
	if d.local > 0 {
		d.limit = min(d.limit, max(d.local, d.throughput.recordsIn(localTarget)))
		d.batch = min(d.batch, d.local/localBatches)
	}
}

// setDepth sets the depth. The limit falls only at the next hand-over, which can ask for the acknowledgement that frees
// the channel again.
func (d *debloater) setDepth(records int) {
	if d.depth = records; records > d.limit {
		d.resize()
	}
}

// release counts records that the consumer has processed.
func (d *debloater) release(records int) {
	d.inFlight -= records
	d.released += records
}

// full reports whether another batch would exceed the limit.
func (d *debloater) full() bool { return d.inFlight+d.batch > d.limit }

// halfEmpty reports whether the producer of a full channel may continue.
func (d *debloater) halfEmpty() bool { return d.inFlight <= d.limit/2 }

// room describes a channel after a hand-over.
type room struct {
	limit, batch int  // see debloater
	filled       bool // the hand-over has used up the room
	overdrawn    bool // there was none
}
