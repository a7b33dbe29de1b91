package file

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirstream/weir/operator"
)

// The root of a pattern is its part before the first wildcard. On a copy the program may name other
// roots than the snapshot has. The enumerator then rewrites all paths in its state.

// resolve returns the absolute form of one of patterns, without a slash at its end.
func resolve(pattern string, patterns []string) string {
	abs, _ := absolute(unifyRoot(pattern, patterns, map[string]string{})) // the listing reports an error
	return strings.TrimRight(abs, "/")
}

// rootsOf returns the distinct roots of patterns, in their order.
func rootsOf(patterns []string) (roots []string) {
	for _, p := range patterns {
		root := resolve(p, patterns)
		for hasWildcard(root) {
			root = root[:max(0, strings.LastIndexByte(root, '/'))]
		}
		if !slices.Contains(roots, root) {
			roots = append(roots, root)
		}
	}
	return roots
}

// isWithin reports whether path is root or below it.
func isWithin(path, root string) bool {
	rest, ok := strings.CutPrefix(path, root)
	return ok && (rest == "" || rest[0] == '/')
}

// cutRoot splits path after the longest of roots that contains it. root is "" if there is none.
func cutRoot(path string, roots []string) (root, rest string) {
	for _, r := range roots {
		if len(r) > len(root) && isWithin(path, r) {
			root = r
		}
	}
	return root, path[len(root):]
}

// relocation says that the copy of root from[i] is to[i].
type relocation struct{ from, to []string }

func (m *relocation) add(from, to string) {
	m.from = append(m.from, from)
	m.to = append(m.to, to)
}

// apply returns the path of the copy.
func (m *relocation) apply(path string) string {
	root, rest := cutRoot(path, m.from)
	if root == "" {
		return path
	}
	return m.to[slices.Index(m.from, root)] + rest
}

// unrelated returns those roots that neither contain one of others nor are within one.
func unrelated(roots, others []string) []string {
	return slices.DeleteFunc(slices.Clone(roots), func(root string) bool {
		return slices.ContainsFunc(others, func(o string) bool { return isWithin(root, o) || isWithin(o, root) })
	})
}

// pairRoots pairs the roots that are gone with the new ones: by the last parts of their paths, and
// the others by their order.
func pairRoots(before, now []string) (m relocation, err error) {
	gone := unrelated(before, now)
	added := unrelated(now, before)
	for _, from := range gone {
		if to := closestRoot(from, added); to != "" && closestRoot(to, gone) == from {
			m.add(from, to)
		}
	}
	gone = slices.DeleteFunc(gone, func(root string) bool { return slices.Contains(m.from, root) })
	added = slices.DeleteFunc(added, func(root string) bool { return slices.Contains(m.to, root) })
	if len(gone) == 0 || len(added) == 0 {
		return m, nil
	}
	if len(gone) != len(added) {
		return m, operator.Fatal(fmt.Errorf("the source has read %q and now names %q, so it can't tell which is the copy of which, and "+
			"files could be read twice: name one copy for each original, with a path that ends like the original's", gone, added))
	}
	for i := range gone {
		m.add(gone[i], added[i])
	}
	return m, nil
}

// closestRoot returns the one of others that shares the most trailing parts with root, or "".
func closestRoot(root string, others []string) string {
	shared := map[string]int{}
	for _, other := range others {
		for i := range root {
			if root[i] == '/' && strings.HasSuffix(other, root[i:]) {
				shared[other]++
			}
		}
	}
	return winner(shared)
}

// winner returns the key with the highest count, or "" if there is no single one.
func winner(counts map[string]int) (best string) {
	most := 0
	for key, n := range counts {
		if n > most {
			best = key
			most = n
		} else if n == most {
			best = ""
		}
	}
	return best
}

// findRelocation returns where the copies of the snapshot's roots are.
func (e *enumerator) findRelocation(named *selection) (relocation, error) {
	if len(e.known.roots) > 0 {
		return pairRoots(e.known.roots, rootsOf(e.config.patterns))
	}
	if len(e.patterns) == 0 {
		return e.inferRelocation(named)
	}
	var before []string
	now := slices.Clone(e.config.patterns)
	for _, l := range e.patterns {
		before = append(before, l.Absolute)
		if i := slices.Index(now, l.Pattern); i >= 0 { // a relative pattern is resolved only once
			now[i] = l.Absolute
		}
	}
	return pairRoots(rootsOf(before), rootsOf(now))
}

