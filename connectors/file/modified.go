package file

import "time"

// modified is called for each listing in which the known file k has another size or time. It reports
// whether f has other contents altogether, as after a truncation, and so is a new file. Otherwise it
// warns of what is not read.
func (e *enumerator) modified(k *knownFile, f *watchedFile) (isNew bool) {
	e.known.recent.addKnown(f.path, []knownFile{*k}) // a rotation may copy it
	known := k.fingerprints()
	grown := f.size > k.size
	// A file that is being written may have changed again, so its size must tell what has happened.
	if s, err := e.sampleNow(f, known); err == nil && len(known) > 0 {
		like := s.likenessTo(k)
		switch {
		case like == identical && f.size == k.size && f.size <= 2*sampleSize:
			return false // only its time has changed
		case f.size != k.size && !k.first.beginsLike(s.own) && !isRemote(f.path) && !e.known.mayLag(time.Now()):
			e.repeats.add(f.path, true, 0, "%q was overwritten, and may have some of its earlier records", f.path)
			return true
		}
		grown = grown && like == extended
	}
	if grown {
		e.warnOfGrowth(k, f)
	} else {
		e.unread.add(f.path, !k.partial, 0, "%q was modified, and has %d bytes in place of %d", f.path, f.size, k.size)
	}
	k.partial = true
	return false
}

// warnOfGrowth warns that f has more than the known file k.
func (e *enumerator) warnOfGrowth(k *knownFile, f *watchedFile) {
	from := e.unread.from(f.path, k.size)
	e.unread.add(f.path, !k.partial, from, "%q has grown by %d bytes, from %d to %d", f.path, f.size-from, from, f.size)
}
