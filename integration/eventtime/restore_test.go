package eventtime

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/window"
)

// seqs is the range of Seq for each of the two inputs, so that Seq identifies a record of the job.
const seqs = 224

// members is the accumulator of a result. With 64 bytes it is the largest that has a fixed width in
// state, so that sessions get their own operator.
type members struct {
	Set [2 * seqs / 64]uint64 // by Seq
	N   uint32                // exceeds the size of Set if a record was added twice
}

func (m members) with(v rec) members {
	m.Set[v.Seq/64] |= 1 << (v.Seq % 64)
	m.N++
	return m
}

func (m members) merge(other members) members {
	for i, word := range other.Set {
		m.Set[i] |= word
	}
	m.N += other.N
	return m
}

// result is what an operator emits for a window, a timer or a key.
type result struct {
	Key        int
	Start, End int64
	Members    members
}

// scene is the input of a job with late records, and the speed of its subtasks.
type scene struct {
	inputs    [2]*input
	percent   int      // of the inputs that is delivered
	delivered [2][]rec // in order, with stragglers
	ended     [2]bool
	salt      int                // moves the keys to other key groups
	cost      [keys]atomic.Int64 // of a record of each key, in ms
}

func (s *scene) keyed(in records) *weir.Keyed[int, rec] {
	return in.KeyBy(func(v rec) int { return v.Key + s.salt })
}

func (s *scene) work(key int) {
	if cost := s.cost[key].Load(); cost > 0 {
		<-time.After(millis(cost))
	}
}

func (s *scene) add(m members, v rec) members { s.work(v.Key); return m.with(v) }

func (s *scene) result(key int, w window.Span, m members) result {
	return result{key - s.salt, w.Start, w.End, m}
}

// flatten emits a record for each member of a result, which resultsOf puts together again. It is slow,
// so that barriers come between the timers of a watermark.
func (s *scene) flatten(results *weir.Stream[result]) records {
	return results.FlatMap("", func(r result, out *weir.Collector[rec]) error {
		s.work(r.Key)
		for seq := range 2 * seqs {
			if r.Members.Set[seq/64]>>(seq%64)&1 != 0 {
				out.Emit(rec{Key: r.Key, Split: int(r.Start), At: r.End, ID: r.Members.N, Seq: seq})
			}
		}
		return nil
	})
}

// subject is an operator under test.
type subject struct {
	name string
	// declare returns the results, and the late records if the operator reports them.
	declare func(uid string, a, b records) (results records, late []records)
	oracle  func(outcome) error
	timely  bool // no result may be behind the watermark
}

var lateLeft, lateRight = weir.NewTag[rec]("late"), weir.NewTag[rec]("late-right")

// collector has the function of all elements of a window.
type collector struct{ *scene }

func (p collector) Process(c *weir.Ctx[int], w window.Span, all []window.Element[rec], out *weir.Collector[result]) error {
	var m members
	for _, e := range all {
		m = m.with(e.Value)
	}
	out.Emit(p.result(c.Key(), w, m))
	return nil
}

func (s *scene) windows(r *rand.Rand) subject {
	size := oneOf[int64](r, 50, 150)
	slide := oneOf(r, size, size, 30, 70)
	variant, lateness := oneOf(r, "aggregate", "aggregate", "pre-aggregate", "process", "co-group"), oneOf[int64](r, 0, 0, 0, 100)
	assigner := window.Sliding(millis(size), millis(slide))
	if slide == size {
		assigner = window.Tumbling(millis(size))
	}
	reports := variant != "pre-aggregate"
	if variant == "co-group" {
		lateness = 0
	}
	oracle := alignedOracle(sliding(size, slide), lateness > 0, reports)
	if r.IntN(4) == 0 {
		assigner, lateness, oracle = window.Session(millis(size/2)), 0, sessionOracle(size/2, reports)
	}
	declare := func(uid string, a, b records) (records, []records) {
		var results *weir.Stream[result]
		zero := func() members { return members{} }
		switch w := s.keyed(a.Union(b)).Window(assigner).Lateness(millis(lateness)); variant {
		case "aggregate":
			results = w.LateTo(lateLeft).Aggregate(uid, zero, s.add, members.merge, s.result)
		case "pre-aggregate": // LateTo would turn that off
			return s.flatten(w.Aggregate(uid, zero, s.add, members.merge, s.result)), nil
		case "process":
			results = w.LateTo(lateLeft).Process(uid, func(*weir.Setup) collector { return collector{s} })
		default:
			results = s.keyed(a).Join(s.keyed(b)).Window(assigner).LateTo(lateLeft, lateRight).
				CoGroup(uid, func(key int, w window.Span, left, right []rec, out *weir.Collector[result]) error {
					var m members
					for _, v := range slices.Concat(left, right) {
						m = m.with(v)
					}
					out.Emit(s.result(key, w, m))
					return nil
				})
			return s.flatten(results), []records{results.Side(lateLeft), results.Side(lateRight)}
		}
		return s.flatten(results), []records{results.Side(lateLeft)}
	}
	return subject{fmt.Sprint(assigner, ", ", variant, ", lateness ", lateness), declare, oracle, lateness == 0}
}

