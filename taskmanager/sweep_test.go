package taskmanager

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/base/network"
)

// TestSweep checks that removeOld removes old entries and those beyond the limit, but none that
// keep returns true for.
func TestSweep(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	for _, f := range []struct {
		path string
		age  time.Duration
	}{
		{"logs/old/worker-1.log", 8 * 24 * time.Hour}, {"logs/young/worker-1.log", time.Hour},
		{"logs/kept/worker-1.log", 30 * 24 * time.Hour},
		{"logs/younger/worker-1.log", time.Minute}, {"logs/third/worker-1.log", 2 * time.Hour},
	} {
		path := filepath.Join(dir, f.path)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, p := range []string{path, filepath.Dir(path)} {
			if err := os.Chtimes(p, now.Add(-f.age), now.Add(-f.age)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := removeOld(filepath.Join(dir, "logs"), now.Add(-keepFor), 2, func(name string) bool {
		return name == "kept"
	}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"old": false, "young": true, "kept": true, "younger": true, "third": false,
	} {
		if _, err := os.Stat(filepath.Join(dir, "logs", name)); (err == nil) != want {
			t.Errorf("%s: is there %v, want %v", name, err == nil, want)
		}
	}
}

// TestFilesOfKilledProcesses checks what is removed when the TaskManager starts, and when a worker ends.
func TestFilesOfKilledProcesses(t *testing.T) {
	create := func(w *world, name string) {
		if err := os.CopyFS(w.dir, fstest.MapFS{name: {}}); err != nil {
			w.t.Fatal(err)
		}
	}
	inWorld(t, func(w *world) { create(w, "binaries/.fetch-1") }, func(w *world) {
		expect := func(pattern string, n int) {
			synctest.Wait()
			if found, _ := filepath.Glob(filepath.Join(w.dir, pattern)); len(found) != n {
				w.t.Errorf("%d files match %s, want %d", len(found), pattern, n)
			}
		}
		expect("binaries/*", 0)
		p, _ := w.ready(1)
		synctest.Wait()
		w.tm.do(func(t *TaskManager) { t.sockets = &network.SocketFolder{Path: w.dir} })
		create(w, "w1")
		create(w, "w12")
		for i := range maxKept + 5 {
			create(w, fmt.Sprint("binaries/", i))
		}
		w.ended(p, 1, "signal: killed", false)
		expect("w1", 0)
		expect("w12", 1)
		expect("binaries/*", maxKept)
	})
}
