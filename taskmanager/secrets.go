package taskmanager

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/base/secret"
)

const (
	// maxSecretBytes is the size of the largest file that is taken for a secret, and of the longest
	// line that is held back.
	maxSecretBytes = 64 << 10
	// rereadSecrets is the shortest time between two reads of the folder of secrets.
	rereadSecrets = 10 * time.Millisecond
)

// outputSecrets has the secrets to remove from the output of a worker. The worker redacts its own
// log, but not what the program prints, or Go's report of a crash. The TaskManager does not know
// which secrets a program reads, so it takes all in the folder. It leaves short ones, because it
// can't tell them from the syntax of a line.
type outputSecrets struct {
	dir    string // "": there is none
	values secret.Set

	mu   sync.Mutex
	read time.Time         // when dir was read last
	last map[string]string // values by file
}

// refresh adds the present values. A file that can't be read is skipped: the worker reports that if
// the program needs it.
func (s *outputSecrets) refresh() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" || time.Since(s.read) < rereadSecrets {
		return
	}
	s.read = time.Now()
	if s.last == nil {
		s.last = map[string]string{}
	}
	entries, _ := os.ReadDir(s.dir)
	for _, e := range entries {
		path := filepath.Join(s.dir, e.Name())
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > maxSecretBytes {
			continue
		}
		b, _ := os.ReadFile(path)
		if value := strings.TrimRight(string(b), "\r\n"); value != s.last[path] && len(strings.TrimSpace(value)) >= secret.Long {
			s.last[path] = value
			s.values.Add(e.Name(), value)
		}
	}
}

// redactedOutput passes one output of a worker on without secrets. It writes whole lines, because a
// secret may arrive in two pieces.
type redactedOutput struct {
	secrets *outputSecrets
	to      io.Writer // never fails
	rest    []byte    // the unfinished line
}

// Write implements io.Writer.
func (o *redactedOutput) Write(p []byte) (int, error) {
	if o.secrets.refresh(); o.secrets.values.Empty() {
		return o.to.Write(p)
	}
	o.rest = append(o.rest, p...)
	n := bytes.LastIndexByte(o.rest, '\n') + 1
	if len(o.rest)-n > maxSecretBytes {
		n = len(o.rest)
	}
	o.pass(n)
	return len(p), nil
}

// pass writes the first n bytes of rest.
func (o *redactedOutput) pass(n int) {
	if n > 0 {
		_, _ = io.WriteString(o.to, o.secrets.values.Redact(string(o.rest[:n])))
		o.rest = append(o.rest[:0], o.rest[n:]...)
	}
}

// flush writes the unfinished line. The worker has ended.
func (o *redactedOutput) flush() { o.pass(len(o.rest)) }