// timerWindows makes tumbling windows as a user would: it sets no timer that the watermark has passed.
type timerWindows struct {
	*scene
	size int64
	open *weir.Map[int64, members] // by their ends
	late *weir.Collector[rec]
}

func (p timerWindows) Process(c *weir.Ctx[int], v rec, _ *weir.Collector[result]) error {
	end := v.At - v.At%p.size + p.size
	if end-1 <= c.WatermarkMillis() {
		p.late.Emit(v)
		return nil
	}
	m, _ := p.open.Get(end)
	p.open.Set(end, p.add(m, v))
	c.TimerAtMillis(end - 1)
	return nil
}

// OnTimer keeps the state, so that a timer that fires again has a result again.
func (p timerWindows) OnTimer(c *weir.Ctx[int], out *weir.Collector[result]) error {
	end := c.Millis() + 1
	m, _ := p.open.Get(end)
	out.Emit(p.result(c.Key(), window.Span{Start: end - p.size, End: end}, m))
	return nil
}

func (s *scene) timers(r *rand.Rand) subject {
	size := oneOf[int64](r, 50, 150)
	return subject{fmt.Sprint("timers every ", size), func(uid string, a, b records) (records, []records) {
		results := s.keyed(a.Union(b)).Process(uid, func(setup *weir.Setup) timerWindows {
			return timerWindows{s, size, setup.Map[int64, members]("open"), setup.Side(lateLeft)}
		})
		return s.flatten(results), []records{results.Side(lateLeft)}
	}, alignedOracle(sliding(size, size), false, true), true}
}

// joined has the Seq of the right record as Split, which is 0 if the left one has met none.
func (s *scene) joined(l, r rec, _ bool) rec {
	s.work(l.Key)
	return rec{Key: l.Key, At: l.At, Seq: l.Seq, Split: r.Seq}
}

func (s *scene) intervals(r *rand.Rand) subject {
	low, outer := oneOf[int64](r, -60, -10, 0, 20), r.IntN(3) > 0
	high := low + oneOf[int64](r, 0, 40, 100)
	return subject{fmt.Sprint("interval join ", low, high, outer), func(uid string, a, b records) (records, []records) {
		var results records
		if j := s.keyed(a).IntervalJoin(s.keyed(b)).Between(millis(low), millis(high)).LateTo(lateLeft, lateRight); outer {
			results = j.ApplyLeft(uid, s.joined)
		} else {
			results = j.Apply(uid, func(l, r rec) rec { return s.joined(l, r, true) })
		}
		return results, []records{results.Side(lateLeft), results.Side(lateRight)}
	}, intervalOracle(low, high, outer), false}
}

func (s *scene) versions(*rand.Rand) subject {
	return subject{"temporal join", func(uid string, a, b records) (records, []records) {
		results := s.keyed(a).TemporalJoin(s.keyed(b)).LateTo(lateLeft).ApplyLeft(uid, s.joined)
		return results, []records{results.Side(lateLeft)}
	}, temporalOracle, false}
}

func (s *scene) atEnd(*rand.Rand) subject {
	return subject{"fold with AtEnd", func(uid string, a, b records) (records, []records) {
		whole := func(key int, m members) result { return s.result(key, window.Span{}, m) }
		return s.flatten(s.keyed(a.Union(b)).Fold(uid, members{}, s.add, whole, weir.AtEnd)), nil
	}, atEndOracle, false}
}

// behind returns the results that reach the next operator after a watermark for their time.
func behind(uid string, results records) records {
	return results.WindowAll(window.Tumbling(time.Millisecond)).LateTo(lateLeft).Reduce(uid, func(v, _ rec) rec { return v }).Side(lateLeft)
}

