package file

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// foundFile is a file with its size and time at the listing.
type foundFile struct {
	path  string // absolute
	size  int64  // bytes
	mtime int64  // ns since 1970
}

// list returns the files that match patterns, sorted by path and without duplicates, and the
// leftovers that it has skipped. Each pattern must match one or the other, unless the listing is for
// Watch, which also skips hidden files.
func list(ctx context.Context, patterns []string, watch bool) (files []foundFile, leftovers []string, err error) {
	leftovers, err = walk(ctx, patterns, watch, readWholeFolder, func(f foundFile) { files = append(files, f) })
	if err != nil {
		return nil, nil, err
	}
	return sortedByPath(files, func(f foundFile) string { return f.path }), leftovers, nil
}

// sortedByPath sorts files, and removes duplicates.
func sortedByPath[F any](files []F, path func(F) string) []F {
	slices.SortFunc(files, func(a, b F) int { return strings.Compare(path(a), path(b)) })
	return slices.CompactFunc(files, func(a, b F) bool { return path(a) == path(b) })
}

// maxLeftovers is how many leftovers a listing keeps for the log. Hadoop leaves one for each file.
const maxLeftovers = 1000

// walk is like list, but passes the files to visit, in any order and possibly more than once.
func walk(ctx context.Context, patterns []string, watch bool, read folderReader, visit func(foundFile)) (leftovers []string, err error) {
	named := map[string]bool{} // files that another pattern may skip
	for _, p := range patterns {
		matched := false
		w := walker{ctx: ctx, read: read}
		w.visit = func(f foundFile) {
			matched = true
			switch rest := strings.TrimPrefix(strings.TrimPrefix(f.path, w.base), "/"); {
			case isLeftover(p, rest):
				if len(leftovers) < maxLeftovers {
					leftovers = append(leftovers, f.path)
				}
			case !watch || !isHidden(p, f.path):
				if len(patterns) > 1 && isLeftover("*", f.path) {
					named[f.path] = true
				}
				visit(f)
			}
		}
		if err := w.pattern(unifyRoot(p, patterns, map[string]string{})); err != nil {
			return nil, fmt.Errorf("list files of %q: %w", p, err)
		}
		if !matched && !watch {
			return nil, fmt.Errorf("no file matches %q", p)
		}
	}
	slices.Sort(leftovers)
	return slices.DeleteFunc(leftovers, func(path string) bool { return named[path] }), nil
}

// anyDepth is the wildcard for any number of folders.
const anyDepth = "**"

// walker collects the files of a pattern.
type walker struct {
	ctx   context.Context
	base  string       // the file or folder where the walk begins
	parts []string     // parts of the pattern below base
	read  folderReader // for local folders
	visit func(foundFile)
}

// pattern collects the files that match one pattern.
func (w *walker) pattern(pattern string) error {
	abs, err := absolute(pattern)
	if err != nil {
		return err
	}
	if isRemote(abs) {
		return w.remote(abs)
	}
	if _, err := os.Lstat(abs); err == nil || !hasWildcard(pattern) {
		return w.named(abs)
	}
	base := string(filepath.Separator)
	parts := strings.Split(strings.Trim(abs, "/"), "/")
	for len(parts) > 0 && !hasWildcard(parts[0]) {
		base = filepath.Join(base, parts[0])
		parts = parts[1:]
	}
	if strings.HasSuffix(pattern, "/") {
		parts = append(parts, anyDepth)
	}
	w.base, w.parts = base, parts
	if err := w.classes(); err != nil {
		return err
	}
	if info, err := os.Stat(base); err != nil || !info.IsDir() {
		return fmt.Errorf("there is no folder %s: %w", base, notFound(err))
	}
	return w.folder(base, w.closed(nil, 0))
}

// classes converts the parts from shell syntax to that of filepath.Match, and checks them.
func (w *walker) classes() error {
	for i, p := range w.parts {
		w.parts[i] = shellClasses(p)
		if _, err := filepath.Match(w.parts[i], ""); err != nil {
			return fmt.Errorf("part %q: %w", p, err)
		}
	}
	return nil
}

func hasWildcard(path string) bool { return strings.ContainsAny(path, `*?[\`) }

// shellClasses replaces the shell's "[!" by "[^", which Go uses.
func shellClasses(part string) string {
	b := []byte(part)
	for i := 0; i+1 < len(b); i++ {
		switch {
		case b[i] == '\\':
			i++ // escaped
		case b[i] == '[' && b[i+1] == '!':
			b[i+1] = '^'
		}
	}
	return string(b)
}

// named collects the files of a path without wildcards. A symbolic link that the user has named is
// followed.
func (w *walker) named(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return notFound(err)
	}
	switch w.base = path; {
	case info.IsDir():
		w.parts = []string{anyDepth}
		return w.folder(path, []int{0})
	case !info.Mode().IsRegular():
		return fmt.Errorf("it is neither a file nor a folder (%v)", info.Mode())
	}
	w.visit(foundFile{path, info.Size(), info.ModTime().UnixNano()})
	return nil
}

// notFound returns the error of os.Stat without the path, which the caller adds.
func notFound(err error) error {
	if err == nil {
		return errors.New("it is a file")
	}
	if p := (*os.PathError)(nil); errors.As(err, &p) {
		return p.Err
	}
	return err
}

// closed adds index i of w.parts to next, the parts that may match next. If that part may match
// nothing, the following one is added too.
func (w *walker) closed(next []int, i int) []int {
	for ; i < len(w.parts) && !slices.Contains(next, i); i++ {
		next = append(next, i)
		if w.parts[i] != anyDepth {
			break
		}
	}
	return next
}

// folder collects the files below dir. next has the indexes of all parts of the pattern that a name
// in dir may match, so that each folder is read only once.
func (w *walker) folder(dir string, next []int) error {
	if err := context.Cause(w.ctx); err != nil {
		return err
	}
	for e, err := range w.read(dir) {
		if err != nil {
			return err // an unreadable folder may contain matching files
		}
		path := filepath.Join(dir, e.Name())
		switch {
		case e.IsDir():
			if below := w.below(e.Name(), next); len(below) > 0 {
				if err := w.folder(path, below); err != nil && !errors.Is(err, fs.ErrNotExist) { // the folder was removed meanwhile
					return err
				}
			}
		case e.Type().IsRegular() && w.last(e.Name(), next):
			info, err := e.Info()
			if errors.Is(err, fs.ErrNotExist) {
				continue // removed after the folder was read
			}
			if err != nil {
				return err
			}
			w.visit(foundFile{path, info.Size(), info.ModTime().UnixNano()})
		}
	}
	return nil
}

// below returns the parts that may match a name in the subfolder name.
func (w *walker) below(name string, next []int) (all []int) {
	for _, i := range next {
		if w.parts[i] == anyDepth {
			all = w.closed(all, i)
		} else if w.match(i, name) {
			all = w.closed(all, i+1)
		}
	}
	return all
}

// last reports whether the whole pattern may match the file name.
func (w *walker) last(name string, next []int) bool {
	for _, i := range next {
		if i == len(w.parts)-1 && (w.parts[i] == anyDepth || w.match(i, name)) {
			return true
		}
	}
	return false
}

func (w *walker) match(i int, name string) bool {
	ok, err := filepath.Match(w.parts[i], name)
	return err == nil && ok // classes has checked the parts
}
