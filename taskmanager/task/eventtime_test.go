package task

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/exchange"
)

// stamps is a TimeKeeper. The time of a record is its value, and the watermark is the highest time.
type stamps struct {
	mapped
	at, from int64
}

func (s *stamps) Receive(v int) {
	s.rt.Time, s.at = int64(v), max(s.at, int64(v))
	s.mapped.Receive(v)
}

func (s *stamps) Resume(at int64) { s.at, s.from = at, at }

func (s *stamps) Tick(_ time.Time, splits []operator.ActiveSplit, _ bool) operator.Tick {
	return operator.Tick{Watermark: s.at, Idle: len(splits) == 1 && splits[0].Waiting && s.at%10 == 7}
}

// alarm sets a timer at the time of each record, and emits the times of timers that fire.
type alarm struct {
	cur  *operator.KeyCursor[int]
	out  *operator.Collector[int]
	rt   *operator.Runtime
	fire func(at int) // called for each timer, or nil
	sent atomic.Int64 // the last watermark that the operator has passed on
}

func (a *alarm) OnWatermark(at int64) error {
	a.sent.Store(at)
	return nil
}

func (a *alarm) ReceiveKeyed(hash uint64, v int) {
	if a.cur.Set(hash, v) {
		a.cur.Ctx().TimerAtMillis(int64(v))
	}
}

func (a *alarm) onTimer(t table.Timer, d operator.TimeDomain) error {
	if err := a.cur.SetTimer(t, d); err != nil {
		return err
	}
	if a.fire != nil {
		a.fire(int(t.At))
	}
	if at := a.rt.Time; at != t.At || a.rt.Watermark < at {
		return fmt.Errorf("timer of %d at %d, watermark %d", t.At, at, a.rt.Watermark)
	}
	a.out.Emit(int(t.At))
	return nil
}

// alarmRig declares sources → times → alarm by key → sink.
func alarmRig(t testing.TB, f *feed, sources int) (*rig, *alarm, *events) {
	return alarmRigOn(t, sources, func(r *rig) int { return r.source("src", sources, f) })
}

// alarmRigOn is alarmRig with another source.
func alarmRigOn(t testing.TB, sources int, source func(r *rig) int) (*rig, *alarm, *events) {
	r, log, a := newRig(t), &events{}, &alarm{}
	r.debloat = 0 // one watermark follows all the records that a test puts in
	src := source(r)
	stamped := r.add("times", transformKind, sources, func(l *Linker) error {
		s := &stamps{mapped: mapped{l.Runtime(), l.Number(), func(v int) int { return v }, Out[int](l)}}
		In(l, operator.Receiver[int](s))
		l.Lifecycle(s)
		return nil
	})
	r.from(stamped, src, forward, nil)
	info := operator.KeyInfoOf(intKey)
	op := r.add("alarm", transformKind, 1, func(l *Linker) error {
		s := l.Setup(info)
		s.Timers()
		s.EventTimers()
		l.OnTimer(a.onTimer)
		a.cur, a.out, a.rt = operator.NewKeyCursor(s, intKey, true), Out[int](l), l.Runtime()
		inKeyed(l, a.ReceiveKeyed)
		l.Lifecycle(a)
		return nil
	})
	s := operator.PlanSetup("alarm", info)
	s.Timers()
	s.EventTimers()
	r.declare(op, s)
	e := keyedEdge(t, func(v int) int { return v })
	e.HasTimes = true
	r.from(op, stamped, hash, e)
	r.sink("sink", op, forward, 1, nil, log)
	return r, a, log
}