// testRestores checks that no restore publishes a result again, and that a restored job publishes
// what is due. Inputs are never idle, so that only their own order can make a record late.
func testRestores(t *testing.T, r *rand.Rand) {
	s := &scene{salt: r.IntN(1000)}
	kinds := [2]inputKind{oneOf(r, fixedPartitions, foundPartitions, watchedFiles), inputKind(r.IntN(int(inputKinds)))}
	subjects := []subject{s.windows(r), oneOf(r, s.windows, s.timers, s.intervals, s.intervals, s.versions)(r)}
	ends := r.IntN(3) == 0 // else the job is drained
	if ends {
		kinds = [2]inputKind{fixedPartitions, oneOf(r, fixedPartitions, listedFiles)}
		subjects[r.IntN(2)] = s.atEnd(r)
	}
	for i, kind := range kinds {
		s.inputs[i] = newInput(t, r, kind, true)
		if kind == listedFiles {
			s.delivered[i], s.ended[i] = s.inputs[i].all(), true
		}
	}
	t.Logf("inputs of kinds %v; 0: %s; 1: %s", kinds, subjects[0].name, subjects[1].name)
	x := startRandom(t, r, func(env *weir.Env, sink weir.Sink[rec]) {
		a := s.inputs[0].read(env, "a", weir.Idleness(0))
		b := s.inputs[1].read(env, "b", weir.Idleness(0)).Map("", func(v rec) rec { v.Seq += seqs; return v })
		a.To("a-read", sink)
		b.To("b-read", sink)
		for i, o := range subjects {
			results, late := o.declare(fmt.Sprint("op", i), a, b)
			results.To(fmt.Sprint(i), sink)
			for side, stream := range late {
				stream.To(fmt.Sprint("late", i, side), sink)
			}
			if o.timely {
				behind(fmt.Sprint("next", i), results).To(fmt.Sprint("behind", i), sink)
			}
		}
	},
		// With 20 s, a watermark follows a second after its record, so a checkpoint may come between them.
		"pipeline.auto-watermark-interval", oneOf(r, "1 ms", "200 ms", "20 s"),
		"taskmanager.network.memory.buffer-debloat.target", oneOf(r, "0 s", "0 s", "1 s"))
	check(t, x.cluster.AddTaskManager())

	x.feedWithRestores(r, s, subjects)
	s.setCosts(r, 0, 0, 400)
	s.deliver(t, r, 100)
	if ends {
		for i := range s.inputs {
			s.end(i)
		}
		for range 2 { // some subtasks have ended, while others still have records
			<-time.After(millis(oneOf[int64](r, 5, 300, 1100, 3000)))
			x.disturb(r, false)
		}
		x.await("the job has finished", func() bool { return x.view().State == api.StateFinished })
	} else {
		<-time.After(millis(oneOf[int64](r, 0, 5, 750)))
		x.disturb(r, true)
		x.awaitDue(s, subjects)
		x.awaitRead(s)
		x.drain()
	}
	check(t, x.judge(s, subjects, math.MaxInt64))
}

// feedWithRestores delivers most of the input. Before most restores, some subtasks fall behind while the others
// close windows, and then all are slow. So the snapshot has different watermarks, and late records in flight.
func (x *run) feedWithRestores(r *rand.Rand, s *scene, subjects []subject) {
	for s.percent < 60 {
		s.setCosts(r, oneOf(r, []int64{0, 400}, []int64{0, 0, 400}, []int64{0, 50, 400})...)
		s.deliver(x.t, r, s.percent+10+r.IntN(15))
		<-time.After(millis(oneOf[int64](r, 5, 1100, 1100, 1800)))
		if r.IntN(4) > 0 {
			s.setCosts(r, 400)
			s.deliver(x.t, r, s.percent+3+r.IntN(5))
			<-time.After(millis(oneOf[int64](r, 5, 750)))
		}
		x.disturb(r, true)
		if r.IntN(3) == 0 {
			x.awaitDue(s, subjects)
		} else if s.setCosts(r, 0); r.IntN(3) > 0 {
			<-time.After(time.Second) // all subtasks catch up
		}
	}
}

// setCosts gives each key one of the costs.
func (s *scene) setCosts(r *rand.Rand, costs ...int64) {
	for key := range s.cost {
		s.cost[key].Store(oneOf(r, costs...))
	}
}

