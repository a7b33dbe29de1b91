package weirtest

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/operator"
)

var (
	unparsed = weir.NewTag[weir.DeadLetter[string]]("unparsed")
	odd      = weir.NewTag[weir.DeadLetter[int]]("odd")
)

// even refuses odd numbers, and panics on 13.
type even struct{}

func (even) Process(_ *weir.Ctx[int], n int, out *weir.Collector[int]) error {
	switch {
	case n == 13:
		panic("thirteen")
	case n%2 != 0:
		return errors.New("odd")
	}
	out.Emit(n)
	return nil
}

// TestDeadLetters: records on which an operator fails go to the side output, with the error
// and their position in the source, and the job continues. Without the option the job
// fails.
func TestDeadLetters(t *testing.T) {
	build := func(opts ...weir.Option) func(env *weir.Env) error {
		return func(env *weir.Env) error {
			parsed := env.From("lines", weir.Source[string](never{})).
				FlatMap("parse", func(l string, out *weir.Collector[int]) error {
					n, err := strconv.Atoi(l)
					if err == nil {
						out.Emit(n)
					}
					return err
				}, weir.DeadLetters(unparsed))
			numbers := parsed.KeyBy(func(n int) int { return n % 5 }).
				Process("even", func(*weir.Setup) even { return even{} }, opts...)
			numbers.Print()
			parsed.Side(unparsed).Map("a", func(d weir.DeadLetter[string]) string {
				return fmt.Sprintf("%s %s at %t", d.Operator, d.Record, d.Position != "")
			}).Print()
			if len(opts) > 0 {
				numbers.Side(odd).Map("b", func(d weir.DeadLetter[int]) string {
					return fmt.Sprintf("%s %d: %s, read %s", d.Operator, d.Record, d.Error, d.Position)
				}).Print()
			}
			return nil
		}
	}
	in := NewFeed(t, "2", "x", "7", "13", "", "40")
	in.End()
	var got []int
	var a, b []string
	Run(t, build(weir.DeadLetters(odd)), ReplaceSource("lines", in), Capture("even-print", &got), Capture("a-print", &a), Capture("b-print", &b)).Wait()
	slices.Sort(got)
	slices.Sort(a)
	slices.Sort(b)
	if d := cmp.Diff([]int{2, 40}, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if d := cmp.Diff([]string{"parse  at true", "parse x at true"}, a); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	if d := cmp.Diff([]string{"even 13: panic: thirteen, read before record 6", "even 7: odd, read before record 6"}, b); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
	again := NewFeed(t, "7")
	again.End()
	c := Run(t, build(), Setting("restart-strategy.type", "none"), ReplaceSource("lines", again), Capture("even-print", &got), Capture("a-print", &a))
	if why := c.WaitFailed(); !strings.Contains(why, "odd") {
		t.Errorf("failed with %q", why)
	}
}

// TestAwayIsNoDeadLetter: an error that wraps ErrAway restarts the job; the record does not
// become a dead letter.
func TestAwayIsNoDeadLetter(t *testing.T) {
	var asked atomic.Int64
	in := NewFeed(t, "1", "2")
	in.End()
	var got []int
	var dead []string
	r := Run(t, func(env *weir.Env) error {
		parsed := env.From("lines", weir.Source[string](never{})).FlatMap("parse", func(l string, out *weir.Collector[int]) error {
			if asked.Add(1) == 2 {
				return fmt.Errorf("ask for %s: %w", l, operator.ErrAway)
			}
			out.Emit(len(l))
			return nil
		}, weir.DeadLetters(unparsed))
		parsed.Print()
		parsed.Side(unparsed).Map("dead", func(d weir.DeadLetter[string]) string { return d.Error }).Print()
		return nil
	}, ReplaceSource("lines", in), Capture("parse-print", &got), Capture("dead-print", &dead)).Wait()
	if len(got) != 2 || len(dead) != 0 || r.Restarts != 1 {
		t.Errorf("%d records, dead letters %q, %d restarts", len(got), dead, r.Restarts)
	}
}
