package jobmaster_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// TestDeferredPointerDeletion checks that a checkpoint costs one transaction, and that the pointer
// and the files of a subsumed checkpoint are deleted even if no further checkpoint completes.
func TestDeferredPointerDeletion(t *testing.T) {
	inWorld(t, func(w *world) {
		j := w.submit(new(counting).as("count"), nil, nil)
		expect := func(when string, want int) {
			t.Helper()
			synctest.Wait()
			files, err := filepath.Glob(filepath.Join(j.CheckpointFolder(), "chk-*", "_metadata"))
			if pointers := j.metadata().Pointers; err != nil || len(files) != want || len(pointers) != want {
				t.Errorf("%s: %d pointers and %d _metadata files (%v), want %d", when, len(pointers), len(files), err, want)
			}
		}
		for range 5 {
			j.nextCheckpoint()
		}
		before := w.store.Revision()
		for range 10 {
			j.nextCheckpoint()
			expect("between checkpoints", 4)
		}
		if n := w.store.Revision() - before; n != 10 {
			t.Errorf("10 checkpoints take %d transactions", n)
		}
		j.setDropCommands(true)
		<-time.After(3 * time.Second)
		expect("without checkpoints", 3)
	})
}
