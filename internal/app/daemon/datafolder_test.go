package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestDataFolder checks that only one daemon of each kind can lock a data folder at a time.
func TestDataFolder(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a", "b")
	path, lock, err := lockDataFolder(dir, "jobmanager")
	if err != nil || path != dir {
		t.Fatalf("%s, %v", path, err)
	}
	if _, _, err := lockDataFolder(dir, "jobmanager"); err == nil ||
		!strings.Contains(err.Error(), fmt.Sprintf("is in use by another jobmanager, process %d", os.Getpid())) {
		t.Errorf("second: %v", err)
	}
	_, other, err := lockDataFolder(dir, "taskmanager")
	if err != nil {
		t.Errorf("the other daemon: %v", err)
	}
	other.Close()
	lock.Close()
	if _, lock, err = lockDataFolder(dir, "jobmanager"); err != nil {
		t.Errorf("after the first has ended: %v", err)
	}
	lock.Close()
}

// TestRelock checks that a data folder that was removed is locked again.
func TestRelock(t *testing.T) {
	dir, file, err := lockDataFolder(t.TempDir(), "taskmanager")
	if err != nil {
		t.Fatal(err)
	}
	lock := &folderLock{file: file}
	defer lock.release()
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := lock.relock(); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := lockDataFolder(dir, "taskmanager"); err == nil {
		t.Error("a second TaskManager can use the folder")
	}
}
