package storageha

import "slices"

// listing are the numbers in the names of a log's objects.
type listing struct {
	entries   map[uint64]bool
	newest    uint64 // the highest entry; 0 = there is none
	snapshot  uint64 // the highest snapshot; 0 = there is none
	snapshots []uint64
}

func (l *listing) add(name string) {
	n, isSnapshot, ok := parseName(name)
	switch {
	case !ok: // of a newer version, or of nobody
	case isSnapshot:
		l.snapshot, l.snapshots = max(l.snapshot, n), append(l.snapshots, n)
	default:
		if l.entries == nil {
			l.entries = map[uint64]bool{}
		}
		l.entries[n], l.newest = true, max(l.newest, n)
	}
}

// step is what a reader does next.
type step string

const (
	finish  step = "finish"  // it knows all, and what it has read is true
	load    step = "load"    // it begins again with the newest snapshot
	read    step = "read"    // it reads the next entry
	missing step = "missing" // entries are not there that must be: a listing of that moment, or the storage went back
)

// next decides what a reader does that has read up to the entry known. The entries up to trusted are true: the listing after they were
// read had no snapshot above them. An entry above a snapshot was never deleted, so nothing can have come into its place.
func (l *listing) next(known, trusted uint64) step {
	if l.snapshot > trusted {
		return load
	}
	for n := l.snapshot + 1; n <= known; n++ {
		if !l.entries[n] {
			return missing
		}
	}
	switch {
	case l.entries[known+1]:
		return read
	case l.newest > known:
		return missing
	}
	return finish
}

// before returns the names of the objects that nobody needs any more who has the snapshot of entry n: entries before that, but no claims, and
// snapshots before it. Entry n itself stays, so that the newest entry always tells who leads.
func (l *listing) before(n uint64, claims []uint64) (entries, snapshots []string) {
	for e := range l.entries {
		if _, isClaim := slices.BinarySearch(claims, e); e < n && !isClaim {
			entries = append(entries, entryName(e))
		}
	}
	for _, s := range l.snapshots {
		if s < n {
			snapshots = append(snapshots, snapshotName(s))
		}
	}
	slices.Sort(entries)
	return entries, snapshots
}
