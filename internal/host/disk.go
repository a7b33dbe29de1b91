package host

import "syscall"

// DiskIsNearlyFull reports whether less than a tenth of the file system of dir is available.
func DiskIsNearlyFull(dir string) bool { return DiskWouldBeNearlyFull(dir, 0) }

// DiskWouldBeNearlyFull is DiskIsNearlyFull after that many more bytes have been written.
func DiskWouldBeNearlyFull(dir string, bytes uint64) bool {
	var fs syscall.Statfs_t
	return syscall.Statfs(dir, &fs) == nil && fs.Bavail < (fs.Blocks-fs.Bfree+fs.Bavail)/10+bytes/max(1, uint64(fs.Bsize))
}
