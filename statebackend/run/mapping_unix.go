//go:build unix

package run

import (
	"os"

	"golang.org/x/sys/unix"
)

// mapFile maps the first size bytes of f for reading. The mapping needs no open descriptor.
func mapFile(f *os.File, size int) ([]byte, error) {
	data, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	if err == nil {
		_ = unix.Madvise(data, unix.MADV_RANDOM) // without it, a fault merely reads more than its page
	}
	return data, err
}

func unmap(data []byte) error { return unix.Munmap(data) }