// A checkpoint is taken between two timers of one watermark. After a restore the remaining timers fire once, before
// any record.
func TestBarrierWhileTimersFire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 20 * timerSlice
		f := &feed{}
		r, a, _ := alarmRig(t, f, 1)
		begun := make(chan struct{})
		halfway := make(chan struct{})
		a.fire = func(at int) {
			if at == n/2 {
				close(begun)
				<-halfway
			}
		}
		r.deploy(0, nil)
		var want []int
		for i := range n {
			want = append(want, i+1)
		}
		f.put(0, want...)
		<-begun // half of the timers of the watermark have fired
		r.inject(1, stream.CheckpointBarrier)
		synctest.Wait()
		close(halfway)
		synctest.Wait()
		ack := r.ackOf("alarm", 1)
		if ack == nil {
			t.Fatal("no ack")
		}
		fired := listOf(t, ack, "sink")
		if len(fired) < n/2 || len(fired) > n/2+2*timerSlice {
			t.Errorf("%d of %d timers had fired when the barrier was let through, at %d", len(fired), n, n/2)
		}
		if at := ack.Operators[0].Subtasks[0].Watermark; at != n {
			t.Errorf("the snapshot is at watermark %d, want %d", at, n)
		}
		from := r.restoredFrom(1)
		r.stop()
		a.fire = nil
		r.deploy(1, from)
		f.put(0, 5) // late: its timer fires at the next watermark
		synctest.Wait()
		r.inject(2, stream.CheckpointBarrier)
		if got := listOf(t, r.ackOf("alarm", 2), "sink"); !slices.Equal(got, want) {
			t.Errorf("%d timers have fired, want %d, each once and in order", len(got), len(want))
		}
		f.put(0, n+3)
		time.Sleep(time.Second)
		synctest.Wait()
		r.inject(3, stream.CheckpointBarrier)
		equal(t, "after the next watermark", listOf(t, r.ackOf("alarm", 3), "sink")[n:], 5, n+3)
		r.stop()
	})
}

// A restore that leaves the timers to be loaded in the background does not send the watermark of the
// snapshot before the remaining timers of that watermark have fired.
func TestRestoredWatermarkWaitsForTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 8 * timerSlice
		f := &feed{}
		r, a, _ := alarmRig(t, f, 1)
		r.make = func(c BackendConfig) (Backend, error) {
			c.Table.Budget = 64 << 10
			return backend.New(backend.Options{Table: c.Table, Cold: true, LoadLimit: 1, Runs: backend.ListOptions{
				Dir: t.TempDir(), Store: r.store, Attempt: c.Attempt.String(), Operator: c.UID, Wake: c.Wake,
			}})
		}
		begun, resume := make(chan struct{}), make(chan struct{})
		a.fire = func(at int) {
			if at == n/2 {
				close(begun)
				<-resume
			}
		}
		r.deploy(0, nil)
		var want []int
		for i := range n {
			want = append(want, i+1)
		}
		f.put(0, want...)
		<-begun
		r.inject(1, stream.CheckpointBarrier)
		synctest.Wait()
		close(resume)
		synctest.Wait()
		from := r.restoredFrom(1)
		r.stop()
		fired, late := 0, 0
		a.sent.Store(0)
		a.fire = func(at int) {
			if fired++; int64(at) <= a.sent.Load() {
				late++
			}
		}
		r.deploy(1, from)
		r.inject(2, stream.CheckpointBarrier)
		got := listOf(t, r.ackOf("alarm", 2), "sink")
		r.stop()
		if fired == 0 || late > 0 || a.sent.Load() != n || !slices.Equal(got, want) {
			t.Errorf("%d timers fired after the restore, %d of them after watermark %d was sent; %d of %d in all", fired, late, a.sent.Load(), len(got), n)
		}
	})
}

// The watermark is the minimum of the sources. Idle sources do not count. At the end all timers fire.
func TestWatermarksOfChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &feed{}
		r, _, _ := alarmRig(t, f, 2)
		r.deploy(0, nil)
		id := stream.CheckpointID(0)
		check := func(what string, watermark int64, want ...int) {
			t.Helper()
			time.Sleep(time.Second)
			synctest.Wait()
			id++
			r.inject(id, stream.CheckpointBarrier)
			ack := r.ackOf("alarm", id)
			equal(t, what, listOf(t, ack, "sink"), want...)
			if at := ack.Operators[0].Subtasks[0].Watermark; at != watermark {
				t.Errorf("%s: watermark %d, want %d", what, at, watermark)
			}
		}
		f.put(0, 10, 20, 30)
		check("one source has said nothing", math.MinInt64)
		f.put(1, 22, 12)
		check("the least", 22, 10, 12, 20, 22)
		f.put(1, 27) // makes stamps idle
		check("idle", 30, 10, 12, 20, 22, 27, 30)
		from := r.restoredFrom(id)
		r.stop()
		r.deploy(id, from)
		check("restored", 30, 10, 12, 20, 22, 27, 30)
		f.put(1, 28)
		time.Sleep(time.Second) // its subtask becomes active before the other one advances
		f.put(0, 45)
		check("active, and behind", 30, 10, 12, 20, 22, 27, 30)
		f.put(1, 47) // makes stamps idle
		check("idle again", 45, 10, 12, 20, 22, 27, 30, 28, 45)
		f.put(0, 99)
		f.end()
		for r.ended() < 2 {
			time.Sleep(time.Second)
			synctest.Wait()
		}
		id++
		r.inject(id, stream.TerminalBarrier)
		equal(t, "at the end", listOf(t, r.ackOf("alarm", id), "sink"), 10, 12, 20, 22, 27, 30, 28, 45, 47, 99)
		r.stop()
	})
}

