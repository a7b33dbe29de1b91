package host

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	size = 2 << 20
	// minSize is the smallest size of a slice, in bytes, that is worth a system call. The first and
	// last page may also contain other large objects.
	minSize = 64 << 10
)

func adviseHugePages[T any](s []T) {
	n := uintptr(cap(s)) * unsafe.Sizeof(*new(T))
	if n < minSize {
		return
	}
	first := uintptr(unsafe.Pointer(unsafe.SliceData(s)))
	from, to := first&^(size-1), (first+n+size-1)&^(size-1)
	// An error means that huge pages are not supported, or that the end of the range is not mapped
	// yet.
	_, _, _ = unix.Syscall(unix.SYS_MADVISE, from, to-from, unix.MADV_HUGEPAGE)
}
