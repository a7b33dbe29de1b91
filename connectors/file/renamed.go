package file

// Watch knows files by their paths, so it reads a renamed file again. It warns of that if one listing
// shows both the loss of the old path and the new one.

const (
	// maxVanished bounds the missing files of one listing that new files are compared with.
	maxVanished = 1 << 14
	// maxRenameChecks bounds the files of one listing that are read for the comparison.
	maxRenameChecks = 16
)

// identity is what a rename does not change. Times are coarse, so several files may have the same.
type identity struct {
	size, mtime int64
	origin
}

// noteVanished records a local file that the current listing is the first to lack.
func (m *memory) noteVanished(path string, k *knownFile) {
	if k.origin != (origin{}) && len(m.vanished) < maxVanished {
		k.collect()
		m.vanished = append(m.vanished, pathFile{path, *k})
	}
}

// warnOfRenames warns if one of the new files of a listing is a file that has just vanished.
func (e *enumerator) warnOfRenames(files []*watchedFile) {
	if len(files) == 0 || len(e.known.vanished) == 0 || e.warned[warnedRenamed] {
		return
	}
	vanished := map[identity][]pathFile{}
	for _, old := range e.known.vanished {
		id := identity{old.size, old.mtime, old.origin}
		vanished[id] = append(vanished[id], old)
	}
	checks := 0
	for i := range e.known.pacer.upTo(len(files)) {
		f := files[i]
		candidates := vanished[identity{f.size, f.mtime, f.origin}]
		if len(candidates) == 0 || checks == maxRenameChecks {
			continue
		}
		checks++
		s := newSample(f.foundFile, nil)
		if s.read(e.ctx) != nil {
			continue // its reader reports the error
		}
		for _, old := range candidates {
			if s.likenessTo(&old.knownFile) == identical {
				e.warnOnce(warnedRenamed, "%q is read as a new file, although it seems to be %q under a new name, so its records may count "+
					"twice, as may those of other files; move finished files to where no pattern of the source matches them", f.path, old.path)
				return
			}
		}
	}
}