// deliver gives each input its records up to a percentage. Before them come stragglers, whose windows
// the last delivery has closed. The second input may end early.
func (s *scene) deliver(t *testing.T, r *rand.Rand, percent int) {
	watermark := s.watermark()
	for i, in := range s.inputs {
		if s.ended[i] {
			continue
		}
		all := in.all()
		next := all[len(all)*s.percent/100 : len(all)*percent/100]
		for key := range keys {
			if len(next) > 0 && watermark > periodLength && r.IntN(2) == 0 {
				next = append([]rec{{Key: key, At: watermark - r.Int64N(periodLength/2), Split: next[0].Split}}, next...)
			}
		}
		for j := range next {
			next[j].Seq = len(s.delivered[i]) + j + 1
		}
		if s.delivered[i] = append(s.delivered[i], next...); len(s.delivered[i]) >= seqs {
			t.Fatalf("input %d has too many records", i)
		}
		if in.kind == watchedFiles {
			in.write(t, next)
		} else {
			in.topic.add(next...)
		}
		if i == 1 && in.kind == fixedPartitions && r.IntN(6) == 0 {
			s.end(i)
		}
	}
	s.percent = percent
}

func (s *scene) end(i int) {
	s.ended[i] = true
	s.inputs[i].topic.close()
}

// watermark returns the event time that the delivered records lead to.
func (s *scene) watermark() int64 {
	return min(s.watermarkOf(0, s.delivered[0]), s.watermarkOf(1, s.delivered[1]))
}

// watermarkOf returns the event time that some records of an input lead to.
func (s *scene) watermarkOf(i int, some []rec) int64 {
	if s.ended[i] {
		return math.MaxInt64
	}
	// Files that are read to their end hold nothing back, so they count as one split.
	in := s.inputs[i]
	latest := slices.Repeat([]int64{math.MinInt32}, len(in.topic.view()))
	if in.kind == watchedFiles {
		latest = latest[:1]
	}
	for _, v := range some {
		split := min(v.Split, len(latest)-1)
		latest[split] = max(latest[split], v.At)
	}
	return slices.Min(latest) - in.bound - 1
}

// arrivals returns the delivered records by Seq. A record is punctual if it is within the bound of all
// that may have been read before it: those of its split if the splits are fixed, else those of its input.
func (s *scene) arrivals() map[int]arrival {
	all := map[int]arrival{}
	for i, in := range s.inputs {
		latest := map[int]int64{}
		for _, v := range s.delivered[i] {
			split := 0
			if in.kind == fixedPartitions {
				split = v.Split
			}
			v.Seq += i * seqs
			all[v.Seq] = arrival{v, v.At >= latest[split]-in.bound}
			latest[split] = max(latest[split], v.At)
		}
	}
	return all
}

// judge applies the oracles to the last checkpoint, in which event time must have reached watermark.
func (x *run) judge(s *scene, subjects []subject, watermark int64) (all error) {
	in := s.arrivals()
	for i, o := range subjects {
		late := slices.Concat(x.output(fmt.Sprint("late", i, 0)), x.output(fmt.Sprint("late", i, 1)))
		out, err := newOutcome(in, x.output(fmt.Sprint(i)), late, watermark)
		if err == nil {
			err = o.oracle(out)
		}
		if got := x.output(fmt.Sprint("behind", i)); err == nil && len(got) > 0 {
			err = fmt.Errorf("the result of key %d until %d has come after its watermark", got[0].Key, got[0].At)
		}
		if err != nil {
			all = errors.Join(all, fmt.Errorf("%s: %w", o.name, err))
		}
	}
	return all
}

// awaitDue waits without further input until a new checkpoint has all results that are due.
func (x *run) awaitDue(s *scene, subjects []subject) {
	for key := range s.cost {
		s.cost[key].Store(0)
	}
	x.mu.Lock()
	clear(x.outputs) // they may be of a checkpoint that has failed
	x.mu.Unlock()
	var missing error
	for range 30 {
		<-time.After(time.Second)
		if missing = x.judge(s, subjects, s.watermark()); missing == nil {
			return
		}
	}
	x.t.Errorf("on quiet input, at the watermark %d: %v", s.watermark(), missing)
}

