package history

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

const id = job.ID("0123456789abcdef0123456789abcdef")

// texts reads the job's events and formats each as "seq:text@epoch".
func texts(t *testing.T, dir string, after uint64, limit int) string {
	t.Helper()
	all, err := ReadEvents(dir, "weir", id, after, limit)
	if err != nil {
		t.Fatal(err)
	}
	var s []string
	for _, e := range all {
		s = append(s, fmt.Sprintf("%d:%s@%d", e.Seq, e.Text, e.Epoch))
	}
	return strings.Join(s, " ")
}

func open(t *testing.T, storage string, epoch uint64) *Log {
	t.Helper()
	l, err := OpenLog(storage, "weir", epoch, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// TestLeaders checks that each new leader continues the log, and that readers skip truncated lines
// and lines from a deposed leader.
func TestLeaders(t *testing.T) {
	dir := t.TempDir()
	if _, err := ReadEvents(dir, "weir", id, 0, 10); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("an unknown job: %v", err)
	}
	at := time.Date(2026, 11, 22, 1, 2, 3, 0, time.UTC)
	a := open(t, dir, 5)
	a.Append(id, api.Event{Time: at, Type: api.EventAccepted, Text: "one"})
	a.Append(id, api.Event{
		Time: at, Type: api.EventCheckpointCompleted, Text: "two", Checkpoint: 7, Bytes: 100, DurationMS: 12,
	})
	a.Close()
	path := filepath.Join(dir, "events", "weir", string(id), "0000000000000001.jsonl")
	b, err := os.ReadFile(path)
	want := `{"time":"2026-11-22T01:02:03Z","epoch":5,"type":"ACCEPTED","text":"one"}` + "\n" +
		`{"time":"2026-11-22T01:02:03Z","epoch":5,"type":"CHECKPOINT_COMPLETED","text":"two","checkpoint":7,"bytes":100,"duration-ms":12}` + "\n"
	if err != nil || string(b) != want {
		t.Fatalf("the log is\n%s%v, want\n%s", b, err, want)
	}
	if err := os.WriteFile(path, append(b, `{"time":"2026`...), 0o600); err != nil { // simulate a crash during a write
		t.Fatal(err)
	}
	second := open(t, dir, 9)
	second.Append(id, api.Event{Time: at, Text: "four"})
	second.Close()
	zombie := open(t, dir, 5)
	zombie.Append(id, api.Event{Time: at, Text: "of somebody who leads no more"})
	zombie.Close()
	third := open(t, dir, 12)
	third.Append(id, api.Event{Time: at, Type: api.EventEnded, Text: "six"})
	third.Close()
	if got, want := texts(t, dir, 0, 10), "1:one@5 2:two@5 4:four@9 6:six@12"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got, want := texts(t, dir, 1, 2), "2:two@5 4:four@9"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	third = open(t, dir, 12)
	third.Forget(id)
	third.Close()
	if _, err := ReadEvents(dir, "weir", id, 0, 10); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a job that is forgotten: %v", err)
	}
}

// TestSegments checks that a log's size is bounded, and that its oldest and newest events are kept.
func TestSegments(t *testing.T) {
	dir := t.TempDir()
	l := open(t, dir, 1)
	long := strings.Repeat("x", maxLineBytes/2)
	const n = 2 * maxLogBytes / (maxLineBytes / 2)
	for i := range n {
		l.Append(id, api.Event{Text: fmt.Sprint(i+1, " ", long)})
	}
	l.Close()
	all, err := ReadEvents(dir, "weir", id, 0, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		if !strings.HasPrefix(e.Text, fmt.Sprint(e.Seq, " ")) {
			t.Fatalf("event %d is %.10q", e.Seq, e.Text)
		}
	}
	segs, err := l.to[eventLogs].segments(id)
	if err != nil || len(segs) > n/2+1 || all[0].Seq != 1 || all[len(all)-1].Seq != n {
		t.Errorf("%d segments, events %d to %d of %d, %v", len(segs), all[0].Seq, all[len(all)-1].Seq, n, err)
	}
}
