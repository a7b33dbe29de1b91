package task

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/table"
)

// Failure is the error of a failed attempt, with its circumstances.
type Failure struct {
	UID         string // of the operator whose code ran
	Subtask     int
	Parallelism int
	Key         string // "key 7 (key group 12)", or ""
	Position    string // of the source reader, or ""
	Stack       string // of a panic, the user's frame first
	Fatal       bool   // a restart will not help
	Refused     bool   // with Fatal: a restart may help if the operator has worked; see refusal.go
	Damaged     bool   // the restored snapshot can't be read
	Err         error

	Damage statebackend.Damage  // with Damaged: the file of keyed state, if it is known
	Record *metapb.FailedRecord // what the subtask was processing; nil if the program is not at fault
}

// Error returns one line with the operator, the key, the source position and the cause.
func (f *Failure) Error() string {
	var b strings.Builder
	if source := job.EnumeratorOf(f.UID); source != "" {
		fmt.Fprintf(&b, "enumerator of %q", source)
	} else {
		fmt.Fprintf(&b, "operator %q, subtask %d of %d", f.UID, f.Subtask, f.Parallelism)
	}
	if key, group, ok := strings.CutLast(strings.TrimPrefix(f.Key, "key "), " (key group "); ok {
		fmt.Fprintf(&b, ", at key %s (key group %s", userdata.Of(key), group)
	}
	if f.Position != "" {
		b.WriteString(", source " + withPreposition(f.Position))
	}
	return b.String() + ": " + userdata.Text(f.Err)
}

// withPreposition puts "at" before a reader's position, unless that begins with a preposition.
func withPreposition(position string) string {
	switch word, _, _ := strings.Cut(position, " "); word {
	case "after", "at", "before", "behind", "between", "from", "in", "up":
		return position
	}
	return "at " + position
}

// Unwrap returns the cause.
func (f *Failure) Unwrap() error { return f.Err }

// Detail returns the error with the stack of a panic.
func (f *Failure) Detail() string {
	if f.Stack == "" {
		return f.Error()
	}
	return f.Error() + "\n" + f.Stack
}

// panicError is a recovered panic.
type panicError struct {
	value any
	where string // the user's frame, "main.go:17 (main.parse)"
	stack string
}

func (e *panicError) Error() string {
	if e.where == "" {
		return fmt.Sprintf("panic: %v", e.value)
	}
	return fmt.Sprintf("panic: %v, at %s", e.value, e.where)
}

func (e *panicError) Unwrap() error {
	err, _ := e.value.(error)
	return err
}

// guard calls f and turns a panic into an error.
func (t *Task) guard(f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			where, stack := panicStack()
			err = &panicError{v, where, stack}
		}
	}()
	return f()
}

// isUnreadable reports whether a store can't serve a file of a snapshot at all, as for an archived
// object. An error of the operating system does not count: another host may not have it.
func isUnreadable(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) && !errors.As(err, new(syscall.Errno))
}

// failure adds the circumstances to err: the operator, the key and the source position.
func (t *Task) failure(err error) *Failure {
	number, ofUser := t.rt.Err()
	restoring := errors.As(err, new(*restoreError)) // not caused by the present record or operator
	ofState := t.backend != nil && t.backend.Store().Err() != nil && errors.Is(err, t.backend.Store().Err())
	switch {
	case restoring, ofState: // only the head has keyed state
		number = 0
	case ofUser == nil || !errors.Is(err, ofUser):
		number = t.rt.Operator
	}
	f := &Failure{
		UID: t.uidOf(number), Err: t.adviseReload(err),
		Subtask: t.o.Subtask.Index, Parallelism: t.vertex.Parallelism,
	}
	f.Fatal, f.Refused = t.classify(err)
	// These errors come again after a restart: so does ErrBudget, because the state is as large then.
	f.Fatal = f.Fatal || errors.Is(err, statebackend.ErrSchema) || errors.Is(err, operator.ErrKey) ||
		errors.Is(err, statebackend.ErrKeyTooLong) || errors.Is(err, statebackend.ErrBudget) ||
		(t.phase == initializing || restoring || ofState) && isUnreadable(err)
	f.Damaged = (t.phase == initializing || restoring) && t.o.RestoredCheckpoint != 0 && isDamaged(err)
	if t.backend != nil && t.o.RestoredCheckpoint != 0 && isDamaged(err) { // restored runs are read at any time
		if d, found := t.backend.FindDamage(t.rt.Context, err); found {
			f.Damaged, f.Damage = true, d
		}
	}
	if errors.Is(err, statebackend.ErrMisplaced) { // a cold tier may meet the entry long after the restore
		f.Fatal, f.Err = !f.Damaged, fmt.Errorf("%w\n%v", f.Err, advice.Regroup("LAST"))
	}
	if p := (*panicError)(nil); errors.As(err, &p) {
		f.Stack = p.stack
	}
	switch {
	case ofState:
		f.Key = t.stateKey
	case !restoring && !errors.Is(err, statebackend.ErrCorrupt): // the damaged value may be that of any key
		f.Key = t.currentKey()
	}
	if !restoring && (!ofState || isOfRecord(err)) && !f.Damaged {
		f.Record = t.blame(f)
	}
	if f.Record != nil && t.careful == nil && isOfRecord(err) { // the job fails once a careful replay has named the record
		f.Fatal = false
	}
	_ = t.guard(func() error { // this call runs the code that may have failed
		if t.head != nil && t.phase != initializing && !t.replaying {
			f.Position = t.head.position()
		}
		return nil
	})
	return f
}

// stateFailed is called with the first error of the keyed state. It notes the key now, because
// another may be the current one by the time the loop stops.
func (t *Task) stateFailed(err error) {
	if table.IsOfCurrentKey(err) {
		t.stateKey = t.currentKey()
	}
	t.rt.Fail(err)
}

// currentKey describes the key for which user code is running, or returns "".
func (t *Task) currentKey() (key string) {
	_ = t.guard(func() error { // the key's type may have a String method that panics
		if t.atKey && t.chain[0].setup != nil {
			key = t.chain[0].setup.CurrentKey()
		}
		return nil
	})
	return key
}

// maxFrames is the largest number of stack frames in a Failure.
const maxFrames = 64

// panicStack returns the stack of the panic that is being recovered. where is the innermost frame of user code. text
// begins with that frame; frames of Go and of Weir that it has called follow at the end.
func panicStack() (where, text string) {
	pcs := make([]uintptr, maxFrames)
	callers := runtime.CallersFrames(pcs[:runtime.Callers(3, pcs)])
	var all stack
	for {
		f, more := callers.Next()
		switch {
		case f.Function == "":
		case f.Function == "runtime.gopanic" || f.Function == "runtime.sigpanic":
			all = all[:0] // the frames so far belong to the recovery
		default:
			all = append(all, f)
		}
		if !more {
			break
		}
	}
	first := slices.IndexFunc(all, isUser)
	if first < 0 {
		return "", all.format(0)
	}
	f := all[first]
	return fmt.Sprintf("%s:%d (%s)", f.File[strings.LastIndexByte(f.File, '/')+1:], f.Line, f.Function), all.format(first)
}
