package retention

import "slices"

// Interlock orders starts from snapshots and deletions of snapshots (I34).
//
// A snapshot can become a root after its deletion was decided, but only through a Hold, and only
// while it has its _metadata file. A deletion begins by renaming that file. So a hold waits for the
// renames in progress, and invalidates the renames that were decided and have not begun.
//
// The zero value is ready to use. An Interlock is not safe for concurrent use.
type Interlock struct {
	holds   []*Hold
	delayed []delayedHold
	version uint64
	renames int // in progress
}

type delayedHold struct {
	hold    *Hold
	granted func()
}

// Hold adds h, and calls granted once h is in effect. A snapshot that is readable after that call
// stays intact until Release.
func (k *Interlock) Hold(h *Hold, granted func()) {
	if k.renames > 0 && h.Snapshot != "" {
		k.delayed = append(k.delayed, delayedHold{h, granted})
		return
	}
	k.holds = append(k.holds, h)
	k.Invalidate()
	granted()
}

// Release removes h, whether or not it has been granted.
func (k *Interlock) Release(h *Hold) {
	k.holds = slices.DeleteFunc(k.holds, func(other *Hold) bool { return other == h })
	k.delayed = slices.DeleteFunc(k.delayed, func(d delayedHold) bool { return d.hold == h })
}

// Holds returns the holds that are in effect.
func (k *Interlock) Holds() (all []Hold) {
	for _, h := range k.holds {
		all = append(all, *h)
	}
	return all
}

// Version changes whenever a root may have been added. The caller reads it together with Holds.
func (k *Interlock) Version() uint64 { return k.version }

// Invalidate makes all earlier decisions out of date.
func (k *Interlock) Invalidate() { k.version++ }

// BeginRename reports whether a rename that was decided at the given version may begin. If so, the
// caller must call EndRename.
func (k *Interlock) BeginRename(version uint64) bool {
	if version != k.version {
		return false
	}
	k.renames++
	return true
}

// EndRename grants the holds that have waited for the rename.
func (k *Interlock) EndRename() {
	k.renames--
	delayed := k.delayed
	k.delayed = nil
	for _, d := range delayed {
		k.Hold(d.hold, d.granted)
	}
}
