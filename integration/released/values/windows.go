package main

import (
	"reflect"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/window"
)

// key is the key of the windows. Each sample has its own.
type key struct {
	Name string
	At   time.Time
}

func keyOf(s sample) key { return key{s.Name, s.At} }

// inWindows puts each sample into each kind of window: into accumulators of several widths, into an
// accumulator with maps, and into a window that buffers its records.
func inWindows(in *weir.Stream[sample]) *weir.Stream[string] {
	byKey := in.KeyBy(keyOf)
	tumbling, sliding, session := window.Tumbling(time.Hour), window.Sliding(2*time.Hour, time.Hour), window.Session(time.Hour)
	purging := window.Purging(window.OnEventTime())
	var lines []*weir.Stream[string]
	for _, kind := range []struct {
		name    string
		windows func() *weir.Windowed[key, sample]
	}{
		{"tumbling", func() *weir.Windowed[key, sample] { return byKey.Window(tumbling) }},
		{"sliding", func() *weir.Windowed[key, sample] { return byKey.Window(sliding) }},
		{"session", func() *weir.Windowed[key, sample] { return byKey.Window(session) }},
		// With another trigger, windows have a more general layout.
		{"tumbling-purged", func() *weir.Windowed[key, sample] { return byKey.Window(tumbling).Trigger(purging) }},
		{"sliding-purged", func() *weir.Windowed[key, sample] { return byKey.Window(sliding).Trigger(purging) }},
		{"session-purged", func() *weir.Windowed[key, sample] { return byKey.Window(session).Trigger(purging) }},
	} {
		buffered := buffer(kind.name + "-records")
		lines = append(lines,
			fold(kind.windows(), kind.name+"-16", func(s sample) bytes16 { return bytes16{s.At, 1} }),
			fold(kind.windows(), kind.name+"-64", func(s sample) bytes64 { return bytes64{fiveTimes(s), 1} }),
			fold(kind.windows(), kind.name+"-65", func(s sample) bytes65 { return bytes65{fiveTimes(s), 1, true} }),
			fold(kind.windows(), kind.name+"-maps", weir.Self[sample]),
			kind.windows().Process(string(buffered), func(*weir.Setup) buffer { return buffered }))
	}
	return lines[0].Union(lines[1:]...)
}

// fold declares windows with an accumulator, which of makes from the only sample of a key.
func fold[A any](windows *weir.Windowed[key, sample], uid string, of func(sample) A) *weir.Stream[string] {
	var empty A
	return windows.Fold(uid, empty, func(_ A, s sample) A { return of(s) },
		func(k key, w window.Span, a A) string { return observation(uid, k.Name, w.StartTime().Hour(), k.At, a) },
		weir.Merge(func(a, b A) A {
			if reflect.ValueOf(b).IsZero() {
				return a
			}
			return b
		}))
}

// buffer is the function of a window that keeps its records. Its value is the uid.
type buffer string

// Process implements weir.WindowProcessor.
func (b buffer) Process(c *weir.Ctx[key], w window.Span, records []window.Element[sample], out *weir.Collector[string]) error {
	for _, r := range records {
		out.Emit(observation(string(b), r.Value.Name, w.StartTime().Hour(), c.Key().At, r.Value))
	}
	return nil
}
