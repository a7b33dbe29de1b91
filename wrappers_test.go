package weir_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/weirtest"
	"github.com/weirstream/weir/window"
)

// forwarding wraps the parts of a source. Its parts are opaque unless unwraps is set.
type forwarding[T any] struct {
	weir.Source[T]
	unwraps bool
}

type (
	forwardingEnumerator    struct{ operator.Enumerator }
	forwardingReader[T any] struct{ operator.Reader[T] }

	unwrappingSource[T any] struct{ forwarding[T] }
	unwrappingEnumerator    struct{ forwardingEnumerator }
	unwrappingReader[T any] struct{ forwardingReader[T] }
)

func (s unwrappingSource[T]) UnwrapConnector() any  { return s.Source }
func (e unwrappingEnumerator) UnwrapConnector() any { return e.Enumerator }
func (r unwrappingReader[T]) UnwrapConnector() any  { return r.Reader }

func (s forwarding[T]) NewEnumerator(c *operator.SourceContext) (operator.Enumerator, error) {
	e, err := s.Source.NewEnumerator(c)
	switch {
	case e == nil:
		return nil, err
	case s.unwraps:
		return unwrappingEnumerator{forwardingEnumerator{e}}, nil
	}
	return forwardingEnumerator{e}, nil
}

func (s forwarding[T]) NewReader(c *operator.SourceContext) (operator.Reader[T], error) {
	r, err := s.Source.NewReader(c)
	if s.unwraps {
		return unwrappingReader[T]{forwardingReader[T]{r}}, err
	}
	return forwardingReader[T]{r}, err
}

// Poll is slow, so that checkpoints and watermarks fall within the input.
func (r forwardingReader[T]) Poll(b *stream.Batch[T]) (operator.Polled, error) {
	work()
	b.Values = b.Values[:0:min(cap(b.Values), 20)]
	return r.Reader.Poll(b)
}

// runWrapped runs a job, which must name each of the opaque wrappers, and no other.
func runWrapped(t *testing.T, build func(*weir.Env) error, parallelism int, opaque ...string) {
	t.Helper()
	var stdout, stderr strings.Builder
	opts := []weir.Option{weir.Parallelism(parallelism)}
	args := []string{"-D", "pipeline.auto-watermark-interval=1ms"}
	if code := weir.RunMain(t.Context(), build, opts, args, func(string) string { return "" }, &stdout, &stderr); code != 0 {
		t.Fatalf("exit code %d: %s", code, &stderr)
	}
	t.Log(&stderr)
	for _, wrapper := range opaque {
		if !strings.Contains(stderr.String(), wrapper) {
			t.Errorf("no warning names %s", wrapper)
		}
	}
	if advised := strings.Contains(stderr.String(), "UnwrapConnector"); advised != (len(opaque) > 0) {
		t.Errorf("UnwrapConnector is advised: %v", advised)
	}
}

// TestWrappedFiles: no record is late, although the files are not in the order of their times.
func TestWrappedFiles(t *testing.T) {
	testsize.Large(t)
	const files, lines = 10, 400
	for _, padding := range []int{0, 3000} { // small files are assigned in groups
		dir := t.TempDir()
		for f := range files {
			var text []byte
			for i := range lines {
				text = fmt.Appendf(text, "%*d\n", padding, f*7%files*lines+i)
			}
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(f)), text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		timeOf := func(line string) time.Time {
			seconds, _ := strconv.Atoi(strings.TrimSpace(line))
			return time.Unix(int64(seconds), 0)
		}
		for name, c := range map[string]struct {
			source weir.Source[string]
			opaque []string
		}{
			"opaque":       {forwarding[string]{file.Lines(dir), false}, []string{"forwarding[string]", "forwardingEnumerator", "forwardingReader"}},
			"opaque parts": {unwrappingSource[string]{forwarding[string]{file.Lines(dir), false}}, []string{"forwardingEnumerator", "forwardingReader"}},
			"unwrapping":   {unwrappingSource[string]{forwarding[string]{file.Lines(dir), true}}, nil},
		} {
			t.Run(fmt.Sprint(name, padding), func(t *testing.T) {
				var counted atomic.Int64
				runWrapped(t, func(env *weir.Env) error {
					env.From("lines", c.source).EventTime(timeOf, 0).KeyBy(func(string) int { return 0 }).Window(window.Tumbling(time.Minute)).
						Fold("count", int64(0), func(n int64, _ string) int64 { return n + 1 },
							func(_ int, _ window.Span, n int64) int64 { return counted.Add(n) }).To("out", discard[int64]{})
					return nil
				}, 2, c.opaque...)
				if counted.Load() != files*lines {
					t.Errorf("%d of %d records were counted", counted.Load(), files*lines)
				}
			})
		}
	}
}

// foreignTable is a table whose reader is not known to be built in.
type foreignTable struct{ *weirtest.Feed[rowChange] }

func (f foreignTable) NewReader(c *operator.SourceContext) (operator.Reader[rowChange], error) {
	return f.Feed.NewReader(&operator.SourceContext{Runtime: &operator.Runtime{Subtask: c.Subtask}})
}

// TestWrappedTable: the stream waits for the load, also if a wrapper hides the reader's Loaded.
func TestWrappedTable(t *testing.T) {
	const keys = 4000
	rows := make([]rowChange, keys)
	for i := range rows {
		rows[i].Key = uint64(i)
	}
	for _, name := range []string{"built in", "foreign", "unwrapping"} {
		t.Run(name, func(t *testing.T) {
			feed := weirtest.NewFeed(t, rows...)
			table := forwarding[rowChange]{Source: feed}
			opaque := []string{"forwardingReader"}
			switch name {
			case "foreign":
				table.Source = foreignTable{feed}
			case "unwrapping":
				table.unwraps = true
				opaque = nil
			}
			var seen, unmet atomic.Int64
			runWrapped(t, func(env *weir.Env) error {
				changes := env.From("rows", unwrappingSource[rowChange]{table})
				env.From("keys", countTo(keys)).KeyBy(weir.Self).JoinTable(changes).ApplyLeft("join", func(_ uint64, row int64, met bool) int64 {
					if !met {
						unmet.Add(1)
					}
					if seen.Add(1) == keys {
						feed.End()
					}
					return row
				}).To("out", discard[int64]{})
				return nil
			}, 1, opaque...)
			if unmet.Load() > 0 {
				t.Errorf("%d of %d records have met no row", unmet.Load(), keys)
			}
		})
	}
}
