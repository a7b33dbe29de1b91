package loop

import (
	"context"
	"errors"
	"maps"
	"runtime/pprof"
	"sync"
	"time"
)

// ErrClosed is returned for an event that is posted after Close. The event is not handled.
var ErrClosed = errors.New("loop is closed")

// ErrFull is returned by Post if Options.Capacity events are already waiting. The sender should
// slow down or give up.
var ErrFull = errors.New("mailbox is full")

// Options of a loop. The zero value is an unbounded mailbox on the system's clock.
type Options[E any] struct {
	// Name identifies the loop in profiles and goroutine dumps ("jobmaster 4f…").
	Name string
	// Capacity limits the number of waiting events; 0 means no limit. Results of Go and timer
	// events are always accepted, because the owner has requested them.
	Capacity int
	// Drop, if set, is called by the owner for each posted event or result of Go that will not be
	// handled because the loop was closed. It should respond to waiting callers and release the
	// event's resources.
	Drop func(E)
	// Clock is the time source; nil selects the system clock.
	Clock Clock
	// Grace limits how long Run waits for the functions started by Go after it has cancelled them; 0
	// means no limit. Later results are not passed to Drop.
	Grace time.Duration
}

// phase is the life cycle state of a loop:
//
//	idle ──Run──▶ running ──Close──▶ closed ──▶ done
//	  └───────────Close────────────────▲   (Run then returns immediately)
type phase uint8

const (
	idle    phase = iota // made, Run not called yet
	running              // events are handled
	closed               // nothing more is handled; goroutines are returning
	done                 // Run has returned
)

// Loop delivers events of type E to one owner goroutine, in the order of their arrival.
type Loop[E any] struct {
	// Immutable after New.
	name     string
	capacity int
	drop     func(E)
	clock    Clock
	grace    time.Duration
	ctx      context.Context // passed to the functions started by Go
	cancel   context.CancelFunc
	wake     chan struct{} // capacity 1: the mailbox or the phase changed
	finished chan struct{} // closed when Run returns

	running sync.WaitGroup // functions given to Go

	mu struct {
		sync.Mutex
		phase   phase
		queue   []item[E] // the events from index head on are waiting
		head    int
		timers  map[*Timer]struct{}
		names   map[string]int // running functions by name
		handled uint64
		refused uint64
		meter   meter
	}
}

// item is an event and, if a timer sent it, that timer.
type item[E any] struct {
	event E
	timer *Timer
}

// Timer is a pending After.
type Timer struct {
	stop func() // set once by After
}

// Stop cancels the timer. If the owner calls Stop, the event is not handled even if the timer has
// already fired. Stopping twice, or after the event was handled, does nothing.
func (t *Timer) Stop() { t.stop() }

// New creates a loop. Events may be posted immediately; they wait until Run is called.
func New[E any](o Options[E]) *Loop[E] {
	l := &Loop[E]{
		name: o.Name, capacity: o.Capacity, drop: o.Drop, clock: o.Clock, grace: o.Grace,
		wake: make(chan struct{}, 1), finished: make(chan struct{}),
	}
	if l.clock == nil {
		l.clock = system{}
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.mu.timers = map[*Timer]struct{}{}
	l.mu.names = map[string]int{}
	l.mu.meter.start = l.clock.Now()
	return l
}

// Run makes the calling goroutine the owner and calls handle for each event, until the loop is
// closed or ctx is done. It then cancels the functions started by Go, waits for them, and drops the
// remaining events. Run must be called only once.
func (l *Loop[E]) Run(ctx context.Context, handle func(E)) {
	l.mu.Lock()
	switch l.mu.phase {
	case idle:
		l.mu.phase = running
	case closed:
	default:
		l.mu.Unlock()
		panic("weir: BUG: loop " + l.name + " is run twice")
	}
	l.mu.Unlock()
	defer context.AfterFunc(ctx, l.Close)()
	pprof.Do(ctx, pprof.Labels("loop", l.name), func(context.Context) {
		for {
			e, ok := l.next()
			if !ok {
				break
			}
			handle(e)
		}
	})
	if l.grace > 0 {
		WaitFor(l.grace, l.running.Wait)
	} else {
		l.running.Wait()
	}
	l.mu.Lock()
	left := l.mu.queue[l.mu.head:]
	l.mu.queue, l.mu.head, l.mu.phase = nil, 0, done
	l.mu.Unlock()
	for _, it := range left {
		if l.drop != nil && it.timer == nil {
			l.drop(it.event)
		}
	}
	close(l.finished)
}

// next waits for an event. It returns false once the loop is closed.
func (l *Loop[E]) next() (E, bool) {
	for {
		l.mu.Lock()
		if l.mu.phase != running {
			l.mu.Unlock()
			var none E
			return none, false
		}
		if l.mu.head < len(l.mu.queue) {
			e, live := l.pop()
			l.mu.Unlock()
			if live {
				return e, true
			}
			continue
		}
		l.mu.meter.setIdle(l.clock.Now())
		l.mu.Unlock()
		<-l.wake
	}
}

// pop removes the oldest event. live is false if the event's timer was stopped. l.mu must be held.
func (l *Loop[E]) pop() (e E, live bool) {
	it := l.mu.queue[l.mu.head]
	l.mu.queue[l.mu.head] = item[E]{} // let the event be garbage collected
	l.mu.head++
	if l.mu.head == len(l.mu.queue) {
		l.mu.queue, l.mu.head = l.mu.queue[:0], 0
	} else if l.mu.head >= 1024 && l.mu.head*2 >= len(l.mu.queue) {
		// Compact the slice, so that a mailbox that is never empty does not grow without bound.
		n := copy(l.mu.queue, l.mu.queue[l.mu.head:])
		clear(l.mu.queue[n:])
		l.mu.queue, l.mu.head = l.mu.queue[:n], 0
	}
	if it.timer != nil {
		if _, ok := l.mu.timers[it.timer]; !ok {
			return it.event, false
		}
		delete(l.mu.timers, it.timer)
	}
	if l.mu.meter.since.IsZero() {
		l.mu.meter.setBusy(l.clock.Now())
	}
	l.mu.handled++
	return it.event, true
}

// Post hands an event to the owner. It never waits: the error is nil, ErrFull or
// ErrClosed. Events of one goroutine are handled in the order in which it posted them.
func (l *Loop[E]) Post(e E) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.phase >= closed {
		return ErrClosed
	}
	if l.capacity > 0 && len(l.mu.queue)-l.mu.head >= l.capacity {
		l.mu.refused++
		return ErrFull
	}
	l.push(item[E]{event: e})
	return nil
}

