package operator

import (
	"errors"
	"fmt"
	"runtime"
	"strings"

	"github.com/weirstream/weir/internal/base/host"
)

// ErrGoroutine means that user code emitted a record from another goroutine than the
// subtask's.
var ErrGoroutine = errors.New("an operator may only emit during its callbacks and in their goroutine;  " +
	"to ask other systems about many records concurrently use AsyncMap or AsyncFlatMap")

// NoOperator is the value of Runtime.Operator while no operator's code is running.
const NoOperator int32 = -1

// foreignEmission is an emission from another goroutine, with the error that it causes.
type foreignEmission struct {
	op  int32
	err error
}

// Own makes the calling goroutine the one that runs the subtask's operators. Without it
// emissions from other goroutines are not detected.
func (r *Runtime) Own() { r.owner.Store(host.GoroutineID()) }

// OwnAs makes r belong to the same goroutine as o.
func (r *Runtime) OwnAs(o *Runtime) { r.owner.Store(o.owner.Load()) }

// Foreign reports whether the calling goroutine is not the one that runs the subtask's
// operators.
func (r *Runtime) Foreign() bool {
	own := r.owner.Load()
	if own == 0 || own == host.GoroutineID() {
		return false
	}
	if r.Enters != nil && r.Enters() {
		r.Own()
		return false
	}
	return true
}

// Strays is called in a goroutine that is about to emit a record for the operator op. If
// that is not the subtask's goroutine, Strays fails the attempt and returns true.
//
// A check takes about a microsecond. So Emit makes it only in test builds, for some of the
// records, and weirtest for all. In other builds the loop calls Strayed after it has slept.
func (r *Runtime) Strays(op int32) bool {
	if !r.Foreign() {
		return false
	}
	r.failForeignEmission(op, emitter())
	return true
}

// inHarness reports whether a harness of weirtest runs the operators. Checks that production makes
// for some records, or not at all, are then made for each.
func (r *Runtime) inHarness() bool { return r != nil && r.Enters != nil }

// ownerOnly is a Receiver that refuses records from other goroutines than the subtask's. It is
// linked only in a harness, so production does not pay for it.
type ownerOnly[T any] struct {
	next Receiver[T]
	rt   *Runtime
	op   int32
}

// Receive implements Receiver.
func (o *ownerOnly[T]) Receive(v T) {
	if !o.rt.Strays(o.op) {
		o.next.Receive(v)
	}
}

// Strayed reports whether Operator has changed while it should have been NoOperator: then
// another goroutine has emitted a record. In that case it fails the attempt.
func (r *Runtime) Strayed() bool {
	if r.Operator == NoOperator {
		return false
	}
	r.failForeignEmission(r.Operator, "")
	return true
}

func (r *Runtime) failForeignEmission(op int32, where string) {
	err := fmt.Errorf("a record is emitted from another goroutine than the subtask's%s: %w", where, ErrGoroutine)
	if !r.foreignEmission.CompareAndSwap(nil, &foreignEmission{op, Fatal(err)}) {
		return
	}
	r.Attention.Store(true)
	if r.Wake != nil {
		r.Wake()
	}
}

// emitter returns the place in user code that called Emit, as " at main.go:17 (main.ask)";
// "" if there is none.
func emitter() string {
	pcs := make([]uintptr, 16)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs)])
	for {
		f, more := frames.Next()
		if f.Function != "" && (!strings.HasPrefix(f.Function, "github.com/weirstream/weir") || strings.HasSuffix(f.File, "_test.go")) {
			return fmt.Sprintf(" at %s:%d (%s)", f.File[strings.LastIndexByte(f.File, '/')+1:], f.Line, f.Function)
		}
		if !more {
			return ""
		}
	}
}
