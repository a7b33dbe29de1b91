package submission

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// createUnnamed creates a file on the file system of dir that disappears when it is closed, also by a
// kill, unless it has been linked. The file's Name is a path for this process. Most network file
// systems return an error.
func createUnnamed(dir string) (*os.File, error) {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), fmt.Sprintf("/proc/self/fd/%d", fd))
	if _, err := os.Stat(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
