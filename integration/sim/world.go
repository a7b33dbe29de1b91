package main

import (
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// Options configure one run.
type Options struct {
	Seed   uint64
	Mutant Mutant
	Trace  io.Writer // nil = none
	Case   *Case     // if set, replaces the seed's faults and input size
}

// Stats count the events of a run. Tests use them to check that the runs cover the intended paths.
type Stats struct {
	Steps, HostCrashes, WorkerCrashes, LeaderChanges                  int
	Adoptions, Returns, Refused, Restores, Rescales                   int
	Aborts, Completed, Unknown, LostMessages, Deleted, LateAcks       int
	ReadBacks, TerminalRestores, StopRestores                         int
	Savepoints, Stops, Cancels, Pins, Withdrawals                     int
	LateApplied, Captured, InFlight                                   int
	Orphans, Repeated, FailedUploads, Fenced                          int
	Proofs, Repairs, DamagedRestores, MissingFolders, DeferredDeletes int
	CarefulReplays, AutomaticSkips, Dropped, DamagedCopies            int
	Preloads, Rounds, CompletePreloads                                int
	FailedPreloads, HangingPreloads, InterruptedPreloads              int
	StartsAtCopies, CurrentCopies                                     int
	FailedCopies, LostCopies, FullDisks                               int

	Delayed, Failures, PeerFailures, Probes, StepDowns, JobBlocks int
	Phases                                                        int // that were closed
	Blocked                                                       int // hosts that were blocked
	Zombies                                                       int // transactions of deposed leaders that were applied
	Faults                                                        [faultKinds]int
}

// Add adds g to f.
func (f *Stats) Add(g Stats) {
	sum, other := reflect.ValueOf(f).Elem(), reflect.ValueOf(g)
	for i := range sum.NumField() {
		if n := sum.Field(i); n.CanInt() {
			n.SetInt(n.Int() + other.Field(i).Int())
		}
	}
	for i, n := range g.Faults {
		f.Faults[i] += n
	}
}

// Result is the outcome of one run.
type Result struct {
	Seed      uint64
	Hash      uint64 // hash of the trace
	Violation string // "" = none
	Invariant string // the violated invariant
	Stats
}

const (
	sources  = 2 // in each region
	sinks    = 2
	hosts    = 3 // the liveness mode may add spare ones
	keys     = 24
	maxSteps = 600_000 // a run takes about 5,000
)

// world is the state of one run: the event loop, the models and the faults.
type world struct {
	Options
	Stats
	rng       *rand.Rand
	now       time.Duration
	queue     queue
	order     uint64
	hash      uint64 // FNV-1a of the trace so far
	violation string
	invariant string

	timing
	liveness     *liveness // nil in the safety mode
	causes       int       // number of causes of failures that were injected
	plan         *metapb.Plan
	regions      int
	records      int // number of records in each source
	healed       time.Duration
	faults       []Fault // all occur before healed
	loss         float64 // probability that a message is lost
	duplication  float64 // probability that a message is duplicated
	flaky        float64 // probability that a store request has a fault
	faultFree    bool    // the run has no faults, so it must leave no unlisted objects
	retained     int
	concurrent   int
	parallelism  int                   // of the count vertex, until a rescale
	unrepairable bool                  // the subtasks can't write a damaged run again
	poison       []poisonRecord        // by source
	tried        map[poisonRecord]bool // their trial has been persisted
	skipsPerHour int
	// Odd seeds use unaligned checkpoints.
	alignment        coordinator.Alignment
	alignmentTimeout time.Duration

	slots       int // slots of each TaskManager
	store       *store
	hosts       []*taskManager
	jobManagers [2]mount           // the checkpoint store as each JobManager sees it
	workers     map[uint64]*worker // all that were ever started, by id
	leader      *leader
	busy        []*leader           // leaders with queued events
	otherActive bool                // the other job should be running
	pinned      stream.CheckpointID // the checkpoint that it starts from
	undrained   map[string]bool     // TaskManagers whose drain has been reverted
	fabric      map[job.Incarnation]map[edge]*channel
	output      map[string][]row             // committed transactions by name
	taken       map[stream.CheckpointID]bool // all checkpoint ids that were ever triggered
	ends        []int                        // the sources' positions in the terminal checkpoint
	withdrawals []string                     // trigger ids, by the number of the request
	over        bool
}

type item struct {
	at    time.Duration
	order uint64
	what  string
	do    func()
}

// queue is a min-heap of scheduled items, ordered by time.
type queue []item

func (q queue) before(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].order < q[j].order
}