// awaitRead returns when a completed checkpoint has all input, because a drain does not read the rest.
func (x *run) awaitRead(s *scene) {
	x.await("all input is in a checkpoint", func() bool {
		x.mu.Lock()
		a, b := x.outputs["a-read"], x.outputs["b-read"]
		x.mu.Unlock()
		last := x.view().LastCheckpoint
		return len(a.records) >= len(s.delivered[0]) && len(b.records) >= len(s.delivered[1]) &&
			last != nil && last.ID >= uint64(max(a.checkpoint, b.checkpoint))
	})
}

// disturb makes the job continue from a snapshot, up to three times in a row. A job that is about to
// finish must not be stopped, because no job may start from its last savepoint.
func (x *run) disturb(r *rand.Rand, mayStop bool) {
	jobs, ctx := x.cluster.JobManager().API(), x.t.Context()
	for range oneOf(r, 1, 1, 2, 3) {
		parallelism := x.vertex("op0").Parallelism
		for was := parallelism; parallelism == was; {
			parallelism = oneOf(r, 1, 2, 2, 3, 3, 4, 4, 5)
		}
		switch kind := r.IntN(12); {
		case kind == 0:
			x.t.Log("kill:", x.cluster.KillWorker(r.IntN(3)))
		case kind == 1:
			x.complete(jobs.Checkpoint(ctx, x.id, api.CheckpointRequest{}))
			x.t.Log("checkpoint and kill:", x.cluster.KillWorker(0), x.cluster.KillWorker(1), x.cluster.KillWorker(2))
		case kind == 2 && mayStop:
			stop := x.complete(jobs.Stop(ctx, x.id, api.StopRequest{TargetDirectory: x.t.TempDir()}))
			if x.t.Log("stop and start:", parallelism, stop != nil); stop != nil {
				x.startFrom(stop.Location, parallelism)
			}
		case kind == 3 || kind == 4: // the barrier of a savepoint lets records pass timers that are due
			done := x.complete(jobs.Savepoint(ctx, x.id, api.SavepointRequest{TargetDirectory: x.t.TempDir()}))
			x.t.Log("savepoint:", done != nil)
		case kind == 5 && mayStop:
			x.t.Log("upgrade:", parallelism, x.upgrade(parallelism))
		default:
			done := x.complete(jobs.Rescale(ctx, x.id, api.RescaleRequest{Parallelism: parallelism}))
			x.t.Log("rescale:", parallelism, done != nil)
		}
		<-time.After(millis(oneOf[int64](r, 0, 0, 200)))
	}
}

// complete waits for an operation. It returns nil if that is refused or fails, as it may while the job
// restarts or ends.
func (x *run) complete(trigger string, err error) *api.OperationResult {
	began := time.Now()
	for wait := time.Millisecond; err == nil; wait = min(2*wait, 200*time.Millisecond) {
		if <-time.After(wait); time.Since(began) > time.Hour {
			x.t.Fatalf("operation %s does not end", trigger)
		}
		var o *api.Operation
		if o, err = x.cluster.JobManager().API().Operation(x.t.Context(), x.id, trigger); err == nil && o.Result != nil {
			if o.Result.FailureCause != nil {
				return nil
			}
			return o.Result
		}
	}
	return nil
}

// startFrom continues the job, which has been stopped, from its savepoint.
func (x *run) startFrom(savepoint string, parallelism int) {
	x.await("the job has stopped", func() bool { return x.view().State == api.StateFinished })
	x.settings["parallelism.default"] = fmt.Sprint(parallelism)
	var err error
	x.id, _, err = x.cluster.SubmitFrom(x.t.Context(), x.plan, x.settings, api.Restore{Path: savepoint})
	check(x.t, err)
}

// upgrade replaces the job by one with another parallelism, and reports whether that has succeeded.
func (x *run) upgrade(parallelism int) bool {
	jobs, settings := x.cluster.JobManager().API(), map[string]string{"parallelism.default": fmt.Sprint(parallelism)}
	u, err := jobs.Upgrade(x.t.Context(), x.id, api.UpgradeRequest{Settings: settings})
	if err != nil { // the job is restarting
		return false
	}
	x.await("the upgrade has ended", func() bool {
		u, err = jobs.UpgradeStatus(x.t.Context(), u.ID)
		check(x.t, err)
		return u.Ended()
	})
	x.id = job.ID(u.Job)
	return u.Phase == api.UpgradeCompleted
}
