package instrument

import (
	"encoding/json"
	"os"

	"github.com/weirstream/weir/operator"
)

// FiringsSuffix takes the place of CommittedSuffix in the name of the file that has the Firings of
// those records, as a JSON array. It is missing if there are none.
const FiringsSuffix = ".firings"

// Firing is one emission of a window's results.
type Firing struct {
	Key  string // as in the report of a failure, which shortens long keys
	Time int64  // of the results, which is the last ms of the window
	// ByTimer is set if the call of the operator began with a result at its own time, as that of a timer
	// does. It is not set for an update by a record, unless that has the window's last ms.
	ByTimer bool
	Record  string // the first result
}

// tracer implements operator.Tracer. It follows the calls of the keyed operator at the head of a subtask.
type tracer struct {
	subtask *Subtask
	rt      *operator.Runtime
	calls   uint64
	key     string // of the current call
	time    int64  // of its record or timer
}

// Key implements operator.Tracer.
func (t *tracer) Key(text string) {
	t.calls++
	t.key, t.time = text, t.rt.Time
	if t.subtask.keys {
		_, err := t.subtask.call(Event{Point: Key})
		t.rt.Fail(err)
	}
}

// Untrace implements operator.Tracer.
func (*tracer) Untrace(string) (resume func()) { return func() {} }

// firings collects the Firings of a Recorder between two checkpoints.
type firings struct {
	all  []Firing
	call uint64 // that has emitted last
	last Firing
}

// note is called for each record of the sink. Those of one call and one time are one firing.
func (f *firings) note(t *tracer, line []byte) {
	if t.calls == 0 || t.rt.Time == operator.NoTime {
		return
	}
	switch at := t.rt.Time; {
	case f.call != t.calls:
		f.call, f.last = t.calls, Firing{Key: t.key, Time: at, ByTimer: at == t.time}
	case f.last.Time != at: // a timer also fires the next windows of its key
		f.last.Time = at
	default:
		return
	}
	f.last.Record = string(line[:len(line)-1])
	f.all = append(f.all, f.last)
}

// write moves the collected Firings to a file.
func (f *firings) write(path string) error {
	if len(f.all) == 0 {
		return nil
	}
	text, err := json.Marshal(f.all)
	if err != nil {
		return err
	}
	f.all = f.all[:0]
	return os.WriteFile(path, text, 0o600)
}