// push appends to the mailbox and wakes the owner. l.mu must be held.
func (l *Loop[E]) push(it item[E]) {
	l.mu.queue = append(l.mu.queue, it)
	l.wakeOwner()
}

func (l *Loop[E]) wakeOwner() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// Go runs work in a new goroutine and delivers its result to the owner as an event. work must
// return soon after its context is done. If the loop is closed, Go returns false and does not run
// work.
func (l *Loop[E]) Go(name string, work func(ctx context.Context) E) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.phase >= closed {
		return false
	}
	l.mu.names[name]++
	l.running.Go(func() {
		pprof.Do(l.ctx, pprof.Labels("loop", l.name, "work", name), func(ctx context.Context) {
			e := work(ctx)
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.mu.names[name]--; l.mu.names[name] == 0 {
				delete(l.mu.names, name)
			}
			l.push(item[E]{event: e})
		})
	})
	return true
}

// After hands e to the owner once d has passed. On a closed loop it does nothing.
func (l *Loop[E]) After(d time.Duration, e E) *Timer {
	t := &Timer{stop: func() {}}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.phase >= closed {
		return t
	}
	l.mu.timers[t] = struct{}{}
	stop := l.clock.AfterFunc(d, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if _, ok := l.mu.timers[t]; ok && l.mu.phase < closed {
			l.push(item[E]{event: e, timer: t})
		}
	})
	t.stop = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.mu.timers, t)
		stop()
	}
	return t
}

// Now returns the time of the loop's clock.
func (l *Loop[E]) Now() time.Time { return l.clock.Now() }

// Close ends the loop without waiting. No further event is handled (if the owner calls Close, none
// after the current one), Post returns ErrClosed, timers stop, and the functions started by Go are
// cancelled. Close may be called more than once.
func (l *Loop[E]) Close() {
	l.mu.Lock()
	if l.mu.phase >= closed {
		l.mu.Unlock()
		return
	}
	l.mu.phase = closed
	timers := l.mu.timers
	l.mu.timers = map[*Timer]struct{}{}
	l.wakeOwner()
	l.mu.Unlock()
	l.cancel()
	for t := range timers {
		t.Stop()
	}
}

// Done is closed when Run has returned.
func (l *Loop[E]) Done() <-chan struct{} { return l.finished }

// Stop closes the loop and waits until Run and all its goroutines have returned. The owner and the
// functions started by Go must call Close instead, because Stop would deadlock. Run must have been
// called, or be about to be called.
func (l *Loop[E]) Stop() {
	l.Close()
	<-l.finished
}

// Stats describes the load of a loop.
type Stats struct {
	Waiting    int            // events in the mailbox
	Handled    uint64         // events handled so far
	Refused    uint64         // posts that returned ErrFull
	Saturation float64        // part of the last 4 s in which the owner was busy, 0 … 1
	Goroutines map[string]int // running functions by name
}

// Stats returns the current stats. It may be called from any goroutine.
func (l *Loop[E]) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Stats{
		Waiting:    len(l.mu.queue) - l.mu.head,
		Handled:    l.mu.handled,
		Refused:    l.mu.refused,
		Saturation: l.mu.meter.read(l.clock.Now()),
		Goroutines: maps.Clone(l.mu.names),
	}
}

// Ask runs f on the owner of l and waits until f calls respond, which it may do immediately or from
// a later event. Ask returns ErrClosed if the loop ends first.
func Ask[S, T any](ctx context.Context, l *Loop[func(S)], f func(s S, respond func(T, error))) (T, error) {
	type result struct {
		v   T
		err error
	}
	reply := make(chan result, 1)
	respond := func(v T, err error) {
		select {
		case reply <- result{v, err}:
		default: // only the first response counts
		}
	}
	var none T
	if err := l.Post(func(s S) { f(s, respond) }); err != nil {
		return none, err
	}
	select {
	case r := <-reply:
		return r.v, r.err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	case <-l.Done():
	}
	select {
	case r := <-reply:
		return r.v, r.err
	default:
		return none, ErrClosed
	}
}
