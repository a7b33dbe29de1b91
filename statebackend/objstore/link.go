//go:build unix

package objstore

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// renameByLink renames a file without replacing another one: a link fails if the name exists. After
// a crash between the two steps the temporary name remains, and Sweep removes it.
func renameByLink(dir *os.File, from, to string) error {
	fd := int(dir.Fd())
	if err := retryEINTR(func() error { return unix.Linkat(fd, from, fd, to, 0) }); cannotLink(err) {
		return errNoLinks
	} else if err != nil {
		return err
	}
	// The object exists now; an error here only leaves the temporary name behind.
	_ = unlinkFile(dir, from)
	return nil
}

// unlinkFile removes a name from dir.
func unlinkFile(dir *os.File, name string) error {
	return retryEINTR(func() error { return unix.Unlinkat(int(dir.Fd()), name, 0) })
}

// linkFile links the local file at path into dir, unless the name exists.
func linkFile(path string, dir *os.File, name string) error {
	// The path of a file without a name is a link in /proc.
	return retryEINTR(func() error { return unix.Linkat(unix.AT_FDCWD, path, int(dir.Fd()), name, unix.AT_SYMLINK_FOLLOW) })
}

func retryEINTR(f func() error) error {
	for {
		if err := f(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
