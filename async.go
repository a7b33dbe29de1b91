package weir

import (
	"context"
	"fmt"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/operator/requests"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/taskmanager/task"
)

// Names of the options of AsyncMap, as error messages print them.
const (
	optOrdered  = "Ordered"
	optCapacity = "Capacity"
	optTimeout  = "Timeout"
	optRetry    = "Retry"
)

// Defaults of asynchronous operators. The capacity is that of Flink.
const (
	defaultCapacity       = 100
	defaultRequestTimeout = time.Minute
)

// Ordered makes an AsyncMap or AsyncFlatMap emit results in the order of the records. One
// slow request then delays the results of the records behind it.
var Ordered Option = optionFunc{Name: optOrdered, Apply: func(o *options) { o.asking.Ordered = true }}

// Capacity sets how many requests an AsyncMap or AsyncFlatMap may have open at a time in each
// subtask. The default is 100. When all are in use, the next record waits.
func Capacity(n int) Option {
	return optionFunc{Name: optCapacity, Apply: func(o *options) {
		if n < 1 {
			o.err = fmt.Errorf("a capacity of %d requests is not possible, the least is 1", n)
		}
		o.asking.Capacity = n
	}}
}

// Timeout limits the time of each request of an AsyncMap or AsyncFlatMap, including its
// retries. Then the context of the function is done. What the function returns within a further
// second still counts, so it can return a fallback value. A function that takes longer is
// abandoned, and the request has failed. The default is a minute; 0 means no limit.
func Timeout(limit time.Duration) Option {
	return optionFunc{Name: optTimeout, Apply: func(o *options) {
		if limit < 0 {
			o.err = fmt.Errorf("a timeout of %v is not possible; 0 sets no bound", limit)
		}
		o.timeout = &limit
	}}
}

// Retry repeats a failed request: up to attempts calls in all, with a pause of first after
// the first failure, doubled after each further one, but never longer than limit. Without
// this option a request is made once.
func Retry(attempts int, first, limit time.Duration) Option {
	return optionFunc{Name: optRetry, Apply: func(o *options) {
		if attempts < 1 || first < 0 || limit < first {
			o.err = fmt.Errorf("%d attempts with pauses of %v up to %v are not possible", attempts, first, limit)
		}
		o.asking.Attempts, o.asking.Backoff, o.asking.MaxBackoff = attempts, first, limit
	}}
}

// AsyncMap calls f for each record, many concurrently, to ask another system. Each call has a
// goroutine of its own; f must return when ctx is done and must not touch state of the job.
// Results are emitted as they are ready, but never move to the other side of a watermark;
// with the option Ordered they keep the order of the records. An error of f, after the
// attempts of Retry, fails the job unless the option DeadLetters is given. Requests that
// are open at a checkpoint are made again after a restore from it.
// Options: Named, Parallelism, Ordered, Capacity, Timeout, Retry, DeadLetters.
func (s *Stream[T]) AsyncMap[U any](uid string, f func(ctx context.Context, v T) (U, error), opts ...Option) *Stream[U] {
	return async(s, uid, "asyncmap", f != nil, opts, requests.Options[T, U]{One: f})
}

// AsyncFlatMap is AsyncMap for functions that return any number of results for each record.
func (s *Stream[T]) AsyncFlatMap[U any](uid string, f func(ctx context.Context, v T) ([]U, error), opts ...Option) *Stream[U] {
	return async(s, uid, "asyncflatmap", f != nil, opts, requests.Options[T, U]{Many: f})
}

func async[T, U any](s *Stream[T], uid, verb string, given bool, opts []Option, ask requests.Options[T, U]) *Stream[U] {
	e := s.env
	id := e.identify(uid, verb, s.from)
	o := e.options(id, opts, optDeadLetters, optOrdered, optCapacity, optTimeout, optRetry)
	e.given(id, given)
	ask.Asking = asking(o)
	tag, hasLetters := deadLetters[T](e, id, o)
	setup := operator.PlanSetupIn(id.uid, operator.KeyInfo{}, &e.types)
	setup.Requests[T]()
	if hasLetters {
		setup.Side(tag)
	}
	e.fail(setup.Err())
	return e.streamOf[U](e.declare(declaration{
		identity: id, kind: metapb.OperatorKind_OPERATOR_KIND_TRANSFORM, opts: o, inputs: inputsOf[T](s.from),
		planned: planned{states: setup.Declared(), sides: setup.Sides()}, async: true,
		link: func(l *task.Linker) error {
			ask, setup := ask, l.Setup(operator.KeyInfo{})
			rt, dead := l.Runtime(), linkLetters(l, setup, tag, hasLetters)
			ask.Runtime, ask.Number, ask.State = rt, l.Number(), setup.Requests[T]()
			ask.Emit = task.Out[U](l).Emit
			if dead != nil {
				ask.Position = dead.position
			}
			ask.Failed = func(v T, position string, err error) {
				if dead != nil { // position of this record; the source has read on since
					dead.position = func() string { return position }
				}
				dead.handle(rt, v, err)
			}
			ask.Pass, ask.Wake = l.Asynchronous()
			if ask.Ordered {
				ask.Affinity = l.Affinity()
			}
			r := requests.New(ask)
			task.In(l, r)
			l.Lifecycle(r)
			return nil
		},
	}))
}

// asking returns the request options of o, with defaults for those that were not given.
func asking(o options) operator.Asking {
	a := o.asking
	if a.Capacity == 0 {
		a.Capacity = defaultCapacity
	}
	if a.Attempts == 0 {
		a.Attempts = 1
	}
	if a.Timeout = defaultRequestTimeout; o.timeout != nil {
		a.Timeout = *o.timeout
	}
	return a
}
