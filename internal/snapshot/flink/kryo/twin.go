package kryo

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/weirstream/weir/internal/base/layout"
	"github.com/weirstream/weir/internal/snapshot/dynamic"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

// ErrAmbiguous means that the values seen so far can be read in several ways, with different results.
var ErrAmbiguous = errors.New("can be read in more than one way")

// maxTrials limits the work for one value. Only many fields without tags come near it.
const maxTrials = 50_000

// Twin decodes the values of one state that have the job's own classes, with the help of the Go
// types that they are to become.
//
// Kryo writes the fields of such a class in the order of their names in Java, without names, types
// or lengths. A Go struct gives the number and the types of the fields, but its names may sort in
// another order, and it does not tell whether a number is boxed or a class is final. A Twin guesses
// none of that. It keeps every reading that has consumed all values so far to their last byte, and
// accepts a value only if these agree on it. The order of fields that are tagged with their names
// in Java is known. Only one goroutine may use a Twin.
type Twin struct {
	// Hooks read classes, by their names.
	Hooks map[string]*Hook
	// Note is called once for each struct that a class was read as. class is "" if it is not stored.
	Note func(class, layout string)

	structs  []*structure // the candidates for a class
	byLayout map[*layout.Type]*structure
	byText   map[string]*structure
	classes  []string         // the names that readings refer to by their indexes
	encoder  *dynamic.Encoder // of the values; nil if their layout is not known
	readings []reading
	err      error // why no reading is left
}

// question is something that neither the bytes nor the Go types tell.
type question struct {
	about any // a class, a layout or a structure
	in    string
	n     int
}

// reading has the answers to the questions that have come up.
type reading map[question]int

// trial decodes one value with one reading.
type trial struct {
	*Twin
	answers reading
	forks   []reading // those that answer a new question differently
	class   string    // the last class of the job that was met
	unnoted map[*structure]string
	hookErr error
}

// NewTwin returns a Twin for values with the layout l. If l is nil, each of the job's classes may be
// any struct within the other layouts.
func NewTwin(l *layout.Type, others ...*layout.Type) *Twin {
	t := &Twin{byLayout: map[*layout.Type]*structure{}, byText: map[string]*structure{}, readings: []reading{{}}}
	if l != nil {
		t.encoder, others = dynamic.EncoderOf(l, false), []*layout.Type{l}
		t.encoder.AllowDrop = true
	}
	for _, l := range others {
		t.collect(l)
	}
	return t
}

// collect adds the structs within l to the candidates.
func (t *Twin) collect(l *layout.Type) {
	if l == nil {
		return
	}
	if l.Kind == layout.Struct {
		if s := t.structureOf(l); !slices.Contains(t.structs, s) {
			t.structs = append(t.structs, s)
		}
		for _, f := range l.Fields {
			t.collect(f.Type)
		}
	}
	t.collect(l.Key)
	t.collect(l.Elem)
}

// choose returns the answer to q, which has n possible ones. If q is new, the other answers are left
// for later trials.
func (d *decoder) choose(q question, n int) int {
	t := d.trial
	if n == 1 || d.Err() != nil {
		return 0
	}
	if _, known := t.answers[q]; !known {
		for i := 1; i < n; i++ {
			fork := maps.Clone(t.answers)
			fork[q], t.forks = i, append(t.forks, fork)
		}
		t.answers[q] = 0
	}
	return t.answers[q]
}

