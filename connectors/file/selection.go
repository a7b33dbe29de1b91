package file

import (
	"os"
	"path/filepath"
	"strings"
)

// selection tells without a listing whether patterns name a file. It is for the paths in a snapshot,
// which another program may have listed.
type selection struct {
	texts    []string
	patterns []selector
	roots    map[string]string   // for unifyRoot
	aliases  map[string][]string // by folder: its paths below the bases of patterns
}

// selector is one pattern of a selection.
type selector struct {
	walker        // only its base and parts
	text   string // absolute, or relative and cleaned
	folder string // base, or its parent if that is a file
	info   os.FileInfo
}

func newSelection(patterns []string) *selection {
	s := &selection{texts: patterns, roots: map[string]string{}, aliases: map[string][]string{}}
	for _, p := range patterns {
		s.patterns = append(s.patterns, newSelector(unifyRoot(p, patterns, s.roots)))
	}
	return s
}

// newSelector prepares a pattern. A relative one matches below any folder, because it was resolved in
// another process.
func newSelector(pattern string) (s selector) {
	root, name := "", ""
	if s.text = pattern; isRemote(pattern) {
		root, name = splitRemote(pattern)
	} else {
		s.text = filepath.Clean(strings.TrimPrefix(pattern, "file://"))
		name = strings.Trim(s.text, "/")
	}
	folder := strings.HasSuffix(pattern, "/") || !hasWildcard(pattern)
	relative := root == "" && !filepath.IsAbs(s.text)
	if relative {
		for name == ".." || strings.HasPrefix(name, "../") {
			name = strings.TrimPrefix(name[2:], "/")
		}
		name = anyDepth + "/" + name
	}
	plain, _ := s.divide(name, folder) // the listing reports a malformed pattern
	s.base = strings.Join(append([]string{root}, plain...), "/")
	if root == "" && !relative {
		s.folder = s.base
		if s.info, _ = os.Stat(s.folder + "/"); s.info == nil {
			s.folder = filepath.Dir(s.base)
			s.info, _ = os.Stat(s.folder)
		}
	}
	if strings.HasSuffix(pattern, "/") && root == "" {
		s.text = strings.TrimSuffix(s.text, "/") + "/"
	}
	return s
}

// selects reports whether a listing of the pattern would have the file.
func (s *selector) selects(path string) bool {
	if !isRemote(s.text) { // a local path that exists has no wildcards
		name := "/" + strings.Trim(s.text, "/") + "/"
		if i := strings.Index(path+"/", name); i > 0 && !filepath.IsAbs(s.text) && !isRemote(path) || i == 0 {
			return !filepath.IsAbs(s.text) || !isLeftover(s.text, path[min(len(name), len(path)):])
		}
	}
	rest, below := strings.CutPrefix(path, s.base+"/")
	if !filepath.IsAbs(s.text) && !isRemote(s.text) { // leftovers may be above the working directory
		return below && (s.matches(rest) || s.matches(rest+"/")) // without wildcards it may name a file
	}
	return path == s.base && len(s.parts) == 0 ||
		below && (len(s.parts) == 0 || s.matches(rest)) && !isLeftover(s.text, rest)
}

// spell returns the path under which a listing would have a file, and false if it would not have it.
// The path differs if a pattern reaches the file through another link, mount or scheme.
func (s *selection) spell(path string) (string, bool) {
	if p := unifyRoot(path, s.texts, s.roots); s.selects(p) || isRemote(p) {
		return p, s.selects(p)
	}
	for _, dir := range s.aliasesOf(filepath.Dir(path)) {
		if p := filepath.Join(dir, filepath.Base(path)); s.selects(p) {
			return p, true
		}
	}
	return path, false
}

func (s *selection) selects(path string) bool {
	for i := range s.patterns {
		if s.patterns[i].selects(path) {
			return true
		}
	}
	return false
}

// aliasesOf returns the paths of a local folder that begin with the folder of a pattern.
func (s *selection) aliasesOf(dir string) []string {
	all, known := s.aliases[dir]
	if known {
		return all
	}
	resolved, err := filepath.EvalSymlinks(dir)
	for above := resolved; err == nil && above != filepath.Dir(above); above = filepath.Dir(above) {
		info, _ := os.Stat(above) // SameFile is false for nil
		for i := range s.patterns {
			if p := &s.patterns[i]; os.SameFile(info, p.info) {
				all = append(all, p.folder+resolved[len(above):])
			}
		}
	}
	s.aliases[dir] = all
	return all
}
