package weir

import (
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/minicluster"
)

// TestReplaced: only existing sources and sinks can be replaced, by ones of the same type.
func TestReplaced(t *testing.T) {
	build := func(env *Env) error { env.From("in", numbers(5)).To("out", nullSink[uint64]{}); return nil }
	sources := func(uid string, s any) *minicluster.Replacements {
		return &minicluster.Replacements{Sources: map[string]any{uid: s}}
	}
	for name, c := range map[string]struct {
		set  *minicluster.Replacements
		want string
	}{
		"nothing":         {nil, ""},
		"source":          {sources("in", numbers(7)), ""},
		"sink":            {&minicluster.Replacements{Sinks: map[string]any{"out": Sink[uint64](nullSink[uint64]{})}}, ""},
		"unknown source":  {sources("inn", numbers(7)), `the program has no source "inn" to replace; it has "in"`},
		"sink as source":  {sources("out", numbers(7)), `no source "out" to replace; it has "in"`},
		"other records":   {sources("in", nullSink[int]{}), `source "in" can't be replaced by a weir.nullSink[int]: its type must be operator.Source[uint64]`},
		"unknown sink":    {&minicluster.Replacements{Sinks: map[string]any{"x": nullSink[int]{}}}, `no sink "x" to replace; it has "out"`},
		"sink of another": {&minicluster.Replacements{Sinks: map[string]any{"out": nullSink[int]{}}}, `sink "out" can't be replaced by a weir.nullSink[int]: its type must be operator.Sink[uint64]`},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := planOf(build, Replaced(c.set))
			switch {
			case c.want == "" && err != nil:
				t.Error(err)
			case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
				t.Errorf("error %v, want one with %q", err, c.want)
			}
		})
	}
}

// nullSink is a sink that drops its records, and its writer.
type nullSink[T any] struct{}

func (s nullSink[T]) NewWriter(*Setup) (Writer[T], error) { return s, nil }
func (nullSink[T]) Write(T) error                         { return nil }
