package statecheck_test

import (
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/weirtest"
)

// TestOtherConnector: a source is refused the positions of another connector before it starts.
func TestOtherConnector(t *testing.T) {
	job := func(source operator.Source[string]) func(*weir.Env) error {
		return func(env *weir.Env) error {
			env.From("in", source).Discard("out")
			return nil
		}
	}
	j := weirtest.Run(t, job(generator.Range(1<<40, func(uint64) string { return "" }, generator.Rate(100))))
	j.AwaitCheckpoint(1)
	s, _ := j.Stop()
	err := weirtest.Refused(t, job(file.Lines(t.TempDir())), weirtest.From(s))
	if want := `positions of the connector "generator", and the program's source is "file"`; !strings.Contains(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
}
