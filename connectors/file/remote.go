package file

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
)

// Files of an object store have paths like s3://bucket/key. Patterns work as in the file system,
// but a store has only names: no folders, links or times.

// isRemote reports whether p is the path of an object in a store.
func isRemote(p string) bool { return strings.Contains(p, "://") && !strings.HasPrefix(p, "file://") }

// splitRemote splits the path of an object into the URL of its bucket or file system, and its name
// there.
func splitRemote(p string) (root, name string) {
	scheme, rest, _ := strings.Cut(p, "://")
	host, name, _ := strings.Cut(rest, "/")
	return scheme + "://" + host, strings.Trim(name, "/")
}

// checkNoSecret refuses a path with a password or a signature, before a message or a snapshot
// contains it. Any other question mark is a wildcard.
func checkNoSecret(p string) error {
	before, query, _ := strings.Cut(p, "?")
	if isRemote(p) && (objstore.Redact(before) != before || strings.Contains("&"+query, "&sig=")) {
		return operator.Fatal(fmt.Errorf("the path %q has credentials: put them into the environment of the TaskManagers", objstore.Redact(p)))
	}
	return nil
}

// unifyRoot returns a path with the root of the first pattern that names the same bucket, as s3:// and
// s3a:// do. Files are identified by their paths, so with two spellings they would be read twice.
// known caches the results by root.
func unifyRoot(p string, patterns []string, known map[string]string) string {
	if !isRemote(p) {
		return p
	}
	root, _ := splitRemote(p)
	if known[root] == "" {
		known[root] = root
		for _, pattern := range patterns {
			if other, _ := splitRemote(pattern); isRemote(pattern) && objstore.Identity(other) == objstore.Identity(root) {
				known[root] = other
				break
			}
		}
	}
	return known[root] + p[len(root):]
}

// browse opens a bucket or file system for reading objects that any program has written.
func browse(root string) (objstore.Store, error) {
	s, err := objstore.OpenExisting(root)
	if err != nil {
		return nil, err
	}
	return objstore.Browse(s), nil
}

// remote collects the objects that match a pattern.
func (w *walker) remote(pattern string) error {
	root, name := splitRemote(pattern)
	store, err := browse(root)
	if err != nil {
		return err
	}
	defer objstore.Close(store)
	plain, err := w.divide(name, strings.HasSuffix(pattern, "/"))
	if err != nil {
		return err
	}
	prefix := strings.Join(plain, "/")
	if len(w.parts) > 0 && prefix != "" {
		prefix += "/"
	}
	w.base = root + "/" + prefix
	for o, err := range store.List(w.ctx, prefix) {
		if err != nil {
			return storeError{err}
		}
		rest := strings.TrimPrefix(o.Name, prefix)
		if len(w.parts) == 0 && (rest == "" || rest[0] == '/' || prefix == "") || len(w.parts) > 0 && w.matches(rest) {
			w.visit(foundFile{path: root + "/" + o.Name, size: o.Size})
		}
	}
	return nil
}

// storeError is an error in an object store's response. A later request may succeed.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

// fatalUnlessTransient makes err fatal unless a later attempt may succeed: with transient errors of
// file systems, and with errors of stores. If a store refuses the job for lack of permission, that
// counts as transient only after a restore, because the store has let the job in before.
func fatalUnlessTransient(err error, restored bool) error {
	if isTransient(err) || errors.As(err, new(storeError)) && (restored || !errors.Is(err, fs.ErrPermission)) {
		return fatalIfUnsupported(err)
	}
	return operator.Fatal(err)
}

// fatalIfUnsupported makes err fatal if a store can't serve the request at all, as for an archived
// object.
func fatalIfUnsupported(err error) error {
	if errors.Is(err, errors.ErrUnsupported) {
		return operator.Fatal(err)
	}
	return err
}

// isTransient reports whether a file system has returned an error for a temporary problem, such as
// an unreachable server.
func isTransient(err error) bool {
	var n syscall.Errno
	if !errors.As(err, &n) {
		return false
	}
	switch n {
	case syscall.EIO, syscall.ESTALE, syscall.ENOTCONN, syscall.ETIMEDOUT, syscall.EHOSTDOWN, syscall.EHOSTUNREACH, syscall.ENETDOWN,
		syscall.ENETUNREACH, syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.ECONNABORTED, syscall.ENODEV, syscall.ENXIO,
		syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.EBUSY, syscall.EINTR:
		return true
	}
	return false
}

// divide splits a pattern into plain, its leading parts without wildcards, and w.parts, the rest.
// If w.parts is empty, the pattern names a file, or a folder with all files below it.
func (w *walker) divide(name string, folder bool) (plain []string, err error) {
	w.parts = nil
	if name != "" {
		w.parts = strings.Split(path.Clean(name), "/")
	}
	for len(w.parts) > 0 && !hasWildcard(w.parts[0]) {
		plain, w.parts = append(plain, w.parts[0]), w.parts[1:]
	}
	if folder && len(w.parts) > 0 {
		w.parts = append(w.parts, anyDepth)
	}
	return plain, w.classes()
}

// matches reports whether the name of an object, without the plain parts, matches w.parts.
func (w *walker) matches(name string) bool {
	next := w.closed(nil, 0)
	for {
		folder, rest, below := strings.Cut(name, "/")
		if !below {
			return w.last(folder, next)
		}
		if next, name = w.below(folder, next), rest; len(next) == 0 {
			return false
		}
	}
}

// data is a file that is open for reading.
type data interface {
	io.ReaderAt
	io.Closer
}

// openRemote opens an object.
func openRemote(ctx context.Context, p string) (objstore.Reader, error) {
	root, name := splitRemote(p)
	store, err := browse(root)
	if err != nil {
		return nil, err
	}
	r, err := store.Open(ctx, name)
	if errors.Is(err, objstore.ErrNotFound) && strings.Contains(name, "\uFFFD") {
		return nil, changed("the server has listed U+FFFD in place of a character of its key, such as a control character: rename the object, or use a pattern that excludes it (%w)", err)
	}
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, changed("it was deleted after it was listed: %w", err)
	}
	if err != nil {
		return nil, fatalIfUnsupported(err)
	}
	return r, nil
}

// absolute returns the unique form of a path.
func absolute(p string) (string, error) {
	if !isRemote(p) {
		return filepath.Abs(strings.TrimPrefix(p, "file://"))
	}
	if root, _ := splitRemote(p); strings.HasSuffix(root, "//") {
		return "", fmt.Errorf("%q does not name a bucket or file system", p)
	}
	return p, nil
}
