package weir

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
)

// TestLocalMemory: a line that is too long for the worker is read once the error's advice is followed.
func TestLocalMemory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, []byte(strings.Repeat("x", 17<<20)), 0o600); err != nil {
		t.Fatal(err)
	}
	build := func(env *Env) error {
		env.From("lines", file.Lines(path)).Discard("out")
		return nil
	}
	const variable = "WEIR_TASKMANAGER_MEMORY_PROCESS_SIZE"
	for size, want := range map[string]string{"64mb": variable, "68mb": "", "much": variable} {
		t.Setenv(variable, size)
		var errs strings.Builder
		code := run(t.Context(), build, nil, nil, func(string) string { return "" }, io.Discard, &errs)
		if (code == exitOK) != (want == "") || !strings.Contains(errs.String(), want) {
			t.Errorf("%s: exit %d, %s", size, code, &errs)
		}
	}
}

// TestUnknownLogLevel: an unknown log level is refused before anything runs.
func TestUnknownLogLevel(t *testing.T) {
	build := func(env *Env) error {
		env.From("numbers", generator.Range(1, func(i uint64) uint64 { return i })).Print()
		return nil
	}
	runAt := func(level string) (code int, stdout, stderr string) {
		var out, errs strings.Builder
		code = run(t.Context(), build, nil, nil, func(name string) string {
			if name == EnvLog {
				return level
			}
			return ""
		}, &out, &errs)
		return code, out.String(), errs.String()
	}
	for level, want := range map[string]string{
		"inof":    "error: WEIR_LOG=inof is not a log level; did you mean WEIR_LOG=info?\n",
		"verbose": "error: WEIR_LOG=verbose is not a log level; one of debug, info, warn, error is possible\n",
	} {
		if code, out, errs := runAt(level); code != exitUsage || errs != want || out != "" {
			t.Errorf("WEIR_LOG=%s: exit %d, %q, want %q; stdout %q", level, code, errs, want, out)
		}
	}
	for _, level := range []string{"", "debug", "INFO", "warn", "error"} {
		if code, _, errs := runAt(level); code != exitOK {
			t.Errorf("WEIR_LOG=%s: exit %d, %s", level, code, errs)
		}
	}
}

// TestLocalModeTellsOfFailures: restarts of a failing job are printed to stderr without any
// setting. Otherwise a job that fails for ever would be silent.
func TestLocalModeTellsOfFailures(t *testing.T) {
	var failed atomic.Bool
	build := func(env *Env) error {
		env.Set("restart-strategy.type", "fixed-delay")
		env.From("numbers", generator.Range(10, func(i uint64) uint64 { return i })).
			Map("touchy", func(i uint64) uint64 {
				if !failed.Swap(true) {
					panic("hot")
				}
				return i
			}).Print()
		return nil
	}
	var stdout, stderr strings.Builder
	if code := run(t.Context(), build, nil, nil, func(string) string { return "" }, &stdout, &stderr); code != exitOK {
		t.Fatalf("exit %d: %s", code, stderr.String())
	}
	lines := strings.Split(strings.TrimSpace(stderr.String()), "\n")
	if len(lines) != 1 || !strings.HasPrefix(lines[0], `restart: operator "touchy", subtask 0`) || !strings.Contains(lines[0], "panic: hot") {
		t.Errorf("stderr is %q", stderr.String())
	}
}
