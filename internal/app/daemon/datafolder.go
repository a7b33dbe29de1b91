package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/weirstream/weir/internal/base/exit"
)

// lockDataFolder creates the data folder, by default ~/.weir/<daemon>, and locks it, because two
// daemons in one folder would overwrite each other's files. The lock lasts until the returned file
// is closed or the process exits.
func lockDataFolder(given, daemon string) (path string, lock *os.File, err error) {
	path = given
	if path == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", nil, exit.New(exit.CodeUsage, "NO_DATA_FOLDER", "the data folder is not known: "+err.Error(),
				"--data DIR")
		}
		path = filepath.Join(home, ".weir", daemon)
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return "", nil, exit.New(exit.CodeFailed, "DATA_FOLDER",
			fmt.Sprintf("data folder %s can't be created: %v", path, exit.WithoutPath(err)), "--data DIR")
	}
	name := filepath.Join(path, daemon+".lock")
	lock, err = os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return "", nil, exit.New(exit.CodeFailed, "DATA_FOLDER",
			fmt.Sprintf("data folder %s can't be written: %v", path, exit.WithoutPath(err)), "--data DIR")
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		b, _ := os.ReadFile(name) // the pid is only needed for the message
		lock.Close()
		if pid := strings.TrimSpace(string(b)); pid != "" {
			return "", nil, exit.New(exit.CodeConflict, "DATA_FOLDER_IN_USE",
				fmt.Sprintf("data folder %s is in use by another %s, process %s", path, daemon, pid), "--data OTHER_DIR")
		}
		return "", nil, exit.New(exit.CodeConflict, "DATA_FOLDER_IN_USE",
			fmt.Sprintf("data folder %s is in use by another %s", path, daemon), "--data OTHER_DIR")
	}
	err = lock.Truncate(0)
	if err == nil {
		_, err = lock.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	}
	if err != nil {
		lock.Close()
		return "", nil, exit.New(exit.CodeFailed, "DATA_FOLDER",
			fmt.Sprintf("data folder %s can't be written: %v", path, exit.WithoutPath(err)))
	}
	return path, lock, nil
}

// folderLock is the lock of a TaskManager's data folder, which may be emptied while it is in use.
type folderLock struct {
	mu   sync.Mutex
	file *os.File
}

// relock makes the folder and locks it again if the file of the lock has been deleted.
func (l *folderLock) relock() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	held, heldErr := l.file.Stat()
	found, err := os.Stat(l.file.Name())
	if heldErr == nil && err == nil && os.SameFile(held, found) {
		return nil
	}
	_, file, err := lockDataFolder(filepath.Dir(l.file.Name()), "taskmanager")
	if err != nil {
		return err
	}
	l.file.Close()
	l.file = file
	return nil
}

func (l *folderLock) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.file.Close()
}
