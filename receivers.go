package weir

import (
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/taskmanager/task"
)

// chained is embedded in every receiver. It has the runtime of the subtask, and the number of
// the operator in its chain.
type chained struct {
	rt *operator.Runtime
	op int32
}

func chainedIn(l *task.Linker) chained { return chained{l.Runtime(), l.Number()} }

// enter records that the operator's code runs now, for the report of a panic. It is not a method,
// because jobs would compile it for each type that embeds chained.
func enter(r *chained) { r.rt.Operator = r.op }

// mapper runs Map in a subtask.
type mapper[T, U any] struct {
	chained
	f   func(T) U
	out *operator.Collector[U]
}

// Receive implements operator.Receiver.
func (m *mapper[T, U]) Receive(v T) {
	enter(&m.chained)
	m.out.Emit(m.f(v))
}

// ReceiveRef implements refReceiver.
func (m *mapper[T, U]) ReceiveRef(v *T) {
	enter(&m.chained)
	m.out.Emit(m.f(*v))
}

// filter runs Filter in a subtask.
type filter[T any] struct {
	chained
	keep func(T) bool
	out  *operator.Collector[T]
}

// Receive implements operator.Receiver.
func (f *filter[T]) Receive(v T) {
	enter(&f.chained)
	if f.keep(v) {
		f.out.Emit(v)
	}
}

// ReceiveRef implements refReceiver.
func (f *filter[T]) ReceiveRef(v *T) {
	enter(&f.chained)
	if f.keep(*v) {
		f.out.Emit(*v)
	}
}

// flatMapper runs FlatMap in a subtask.
type flatMapper[T, U any] struct {
	chained
	f    func(T, *operator.Collector[U]) error
	out  *operator.Collector[U]
	dead *letters[T]
}

// Receive implements operator.Receiver.
func (m *flatMapper[T, U]) Receive(v T) {
	enter(&m.chained)
	if m.dead != nil {
		m.dead.handle(m.rt, v, m.safely(v))
		return
	}
	if err := m.f(v, m.out); err != nil {
		m.rt.Fail(err)
	}
}

// ReceiveRef implements refReceiver.
func (m *flatMapper[T, U]) ReceiveRef(v *T) {
	enter(&m.chained)
	if m.dead != nil {
		m.dead.handle(m.rt, *v, m.safely(*v))
		return
	}
	if err := m.f(*v, m.out); err != nil {
		m.rt.Fail(err)
	}
}

func (m *flatMapper[T, U]) safely(v T) (err error) {
	defer recoverAs(&err)
	return m.f(v, m.out)
}

// processor runs a StreamProcessor in a subtask.
type processor[T, B any] struct {
	chained
	p    StreamProcessor[T, B]
	out  *operator.Collector[B]
	dead *letters[T]
}

// Receive implements operator.Receiver.
func (r *processor[T, B]) Receive(v T) {
	enter(&r.chained)
	if r.dead != nil {
		r.dead.handle(r.rt, v, r.safely(v))
		return
	}
	if err := r.p.Process(v, r.out); err != nil {
		r.rt.Fail(err)
	}
}

func (r *processor[T, B]) safely(v T) (err error) {
	defer recoverAs(&err)
	return r.p.Process(v, r.out)
}

// writer runs the Writer of a sink in a subtask.
type writer[T any] struct {
	chained
	w      operator.Writer[T]
	worked bool
}

// Worked reports whether the sink has taken a record.
func (r *writer[T]) Worked() bool { return r.worked }

// Receive implements operator.Receiver.
func (r *writer[T]) Receive(v T) {
	enter(&r.chained)
	if err := r.w.Write(v); err != nil {
		r.rt.Fail(err)
		return
	}
	r.worked = true
}
