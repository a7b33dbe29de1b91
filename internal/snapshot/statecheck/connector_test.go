package statecheck_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/weirtest"
)

// TestOtherConnector: a source is refused the positions of another connector before it starts.
func TestOtherConnector(t *testing.T) {
	job := func(uid string, source operator.Source[string]) func(*weir.Env) error {
		return func(env *weir.Env) error {
			env.From(uid, source).Discard("out")
			return nil
		}
	}
	j := weirtest.Run(t, job("in", generator.Range(1<<40, func(uint64) string { return "" }, generator.Rate(100))))
	j.AwaitCheckpoint(1)
	s, _ := j.Stop()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "input"), []byte("a\nb\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := weirtest.Refused(t, job("in", file.Lines(dir)), weirtest.From(s))
	if want := `positions of the connector "generator", and the program's source is "file"`; !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
	next := &scenario{T: t, flags: []weirtest.Option{weirtest.From(weirtest.SavepointAt(s.Path))}}
	next.follow(hintsOf(t, err), advice.RenameSource("in"))
	var lines []string
	weirtest.Run(t, job("files", file.Lines(dir)), append(next.flags, weirtest.Capture("out", &lines))...).Wait()
	if slices.Sort(lines); !slices.Equal(lines, []string{"a", "b"}) {
		t.Errorf("the source has read %q", lines)
	}
}