// Decode returns the results of read, which must decode all of b from its Reader, and is called once
// for each reading. The first result is the value. Errors match javaio.ErrUnsupported. After
// ErrAmbiguous, other values may still rule out the wrong readings; other errors are final.
func (t *Twin) Decode[T any](b []byte, read func(*javaio.Reader) (any, T)) (value any, extra T, err error) {
	if t.err != nil {
		return nil, extra, t.err
	}
	var accepted, furthest *trial
	var reached *javaio.Reader // that of furthest
	pending := t.readings
	t.readings = nil
	for trials := 0; len(pending) > 0; trials++ {
		last := len(pending) - 1
		try, r := &trial{Twin: t, answers: pending[last]}, javaio.FromBytes(b)
		r.Context = try
		v, x := read(r)
		if pending = append(pending[:last], try.forks...); trials == maxTrials {
			t.err = misfit(fmt.Sprintf("the class %.200q in Kryo can be read in too many ways: %s", try.class, tagFields))
			return nil, extra, t.err
		}
		if r.End() != nil || t.misplaces(v) {
			if furthest == nil || furthest.hookErr == nil && (try.hookErr != nil || r.Offset() > reached.Offset()) {
				furthest, reached = try, r
			}
			continue
		}
		if t.readings = append(t.readings, try.answers); accepted == nil {
			accepted, value, extra = try, v, x
		} else if err == nil {
			err = compare(value, v)
		}
	}
	if accepted == nil {
		t.err = furthest.failure(reached.Err())
		return nil, extra, t.err
	}
	if err == nil {
		accepted.note()
	}
	return value, extra, err
}

// GiveUp makes err the result for all further values.
func (t *Twin) GiveUp(err error) { t.err = err }

// Readings returns the number of readings that fit all values so far.
func (t *Twin) Readings() int { return len(t.readings) }

// misplaces reports whether v has an object that was read as another struct than the one in its place.
func (t *Twin) misplaces(v any) (wrong bool) {
	if t.encoder == nil {
		return false
	}
	t.encoder.Adapt = func(l *layout.Type, v any) any {
		if s, ok := v.(dynamic.Struct); ok && l.Kind != layout.Pointer && l.Kind != layout.Dated {
			readAs := func(other *structure) bool { return other.names == s.Names && other != t.byLayout[l] }
			wrong = wrong || slices.ContainsFunc(t.structs, readAs)
		}
		return v
	}
	_, _ = t.encoder.Append(nil, v) // the caller's own encoder reports what does not fit
	return wrong
}

const tagFields = `tag each field of its struct with the exact name in Java, as in weir:"was=name"`

// compare returns an error unless two readings have given the same value.
func compare(a, b any) error {
	x, _ := json.Marshal(dynamic.Show(a)) // can't fail for a result of Show
	y, _ := json.Marshal(dynamic.Show(b))
	if bytes.Equal(x, y) {
		return nil
	}
	same := 0
	for same < min(len(x), len(y)) && x[same] == y[same] {
		same++
	}
	from := bytes.LastIndexByte(x[:same], '{') // the struct in which they differ
	from = max(from, same-40, 0)
	return fmt.Errorf("a class in Kryo %w, such as %.80s and %.80s, %w", ErrAmbiguous, x[from:], y[from:],
		misfit("because Kryo stores no names of fields: "+tagFields))
}

// failure returns the error for a value that no reading fits. t has come furthest, and ended with err.
func (t *trial) failure(err error) error {
	other := ""
	switch {
	case t.hookErr != nil:
		return misfit(t.hookErr.Error())
	case t.Hooks[t.class] != nil:
		return misfit(fmt.Sprintf("the bytes of the class %.200q in Kryo are not what the function of ConvertKryo reads", t.class))
	case errors.As(err, new(*ClassError)):
		return fmt.Errorf("%w: read it with flink.ConvertKryo", err)
	case errors.Is(err, javaio.ErrUnsupported): // a wrong reading can end like this, too
		other = fmt.Sprintf(" (or else %v)", err)
	}
	return misfit(fmt.Sprintf("the class %.200q in Kryo does not fit the program's type%s: give it a struct of its own with exactly its fields, "+
		"numbers of the same size, and pointers for those that may be null; read enums and subclasses with flink.ConvertKryo", t.class, other))
}

// note reports the structs that t has used for the first time.
func (t *trial) note() {
	if len(t.unnoted) == 0 {
		return
	}
	for _, s := range slices.SortedFunc(maps.Keys(t.unnoted), (*structure).compare) {
		s.noted = true
		t.Note(t.unnoted[s], s.Text)
	}
}

// misfit is an error that matches javaio.ErrUnsupported, with a text of its own.
type misfit string

func (r misfit) Error() string { return string(r) }
func (r misfit) Unwrap() error { return javaio.ErrUnsupported }
