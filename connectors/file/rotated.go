package file

import (
	"path/filepath"
	"strings"
)

// A rotation may compress a log before a listing has had it, because the job was down or behind. The
// patterns should not name compressed logs, so the enumerator looks for them when it finds that a known
// log has gone and a later one has arrived. It relies on the compressed file keeping the log's time.

// logSeries is what the paths of a log's generations have in common: all but their last number or date, and
// the extension of a compression.
type logSeries struct{ before, after string }

// seriesOf returns the series of a local file, or the zero value if its name has no number.
func seriesOf(path string) logSeries {
	path = withoutCompression(path)
	end := strings.LastIndexAny(path, "/0123456789")
	if end < 0 || path[end] == '/' || isRemote(path) {
		return logSeries{}
	}
	return logSeries{strings.TrimRight(path[:end], "0123456789-_"), path[end+1:]}
}

func withoutCompression(path string) string {
	if compressionOf(path) == Plain {
		return path
	}
	return strings.TrimSuffix(path, filepath.Ext(path))
}

// noteGone records that listings lack the file k from now on.
func (m *memory) noteGone(path string, k *knownFile, now int64) {
	k.gone = now
	m.recent.addKnown(path, []knownFile{*k})
	if s := seriesOf(path); s != (logSeries{}) {
		m.departed[s] = max(m.departed[s], k.mtime)
	}
}

// warnOfMissedLogs warns of the compressed files that are newer than the files of their series that the
// last listing has lost, and older than one that it has found.
func (e *enumerator) warnOfMissedLogs(found []*watchedFile) {
	m := &e.known
	defer func() { m.departed = nil }()
	if len(m.departed) == 0 {
		return
	}
	newest := map[logSeries]int64{}
	folders := map[string]bool{}
	for i := range m.stepper.upTo(len(found)) {
		f := found[i]
		if s := seriesOf(f.path); m.departed[s] != 0 && compressionOf(f.path) == Plain {
			newest[s] = max(newest[s], f.mtime)
			folders[filepath.Dir(f.path)] = true
		}
	}
	paths := e.compressedFilesIn(folders)
	if len(paths) == 0 {
		return
	}
	named := newSelection(e.config.patterns)
	for i := range m.stepper.upTo(len(paths)) {
		path := paths[i]
		s := seriesOf(path)
		if newest[s] == 0 || named.selects(path) {
			continue
		}
		f, err := statFile(path)
		if err != nil || f.mtime <= m.departed[s] || f.mtime >= newest[s] {
			continue
		}
		if len(m.get(withoutCompression(path))) == 0 && e.hasText(path) {
			e.missed.add(path, true, 0, "%q", path)
		}
	}
}

// compressedFilesIn returns the paths of the compressed files in folders, as far as they can be listed.
func (e *enumerator) compressedFilesIn(folders map[string]bool) (paths []string) {
	for dir := range folders {
		for entry, err := range readFolder(dir) {
			if err != nil {
				break // the next listing reports it
			}
			if compressionOf(entry.Name()) != Plain {
				paths = append(paths, filepath.Join(dir, entry.Name()))
			}
		}
	}
	return paths
}

// hasText reports whether a compressed file is not empty. A file that can't be opened may have text.
func (e *enumerator) hasText(path string) bool {
	file, f, err := openCurrent(e.ctx, path)
	if err != nil {
		return true
	}
	defer file.Close()
	return len(unpackHead(file, f)) > 0
}
