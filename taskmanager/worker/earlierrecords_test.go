package worker_test

import (
	"slices"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/stream"
)

// keyedProcess is an operator with a key.
type keyedProcess process

func (p keyedProcess) Process(_ *weir.Ctx[int], v int, out *weir.Collector[int]) error {
	return p(v, out)
}

// delays keeps a record in a field, and in its list only for checkpoints.
type delays struct {
	held []int
	set  func([]int)
}

func (d *delays) Process(v int, out *weir.Collector[int]) error {
	for _, old := range d.held {
		out.Emit(old)
	}
	d.held = []int{v}
	return nil
}

func (d *delays) Snapshot(stream.CheckpointID) error { d.set(d.held); return nil }

// A list hides the source record only if the result may have come from it.
func TestListsAndTraces(t *testing.T) {
	const offset = 1000 // makes a result differ from its record
	failsLater := func(in ints) ints { return in.Map("f", func(v int) int { return panics(v % offset) }) }
	withList := func(f func(l *weir.List[int], v int) []int) func(ints) ints {
		return func(in ints) ints {
			return failsLater(in.KeyBy(byTen).Process("p", func(s *weir.Setup) keyedProcess {
				l := s.List[int]("list")
				return func(v int, out *weir.Collector[int]) error {
					for _, result := range f(l, v) {
						out.Emit(result)
					}
					return nil
				}
			}))
		}
	}
	const keyed, held = `KIND_PANIC in f, key "3", value "43": ` + named, `operator "p" keeps records, and may have emitted an earlier one`
	for _, c := range []failureCase{
		{name: "unused", build: withList(func(_ *weir.List[int], v int) []int { return []int{v + offset} }), want: keyed},
		{name: "only appended to", build: withList(func(l *weir.List[int], v int) []int {
			l.Append(v)
			return []int{v + offset}
		}), want: keyed},
		{name: "read for another record", build: withList(func(l *weir.List[int], v int) []int {
			if l.Append(v); v != bad {
				return []int{len(slices.Collect(l.All()))}
			}
			return []int{v + offset}
		}), want: keyed},
		{name: "read, but the record is passed on", build: withList(func(l *weir.List[int], v int) []int {
			l.Replace(append(slices.Collect(l.All()), v))
			return []int{v}
		}), want: keyed},
		{name: "an earlier record is emitted", build: withList(func(l *weir.List[int], v int) []int {
			defer l.Replace([]int{v})
			return slices.Collect(l.All())
		}), want: `KIND_PANIC in f, key "3", value "53": ` + held},
		{name: "unused operator state", build: func(in ints) ints {
			return failsLater(in.Process("p", func(s *weir.Setup) process {
				s.SplitList[int]("list")
				return func(v int, out *weir.Collector[int]) error { out.Emit(v + offset); return nil }
			}))
		}, want: `KIND_PANIC in f, key "", value "43": ` + named},
		{name: "operator state that is set for checkpoints", build: func(in ints) ints {
			return failsLater(in.Process("p", func(s *weir.Setup) *delays { return &delays{set: s.SplitList[int]("list").Set} }))
		}, want: `KIND_PANIC in f, key "", value "44": ` + held},
	} {
		t.Run(c.name, c.run)
	}
}