// A record that follows a long pause is followed by its watermark immediately, so its source needs no second
// wake-up. The watermark of a record right after it waits.
func TestWatermarkAfterLongPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &feed{}
		r, a, _ := alarmRig(t, f, 1)
		r.deploy(0, nil)
		check := func(what string, want int64) {
			t.Helper()
			if synctest.Wait(); a.sent.Load() != want {
				t.Errorf("%s: watermark %d, want %d", what, a.sent.Load(), want)
			}
		}
		time.Sleep(time.Second)
		f.put(0, 10)
		check("after a long pause", 10)
		f.put(0, 20)
		check("right after it", 10)
		time.Sleep(defaultWatermarkInterval / pausesInInterval)
		check("a little later", 20)
		r.stop()
	})
}

// All timers up to the watermark fire before a stop barrier, and none after it.
func TestStopBetweenTimers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 4 * timerSlice
		f := &feed{}
		r, a, _ := alarmRig(t, f, 1)
		begun, more := make(chan struct{}), make(chan struct{})
		calls := 0
		a.fire = func(at int) {
			if calls++; at == 1 {
				close(begun)
				<-more
			}
		}
		r.deploy(0, nil)
		var want []int
		for i := range n {
			want = append(want, i+1)
		}
		f.put(0, want...)
		<-begun
		r.inject(1, stream.StopBarrier)
		close(more)
		time.Sleep(time.Second)
		synctest.Wait()
		fired := len(listOf(t, r.ackOf("alarm", 1), "sink"))
		if at := r.ackOf("alarm", 1).Operators[0].Subtasks[0].Watermark; fired != n || at != n {
			t.Errorf("%d timers have fired before the barrier, at watermark %d; want all %d", fired, at, n)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		if calls != fired {
			t.Errorf("%d timers have fired, %d of them before the barrier", calls, fired)
		}
		r.each(func(t *Task) { t.Post(Command{Kind: Abort, ID: 1}) }) // the stop has failed
		time.Sleep(time.Second)
		synctest.Wait()
		r.inject(2, stream.CheckpointBarrier)
		if got := listOf(t, r.ackOf("alarm", 2), "sink"); !slices.Equal(got, want) {
			t.Errorf("%d timers have fired, want %d", len(got), n)
		}
		f.put(0, 5) // late: its timer would wait for the next watermark
		synctest.Wait()
		r.inject(3, stream.StopBarrier)
		equal(t, "timers before the second stop", listOf(t, r.ackOf("alarm", 3), "sink")[n:], 5)
		r.stop()
	})
}

// dealer is a source whose splits the test assigns. A split is a list of records.
type dealer struct {
	mu     sync.Mutex
	dealt  map[int][][]int // by reader
	notify func()
}

func (d *dealer) deal(splits map[int][][]int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dealt = splits
	d.notify()
}

func (d *dealer) Start(_ [][]byte, notify func()) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.notify = notify
	return nil
}

func (d *dealer) Next(reader, _, _ int) (splits [][]byte, none bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if all := d.dealt[reader]; len(all) > 0 {
		splits = append(splits, []byte(strings.Trim(fmt.Sprint(all[0]), "[]")))
		d.dealt[reader] = all[1:]
	}
	return splits, false, nil
}

