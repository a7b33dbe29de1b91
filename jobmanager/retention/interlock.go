package retention

import "slices"

// Interlock orders starts from snapshots and deletions of snapshots (I34).
//
// A snapshot can become a root after its deletion was decided, but only through a Protection, and
// only while it has its _metadata file. A deletion begins by renaming that file. So a protection
// waits for the renames in progress, and invalidates the renames that were decided and have not
// begun.
//
// The zero value is ready to use. An Interlock is not safe for concurrent use.
type Interlock struct {
	protections []*Protection
	delayed     []delayedProtection
	version     uint64
	renames     int // in progress
}

type delayedProtection struct {
	protection *Protection
	granted    func()
}

// Protect adds p, and calls granted once p is in effect. A snapshot that is readable after that
// call stays intact until Release.
func (k *Interlock) Protect(p *Protection, granted func()) {
	if k.renames > 0 && p.Snapshot != "" {
		k.delayed = append(k.delayed, delayedProtection{p, granted})
		return
	}
	k.protections = append(k.protections, p)
	k.Invalidate()
	granted()
}

// Release removes p, whether or not it has been granted.
func (k *Interlock) Release(p *Protection) {
	k.protections = slices.DeleteFunc(k.protections, func(other *Protection) bool { return other == p })
	k.delayed = slices.DeleteFunc(k.delayed, func(d delayedProtection) bool { return d.protection == p })
}

// Protections returns the protections that are in effect.
func (k *Interlock) Protections() (all []Protection) {
	for _, p := range k.protections {
		all = append(all, *p)
	}
	return all
}

// Version changes whenever a root may have been added. The caller reads it together with
// Protections.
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

// EndRename grants the protections that have waited for the rename.
func (k *Interlock) EndRename() {
	k.renames--
	delayed := k.delayed
	k.delayed = nil
	for _, d := range delayed {
		k.Protect(d.protection, d.granted)
	}
}
