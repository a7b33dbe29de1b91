package weirtest

import (
	"io"
	"log/slog"
	"os"
	"sync"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/internal/cluster/config"
)

// testLog writes the runtime's log to the output of the test, which is shown if the test
// fails. Lines after the end of the test are dropped, because a worker on a killed
// TaskManager may still log something.
type testLog struct {
	mu sync.Mutex
	to io.Writer // nil after the end
}

func newTestLog(t testing.TB) *testLog { return &testLog{to: t.Output()} }

// logger returns a logger for warnings and errors, or for the level in weir.EnvLog. An
// unknown level fails the test.
func (l *testLog) logger(t testing.TB) *slog.Logger {
	t.Helper()
	level := slog.LevelWarn
	if v := os.Getenv(weir.EnvLog); v != "" {
		var err error
		if level, err = config.ParseLogLevel(weir.EnvLog, v); err != nil {
			t.Fatal(err)
		}
	}
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: level}))
}

// Write implements io.Writer.
func (l *testLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.to == nil {
		return len(p), nil
	}
	return l.to.Write(p)
}

func (l *testLog) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.to = nil
}