func (d *dealer) Snapshot(dst [][]byte) ([][]byte, error) { return dst, nil }
func (d *dealer) Close() error                            { return nil }
func (d *dealer) NewReader(*operator.SourceContext) (operator.Reader[int], error) {
	return &player{}, nil
}
func (d *dealer) NewEnumerator(*operator.SourceContext) (operator.Enumerator, error) {
	return d, nil
}

// lull in a split stands for a poll that takes a second and has no record.
const lull = -1

type player struct{ left []int }

func (p *player) Start(splits [][]byte, _ func()) error { return p.AddSplits(splits) }

func (p *player) AddSplits(splits [][]byte) error {
	for _, s := range splits {
		for _, word := range strings.Fields(string(s)) {
			n, err := strconv.Atoi(word)
			if err != nil {
				return err
			}
			p.left = append(p.left, n)
		}
	}
	return nil
}

//lint:bubble
func (p *player) Poll(b *stream.Batch[int]) (operator.Polled, error) {
	if len(p.left) == 0 {
		return operator.Polled{Status: operator.PollIdle}, nil
	}
	if p.left[0] == lull {
		time.Sleep(time.Second)
	} else {
		b.Values = append(b.Values, p.left[0])
	}
	p.left = p.left[1:]
	return operator.Polled{Status: operator.PollMore}, nil
}

func (p *player) NoMoreSplits() error                     { return nil }
func (p *player) Snapshot(dst [][]byte) ([][]byte, error) { return dst, nil }
func (p *player) Position() string                        { return "" }
func (p *player) Close() error                            { return nil }

// A reader without splits does not delay the watermark. A split does, from its assignment on.
func TestReadersWithoutSplits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &dealer{}
		r, _, _ := alarmRigOn(t, 2, func(r *rig) int {
			en := r.add("src#splits", enumeratorKind, 1, func(l *Linker) error { return linkEnumerator(l, d) })
			src := r.add("src", sourceKind, 2, func(l *Linker) error { return FromReader[int](l, d) })
			for _, op := range []int{en, src} {
				s := operator.PlanSetup("", operator.KeyInfo{})
				s.Splits()
				r.declare(op, s)
			}
			r.from(src, en, direct, &exchange.Edge[operator.Assignment]{
				Codec:  must[codec.Codec[operator.Assignment]](t)(codec.For[operator.Assignment]()),
				Target: func(a operator.Assignment, _ int) int { return a.Reader },
			})
			return src
		})
		r.deploy(0, nil)
		id := stream.CheckpointID(0)
		after := func(wait time.Duration, what string, low, high int64) {
			t.Helper()
			time.Sleep(wait)
			synctest.Wait()
			id++
			r.inject(id, stream.CheckpointBarrier)
			if at := r.ackOf("alarm", id).Operators[0].Subtasks[0].Watermark; at < low || at > high {
				t.Errorf("%s: watermark %d, want %d to %d", what, at, low, high)
			}
		}
		synctest.Wait()
		d.deal(map[int][][]int{0: {{10, 20}}})
		after(3*time.Second, "one never got a split", 20, 20)
		d.deal(map[int][][]int{0: {{40}}, 1: {{30}}})
		after(100*time.Millisecond, "both have read theirs", 40, 40)
		for n := range 10 {
			d.deal(map[int][][]int{1: {{50 + n}}})
			time.Sleep(500 * time.Millisecond)
		}
		after(0, "splits keep coming", 59, 59)
		d.deal(map[int][][]int{0: {{100}}})
		after(3*time.Second, "one is ahead", 100, 100)
		d.deal(map[int][][]int{0: {{120, lull, lull, lull, lull, lull, lull}}, 1: {{}, {lull, lull, lull, lull, lull, lull, 110}}})
		time.Sleep(3500 * time.Millisecond)
		id++
		r.inject(id, stream.CheckpointBarrier)
		time.Sleep(time.Second)
		synctest.Wait()
		if at := r.ackOf("alarm", id).Operators[0].Subtasks[0].Watermark; at != 100 {
			t.Errorf("a slow split follows an empty one: watermark %d, want 100", at)
		}
		after(10*time.Second, "both have read theirs again", 120, 120)
		r.stop()
	})
}
