package taskmanager

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/internal/base/host"
)

// TestCacheOutlivesWorker checks that a cache stays while its worker runs, and for keepCacheFor after its end.
//
//lint:bubble
func TestCacheOutlivesWorker(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		if host.DiskIsNearlyFull(w.dir) {
			t.Skip("a TaskManager keeps no caches on a disk that is nearly full")
		}
		p, _ := w.ready(1)
		dirs, _ := filepath.Glob(filepath.Join(w.dir, "cache", "*"))
		if len(dirs) != 1 {
			t.Fatalf("the caches of one worker are %v", dirs)
		}
		file := filepath.Join(dirs[0], "run")
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		after := func(d time.Duration, want bool) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if _, err := os.Stat(file); (err == nil) != want {
				t.Errorf("after %v more the file is there: %v, want %v", d, err == nil, want)
			}
		}
		w.tm.do((*TaskManager).sweepCaches)
		after(0, true)
		p.ended <- Exit{Reason: "over"}
		w.exited(1, "over", false)
		after(keepCacheFor-time.Second, true)
		after(time.Second+cacheSweepInterval, false)
	})
}

// TestFewCachesOfJob checks that a job that fails again and again does not fill the disk.
//
//lint:bubble
func TestFewCachesOfJob(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		for id := range uint64(5) {
			p, _ := w.ready(id + 1)
			if err := os.WriteFile(filepath.Join(w.dir, "cache", fmt.Sprint(jobA, "-", id+1), "run"), nil, 0o600); err != nil {
				t.Fatal(err)
			}
			p.ended <- Exit{Reason: "over"}
			w.exited(id+1, "over", false)
			time.Sleep(cacheSweepInterval)
			synctest.Wait()
		}
		if old, _ := filepath.Glob(filepath.Join(w.dir, "cache", "*-[123]")); len(old) > 0 {
			t.Errorf("%v are kept", old)
		}
	})
}
