package host

import "syscall"

// DiskIsNearlyFull reports whether less than a tenth of the file system of dir is available.
func DiskIsNearlyFull(dir string) bool { return DiskWouldBeNearlyFull(dir, 0) }

// DiskWouldBeNearlyFull is DiskIsNearlyFull after that many more bytes have been written, or freed if
// the number is negative.
func DiskWouldBeNearlyFull(dir string, bytes int64) bool { return DiskWouldHaveLess(dir, bytes, 10) }

// DiskWouldHaveLess reports whether less than that percentage of the file system of dir would be available
// after that many more bytes have been written.
func DiskWouldHaveLess(dir string, bytes, percent int64) bool {
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil {
		return false
	}
	return int64(fs.Bavail)-bytes/max(1, int64(fs.Bsize)) < int64(fs.Blocks-fs.Bfree+fs.Bavail)*percent/100
}
