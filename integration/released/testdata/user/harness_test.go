package user

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/weirtest"
)

// failure is a testing.TB that records why a test has failed.
type failure struct {
	testing.TB
	text string
}

func (f *failure) Fatal(args ...any)                 { f.text = fmt.Sprint(args...); runtime.Goexit() }
func (f *failure) Fatalf(format string, args ...any) { f.Fatal(fmt.Sprintf(format, args...)) }

func inGoroutine(f func()) {
	var g sync.WaitGroup
	g.Go(f)
	g.Wait()
}

// stray emits its thousandth record from another goroutine, to the side output if it has one.
type stray struct{ side *weir.Collector[int] }

func (s stray) Process(v int, out *weir.Collector[int]) error {
	if s.side != nil {
		out = s.side
	}
	if v < 999 {
		out.Emit(v)
	} else {
		inGoroutine(func() { out.Emit(v) })
	}
	return nil
}

// TestStrayEmission checks that the harnesses report an emission from another goroutine.
func TestStrayEmission(t *testing.T) {
	for output, newStray := range map[string]func(*weir.Setup) stray{
		"main": func(*weir.Setup) stray { return stray{} },
		"side": func(s *weir.Setup) stray { return stray{s.Side(weir.NewTag[int]("side"))} },
	} {
		for name, start := range map[string]func(testing.TB) *weirtest.Harness[int, int]{
			"Stream": func(t testing.TB) *weirtest.Harness[int, int] { return weirtest.Stream(t, newStray) },
			"Pipeline": func(t testing.TB) *weirtest.Harness[int, int] {
				return weirtest.Pipeline(t, func(in *weir.Stream[int]) *weir.Stream[int] {
					return in.Process("stray", newStray).Filter("none", func(int) bool { return false })
				})
			},
		} {
			f := &failure{TB: t}
			inGoroutine(func() {
				h := start(f)
				for v := range 1000 {
					h.Push(weirtest.Start, v)
				}
			})
			if !strings.Contains(f.text, "from another goroutine than the subtask's at harness_test.go") {
				t.Errorf("%s, %s output: failed with %q", name, output, f.text)
			}
		}
	}
}