func (q *queue) push(x item) {
	*q = append(*q, x)
	for i := len(*q) - 1; i > 0 && q.before(i, (i-1)/2); i = (i - 1) / 2 {
		(*q)[i], (*q)[(i-1)/2] = (*q)[(i-1)/2], (*q)[i]
	}
}

func (q *queue) pop() item {
	all := *q
	first, last := all[0], len(all)-1
	all[0], all[last] = all[last], item{}
	all = all[:last]
	*q = all
	for i := 0; ; {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < last; child++ {
			if all.before(child, least) {
				least = child
			}
		}
		if least == i {
			return first
		}
		all[i], all[least] = all[least], all[i]
		i = least
	}
}

// newWorld creates the world of a run, and draws its settings and faults from the seed.
func newWorld(o Options) *world {
	w := &world{
		Options: o, rng: rand.New(rand.NewPCG(o.Seed, 0x5eed)), hash: 14695981039346656037,
		fabric: map[job.Incarnation]map[edge]*channel{}, output: map[string][]row{}, undrained: map[string]bool{},
		taken: map[stream.CheckpointID]bool{}, workers: map[uint64]*worker{},
	}
	w.timing, w.regions = compressed, max(1, int(o.Seed/8%4))
	w.records = 40 + w.rng.IntN(160)
	w.faultFree = w.rng.IntN(8) == 0
	w.retained = 1 + w.rng.IntN(3)
	w.concurrent = 1 + w.rng.IntN(2)
	if w.Seed%2 == 1 {
		w.alignment = coordinator.UnalignedAfterTimeout
		w.alignmentTimeout = time.Duration(w.rng.IntN(5)) * time.Millisecond
	}
	w.healed = time.Duration(200+w.rng.IntN(400)) * time.Millisecond
	if !w.faultFree {
		w.faults = drawFaults(o.Seed, w.healed)
	}
	if o.Seed%livenessEvery == livenessEvery-1 {
		w.faults = withLastingFault(o.Seed, w.faults)
	}
	if o.Case != nil {
		w.records, w.regions, w.faults = o.Case.Records, o.Case.Regions, o.Case.Faults
	}
	w.faultFree = len(w.faults) == 0
	for _, f := range w.faults {
		w.healed = max(w.healed, f.At+time.Millisecond)
	}
	w.plan = plan(w.regions)
	w.slots = 1 + w.rng.IntN(2)
	w.parallelism, w.unrepairable = 1+w.rng.IntN(3), w.rng.IntN(3) == 0
	w.store = newStore(w)
	w.hosts = make([]*taskManager, hosts)
	if slices.ContainsFunc(w.faults, Fault.lasts) {
		w.enterLivenessMode()
	} else {
		w.drawPoison()
	}
	for i := range w.hosts {
		w.hosts[i] = &taskManager{w: w, index: i}
	}
	return w
}

// Run simulates one seed until the job ends or an invariant is violated.
func Run(o Options) Result {
	w := newWorld(o)
	for _, k := range w.hosts {
		k.start()
	}
	w.lead()
	for _, f := range w.faults {
		w.after(f.At, f.Kind.String(), func() { w.inject(f) })
	}
	w.after(w.healed, "healed", w.heal)
	w.scheduleRequests()
	for len(w.queue) > 0 && !w.over && w.violation == "" {
		if w.Steps++; w.Steps > maxSteps {
			w.fail("I11", "the job has not ended after %d steps, %v after the last fault; the coordinator is %s",
				w.Steps, w.now-w.healed, w.leader.state())
			break
		}
		e := w.queue.pop()
		w.now = e.at
		w.trace(e.what)
		e.do()
		for len(w.busy) > 0 {
			l := w.busy[0]
			w.busy = w.busy[1:]
			l.settle()
		}
	}
	if w.violation == "" && !w.over {
		w.fail("I11", "nothing is left to do and the job has not ended; the coordinator is %s", w.leader.state())
	}
	if w.violation == "" {
		w.checkOutput()
	}
	return Result{Seed: o.Seed, Hash: w.hash, Violation: w.violation, Invariant: w.invariant, Stats: w.Stats}
}