// inferRelocation is findRelocation for a snapshot without roots, which a release has written. It
// looks below the new roots for files with known names and sizes.
func (e *enumerator) inferRelocation(named *selection) (m relocation, err error) {
	var files []foundFile
	for path, known := range e.known.files { // such a snapshot has no keyed state
		files = append(files, foundFile{path: path, size: known[len(known)-1].size})
	}
	for i := range e.left {
		files = append(files, e.left[i].listed())
	}
	added := rootsOf(e.config.patterns)
	unnamed := map[string][]foundFile{} // by the last part of the path
	for _, f := range files {
		if path, ok := named.spell(f.path); ok {
			added = unrelated(added, []string{path})
		} else {
			unnamed[filepath.Base(f.path)] = append(unnamed[filepath.Base(f.path)], f)
		}
	}
	if len(added) == 0 || len(unnamed) == 0 {
		return m, nil
	}
	listed, err := e.list(e.config.patterns, true)
	if err != nil {
		return m, fatalUnlessTransient(err, true)
	}
	for _, root := range added {
		if from := originalOf(root, listed, unnamed); from != "" && !slices.Contains(m.from, from) {
			m.add(from, root)
		}
	}
	added = unrelated(added, m.to)
	for _, name := range slices.Sorted(maps.Keys(unnamed)) {
		for _, f := range unnamed[name] {
			if len(added) > 0 && m.apply(f.path) == f.path {
				return m, operator.Fatal(fmt.Errorf("the snapshot has files such as %q, and those in %q do not show of which folder it is a "+
					"copy, so files could be read twice: start the job when the copy has them, or give the copy the original's path", f.path, added[0]))
			}
		}
	}
	return m, nil
}

// originalOf returns the folder that has had the most of the listed files below root, or "".
func originalOf(root string, listed []foundFile, byName map[string][]foundFile) string {
	votes := map[string]int{}
	for _, f := range listed {
		if !isWithin(f.path, root) {
			continue
		}
		for _, old := range byName[filepath.Base(f.path)] {
			from, ok := strings.CutSuffix(old.path, f.path[len(root):])
			if ok && (old.size == f.size || old.size == unknownSize) {
				votes[from]++
			}
		}
	}
	return winner(votes)
}

// relocate rewrites the paths of the restored state.
func (e *enumerator) relocate(m relocation) error {
	for i, from := range m.from {
		info, err := os.Stat(m.to[i])
		if err == nil && info.IsDir() && e.known.get(from) != nil {
			return operator.Fatal(fmt.Errorf("the source has read the file %q, and %q is a folder: name the copy of the file", from, m.to[i]))
		}
		e.c.Log.Info("the source continues in a copy", "original", from, "copy", m.to[i])
	}
	if len(m.from) > 0 {
		e.known.rewrite(func(path string, _ []knownFile) string { return m.apply(path) })
	}
	for i := range e.left {
		e.left[i].path = m.apply(e.left[i].path)
	}
	divided := make(map[string]*dividedFile, len(e.divided))
	for _, d := range e.divided {
		d.path = m.apply(d.path)
		divided[d.path] = d
	}
	e.divided = divided
	for i := range e.patterns {
		l := &e.patterns[i]
		to := m.apply(l.Absolute)
		if to == l.Absolute {
			continue
		}
		l.Pattern = to
		l.Absolute = to
		l.Path = m.apply(l.Path)
		for _, p := range e.config.patterns {
			if resolve(p, e.config.patterns) == strings.TrimRight(to, "/") {
				l.Pattern = p
			}
		}
	}
	return nil
}

// findCopies gives the ranges that the patterns do not name the paths of their copies. It is for the
// splits that the runtime could not return to the enumerator: those in flight in an unaligned
// checkpoint, and those of a wrapper that hides the source.
func (r *reading) findCopies(ranges []fileRange) error {
	for i := range ranges {
		cur := &ranges[i]
		if _, named := r.named.spell(cur.path); named {
			continue
		}
		copies := map[string]int{}
		for _, root := range rootsOf(r.named.texts) {
			for at, c := range cur.path + "/" {
				if c != '/' || strings.Contains(cur.path[at:], "//") {
					continue
				}
				f, now, err := openCurrent(r.c.Context, root+cur.path[at:])
				if err != nil {
					continue // most of these paths do not exist
				}
				_ = f.Close() // it was not written
				if now.size == cur.size && r.named.selects(now.path) {
					copies[now.path] = 1
				}
			}
		}
		if len(copies) != 1 {
			return fmt.Errorf("file %q is not read to its end, and %q has %s of that name and size: put exactly one copy there",
				cur.path, r.named.texts, countFiles(len(copies)))
		}
		cur.path = winner(copies)
	}
	return nil
}
