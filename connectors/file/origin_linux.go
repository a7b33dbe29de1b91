package file

import "golang.org/x/sys/unix"

// describe adds the origin of a listed file. If that fails, a later listing may add it.
func (f *watchedFile) describe() {
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, f.path, 0, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &s); err != nil {
		return
	}
	// Size and time are set too, because they must belong to the same file: it may have been
	// replaced since the listing.
	f.size, f.mtime = int64(s.Size), s.Mtime.Sec*1e9+int64(s.Mtime.Nsec)
	if s.Mask&unix.STATX_BTIME != 0 && s.Btime.Sec != 0 {
		f.born = s.Btime.Sec*1e9 + int64(s.Btime.Nsec)
	}
	f.inode = s.Ino
}
