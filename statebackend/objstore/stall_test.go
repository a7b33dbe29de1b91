package objstore

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestCallWatch checks that overlapping slow calls are progress, and that they hide no call that hangs.
func TestCallWatch(t *testing.T) {
	var w callWatch
	now, last := time.Unix(0, 0), w.begin()
	busyMinute := func() (longest time.Duration) {
		for range 60 {
			next := w.begin()
			w.end(last)
			now, last = now.Add(time.Second), next
			longest = max(longest, w.stalled(now))
		}
		return longest
	}
	if d := busyMinute(); d > time.Second {
		t.Errorf("calls of one second have stalled for %v", d)
	}
	hanging := w.begin()
	if d := busyMinute(); d < 58*time.Second || d > time.Minute {
		t.Errorf("a call of one minute has stalled for %v", d)
	}
	w.end(hanging)
	if d := w.stalled(now); d != 0 {
		t.Errorf("a call that has returned has stalled for %v", d)
	}
}

func TestTouch(t *testing.T) {
	dir := t.TempDir()
	if err := Touch(t.Context(), dir); err != nil {
		t.Error(err)
	}
	if err := Touch(t.Context(), filepath.Join(dir, "missing")); err == nil {
		t.Error("a missing folder is no error")
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the folder has %v, %v", left, err)
	}
}
