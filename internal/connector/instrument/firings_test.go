package instrument

import (
	"slices"
	"testing"

	"github.com/weirstream/weir/operator"
)

func TestFirings(t *testing.T) {
	rt := new(operator.Runtime)
	calls, f := &tracer{subtask: new(Subtask), rt: rt}, new(firings)
	call := func(key string, at int64, results ...int64) {
		rt.Time = at
		calls.Key(key)
		for i, at := range results {
			rt.Time = at
			f.note(calls, []byte{byte('0' + i), '\n'})
		}
	}
	call("a", 9, 9, 9, 19)        // a timer fires two windows, the first with two results
	call("b", 9, 9)               // that of another key
	call("a", 12)                 // a record
	call("a", 5, 9)               // one that updates a window
	call("a", 9, 9)               // the timer again
	call("a", 9, operator.NoTime) // a result at the end of the input
	want := []Firing{{"a", 9, true, "0"}, {"a", 19, true, "2"}, {"b", 9, true, "0"}, {"a", 9, false, "0"}, {"a", 9, true, "0"}}
	if !slices.Equal(f.all, want) {
		t.Errorf("firings %v, want %v", f.all, want)
	}
}