func (w *world) after(d time.Duration, what string, do func()) {
	w.order++
	w.queue.push(item{at: w.now + d, order: w.order, what: what, do: do})
}

func (w *world) clock() time.Time { return time.Unix(0, int64(w.now)) }

// between returns a random duration between from and to milliseconds.
func (w *world) between(from, to int) time.Duration {
	return time.Duration(from)*time.Millisecond + time.Duration(w.rng.IntN((to-from)*1000))*time.Microsecond
}

// stretched is like between, for the actions of users and for polling, which keep pace with the timeouts.
func (w *world) stretched(from, to int) time.Duration { return w.stretch * w.between(from, to) }

func (w *world) chance(p float64) bool { return w.rng.Float64() < p }

func (w *world) trace(what string) {
	const prime = 1099511628211
	for i := range len(what) {
		w.hash = (w.hash ^ uint64(what[i])) * prime
	}
	w.hash = (w.hash ^ uint64(w.now)) * prime
	if w.Trace != nil {
		fmt.Fprintf(w.Trace, "%8.3fms %s\n", float64(w.now)/1e6, what)
	}
}

func (w *world) fail(invariant, format string, args ...any) {
	if w.violation == "" {
		w.invariant = invariant
		w.violation = fmt.Sprintf("%s at %v, step %d: %s", invariant, w.now, w.Steps, fmt.Sprintf(format, args...))
		w.trace("VIOLATION " + w.violation)
	}
}

// scheduleRequests schedules the users' requests at random times: savepoints, rescales, and
// sometimes a stop, a cancel or the start of the other job.
func (w *world) scheduleRequests() {
	for i := range w.rng.IntN(4) {
		w.after(w.stretched(5, 400), "a savepoint is requested", func() {
			w.requestSnapshot(fmt.Sprintf("s%d", i), metapb.Operation_KIND_SAVEPOINT, false)
		})
	}
	if w.rng.IntN(3) == 0 && w.liveness == nil {
		w.after(w.between(20, 300), "a stop is requested", func() {
			w.requestSnapshot("stop", metapb.Operation_KIND_STOP, w.rng.IntN(3) == 0)
		})
	}
	for i := range w.rng.IntN(4) {
		w.after(w.stretched(5, 400), "a rescale is requested", func() {
			w.requestOperation(&metapb.Operation{
				TriggerId: fmt.Sprintf("r%d", i), Kind: metapb.Operation_KIND_RESCALE, FetchTimeoutMs: w.fetchTimeout(),
				Parallelism: []*metapb.OperatorParallelism{{Uid: "count", Parallelism: uint32(1 + w.rng.IntN(3))}},
			})
		})
	}
	if w.rng.IntN(12) == 0 && w.liveness == nil {
		w.after(w.between(20, 300), "a cancel is requested", w.cancel)
	}
	if w.rng.IntN(3) == 0 {
		w.after(w.stretched(20, 200), "another job is started", w.startOther)
	}
}

// message sends a message over k's connection to the leader, and calls do when it arrives. The
// message may be delayed, duplicated or lost.
func (w *world) message(k *taskManager, what string, do func()) {
	if w.chance(w.loss) {
		w.LostMessages++
		w.trace("lost " + what)
		return
	}
	times := 1
	if w.chance(w.duplication) {
		w.Repeated++
		times = 2
	}
	connection := k.connection
	for range times {
		d := w.between(0, 2)
		if w.chance(0.03) {
			w.Delayed++
			d += w.between(0, 40)
		}
		w.after(d, what, func() {
			if k.connection != connection {
				w.LostMessages++
				return
			}
			do()
		})
	}
}
