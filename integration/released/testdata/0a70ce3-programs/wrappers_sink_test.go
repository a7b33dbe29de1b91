package weir_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/weirtest"
)

type upperSink struct{ weir.Sink[string] }

func (s upperSink) NewWriter(setup *weir.Setup) (weir.Writer[string], error) {
	w, err := s.Sink.NewWriter(setup)
	return upperWriter{w}, err
}

type upperWriter struct{ inner weir.Writer[string] }

func (w upperWriter) Write(line string) error { return w.inner.Write(strings.ToUpper(line)) }

// UnwrapConnector lets the runtime call Open, Prepare, Commit and Close of the wrapped writer.
func (w upperWriter) UnwrapConnector() any { return w.inner }

func TestWrappedSink(t *testing.T) {
	dir := t.TempDir()
	weirtest.Run(t, func(env *weir.Env) error {
		env.From("lines", generator.Range(2, func(uint64) string { return "a" })).To("out", upperSink{file.LineSink(dir)})
		return nil
	}, weirtest.Setting("parallelism.default", "1")).Wait()
	names, _ := filepath.Glob(filepath.Join(dir, "[^._]*"))
	if len(names) != 1 {
		t.Fatalf("published %v", names)
	}
	if text, err := os.ReadFile(names[0]); string(text) != "A\nA\n" {
		t.Errorf("published %q: %v", text, err)
	}
}
