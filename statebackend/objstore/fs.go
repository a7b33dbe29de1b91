package objstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// FS is a Store in a folder of a file system, which several processes or hosts may share. An object
// is a file below the folder. While it is written, it has a temporary name (tempPrefix) in its
// final folder, and List does not return it.
//
// The folder is kept open, through os.Root, so that no name and no symbolic link leads out of it.
type FS struct {
	root  atomic.Pointer[os.Root]
	path  string     // absolute
	calls *callWatch // nil unless OpenShared has opened the folder

	mu    sync.Mutex
	known map[string]bool // guarded by mu: folders that exist durably
}

// tempPrefix is the beginning of the names of unfinished files. No part of an object's name begins
// with a dot.
const tempPrefix = ".tmp-"

// maxTries limits how often a folder is created again because another process has removed it as
// empty. Each try needs another removal at the same moment.
const maxTries = 100

// OpenFS opens the store in the folder at path. It creates the folder if necessary.
func OpenFS(path string) (*FS, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	if err := mkdirDurable(path); err != nil {
		return nil, fmt.Errorf("open store %s: %w", path, err)
	}
	return openRoot(path)
}

func openRoot(path string) (*FS, error) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	s := &FS{path: path, known: map[string]bool{".": true}}
	s.root.Store(root)
	return s, nil
}

// reopen replaces the root, which has been deleted, if someone has created the folder again. It
// does not create the folder, because its file system may not be mounted.
func (s *FS) reopen(deleted *os.Root) {
	root, err := os.OpenRoot(s.path)
	if err != nil {
		return
	}
	if s.root.CompareAndSwap(deleted, root) {
		root = deleted
	}
	_ = root.Close() // nothing is written through it
}

// fsErrorOf adds the result of fsError to err.
func fsErrorOf(err error) error {
	if marked := fsError(err); marked != err {
		return fmt.Errorf("%w: %w", marked, err)
	}
	return err
}

// Close closes the folder. Open objects stay readable.
func (s *FS) Close() error { return s.root.Load().Close() }

// URL implements Store.
func (s *FS) URL() string { return (&url.URL{Scheme: "file", Path: s.path}).String() }

// Path returns the absolute path of the folder.
func (s *FS) Path() string { return s.path }

// Create implements Store.
func (s *FS) Create(ctx context.Context, name string) (Writer, error) {
	defer s.calls.end(s.calls.begin())
	if err := Begin(ctx, "create", name); err != nil {
		return nil, err
	}
	if _, err := s.root.Load().Lstat(name); err == nil {
		return nil, fmt.Errorf("create object %s: %w", name, ErrExists)
	}
	dir := path.Dir(name)
	temp := path.Join(dir, TempName())
	var f *os.File
	err := s.inFolder(dir, func() (err error) {
		f, err = s.root.Load().OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("create object %s: %w", name, err)
	}
	return &fsWriter{s: s, name: name, temp: temp, f: f}, nil
}

// inFolder calls f, which needs the folder dir. If the folder was removed in between (Delete
// removes empty ones), it is created again.
func (s *FS) inFolder(dir string, f func() error) error {
	for try := 0; ; try++ {
		err := s.mkdir(dir)
		if err == nil {
			err = f()
		}
		if !errors.Is(err, fs.ErrNotExist) || try == maxTries {
			return err
		}
		s.forget(dir)
	}
}

// mkdir creates the folder dir of the store durably.
func (s *FS) mkdir(dir string) error {
	s.mu.Lock()
	known := s.known[dir]
	s.mu.Unlock()
	if known {
		return nil
	}
	parent := path.Dir(dir)
	if err := s.mkdir(parent); err != nil {
		return err
	}
	root := s.root.Load()
	err := root.Mkdir(dir, folderMode)
	if err == nil {
		err = share(root.Stat, root.Chmod, parent, dir)
	} else if parent == "." && errors.Is(err, fs.ErrNotExist) {
		s.reopen(root) // for the caller's next try
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		if errors.Is(err, fs.ErrNotExist) {
			s.forget(parent)
		}
		return err
	}
	// Also if the folder exists: the process that created it may not have synced it yet.
	if err := s.syncFolder(parent); err != nil {
		return err
	}
	s.mu.Lock()
	s.known[dir] = true
	s.mu.Unlock()
	return nil
}

// forget removes dir and its parents from the folders that are known to exist.
func (s *FS) forget(dir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ; dir != "."; dir = path.Dir(dir) {
		delete(s.known, dir)
	}
}

func (s *FS) syncFolder(dir string) error {
	d, err := s.root.Load().Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

// fsWriter writes an object to a temporary file.
type fsWriter struct {
	s          *FS
	name, temp string
	f          *os.File // nil once committed or aborted
	size       int64
}

func (w *fsWriter) Write(p []byte) (int, error) {
	if w.f == nil {
		return 0, EndedError(w.name)
	}
	defer w.s.calls.end(w.s.calls.begin())
	n, err := w.f.Write(p)
	w.size += int64(n)
	if err != nil {
		return n, fmt.Errorf("write object %s: %w", w.name, err)
	}
	return n, nil
}

func (w *fsWriter) Commit(ctx context.Context) error {
	if w.f == nil {
		return EndedError(w.name)
	}
	if err := Begin(ctx, "commit", w.name); err != nil {
		return err
	}
	if w.size <= maxWatchedSync {
		defer w.s.calls.end(w.s.calls.begin())
	}
	err := w.f.Sync()
	if cerr := w.f.Close(); err == nil {
		err = cerr
	}
	w.f = nil
	if err != nil {
		w.s.root.Load().Remove(w.temp)
		return fmt.Errorf("commit object %s: %w", w.name, err)
	}
	if err := w.s.publish(w.temp, w.name); err != nil {
		w.s.root.Load().Remove(w.temp)
		return fmt.Errorf("commit object %s: %w", w.name, err)
	}
	return nil
}

func (w *fsWriter) Abort() error {
	if w.f == nil {
		return nil
	}
	err := w.f.Close()
	w.f = nil
	if rerr := w.s.root.Load().Remove(w.temp); err == nil {
		err = rerr
	}
	if err != nil {
		return fmt.Errorf("abort object %s: %w", w.name, err)
	}
	return nil
}

// publish gives the durable file temp its final name, unless that exists, and makes the name
// durable.
func (s *FS) publish(temp, name string) error {
	defer s.calls.end(s.calls.begin())
	dir, err := s.root.Load().Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := renameNoReplace(dir, path.Base(temp), path.Base(name)); err != nil {
		return renameError(err)
	}
	return syncPublished(dir, path.Base(name))
}

// renameError is like fsError, for operations that a device or a server may have completed although
// it returns an error.
func renameError(err error) error {
	for _, e := range []error{syscall.EIO, syscall.ESTALE, syscall.ETIMEDOUT} {
		if errors.Is(err, e) {
			return fmt.Errorf("%w: %w", ErrUnknown, err)
		}
	}
	return fsError(err)
}

// syncPublished makes a new name in dir durable. If that fails, the object is visible but may
// disappear in a power cut. So it is removed: otherwise a caller that reads it back would consider
// it durable.
func syncPublished(dir *os.File, base string) error {
	if err := dir.Sync(); err != nil {
		_ = unlinkFile(dir, base)
		return fmt.Errorf("%w: its folder cannot be made durable: %w", ErrUnknown, err)
	}
	return nil
}

// fsError converts errors of the file system to those of Store.
func fsError(err error) error {
	switch {
	case errors.Is(err, fs.ErrExist):
		return ErrExists
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return ErrNotFound
	}
	return err
}

// ImportFile implements Importer. It makes a hard link if the file is on the same device as the
// store, and copies it otherwise.
func (s *FS) ImportFile(ctx context.Context, f LocalFile, name string) error {
	if err := Begin(ctx, "import", name); err != nil {
		return err
	}
	if err := s.linkIn(f.Path, name); err == nil || !cannotLink(err) {
		if err != nil {
			return fmt.Errorf("import object %s: %w", name, err)
		}
		return nil
	}
	return CopyFile(ctx, s, f, name)
}

func (s *FS) linkIn(local, name string) error {
	f, err := os.Open(local)
	if err != nil {
		return err // an ErrNotExist here is about the local file, not the object
	}
	err = f.Sync()
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNotSynced, err)
	}
	defer s.calls.end(s.calls.begin())
	if _, err := s.root.Load().Lstat(name); err == nil {
		return ErrExists
	}
	dirName := path.Dir(name)
	var dir *os.File
	err = s.inFolder(dirName, func() (err error) {
		if dir, err = s.root.Load().Open(dirName); err != nil {
			return err
		}
		if err = linkFile(local, dir, path.Base(name)); err != nil {
			dir.Close()
		}
		return err
	})
	if err != nil {
		if cannotLink(err) {
			return err
		}
		return renameError(err)
	}
	defer dir.Close()
	return syncPublished(dir, path.Base(name))
}

// cannotLink reports whether a hard link is impossible, but a copy may be possible.
func cannotLink(err error) bool {
	return isUnsupported(err) || errors.Is(err, syscall.EXDEV) || errors.Is(err, syscall.EMLINK) ||
		errors.Is(err, syscall.EACCES)
}

// Open implements Store.
func (s *FS) Open(ctx context.Context, name string) (Reader, error) {
	if err := Begin(ctx, "open", name); err != nil {
		return nil, err
	}
	defer s.calls.end(s.calls.begin())
	// Non-blocking, so that opening a FIFO in the folder does not hang.
	f, err := s.root.Load().OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open object %s: %w", name, fsError(err))
	}
	r, err := newFileReader(f, s.calls)
	if err != nil {
		return nil, fmt.Errorf("open object %s: %w", name, err)
	}
	return r, nil
}

// OpenFile opens a local file as a Reader.
func OpenFile(path string) (Reader, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	return newFileReader(f, nil)
}

type fileReader struct {
	*os.File
	size  int64
	calls *callWatch
}

func newFileReader(f *os.File, calls *callWatch) (Reader, error) {
	st, err := f.Stat()
	if err == nil && !st.Mode().IsRegular() {
		err = fmt.Errorf("%w: it is not a regular file", ErrNotFound)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return fileReader{f, st.Size(), calls}, nil
}

func (r fileReader) ReadAt(p []byte, off int64) (int, error) {
	defer r.calls.end(r.calls.begin())
	return r.File.ReadAt(p, off)
}

func (r fileReader) Size() int64 { return r.size }

// Delete implements Store. Folders that become empty are removed.
func (s *FS) Delete(ctx context.Context, names ...string) error {
	var errs []error
	for _, name := range names {
		if err := Begin(ctx, "delete", name); err != nil {
			errs = append(errs, err)
			continue
		}
		err := s.root.Load().Remove(name)
		if err != nil && fsError(err) != ErrNotFound {
			errs = append(errs, fmt.Errorf("delete object %s: %w", name, err))
			continue
		}
		s.prune(path.Dir(name))
	}
	return errors.Join(errs...)
}

// prune removes dir and its parents as long as they are empty.
func (s *FS) prune(dir string) {
	for ; dir != "."; dir = path.Dir(dir) {
		st, err := s.root.Load().Lstat(dir)
		if err == nil && !st.IsDir() {
			return
		}
		s.forget(dir)
		if err == nil && s.root.Load().Remove(dir) != nil {
			return // not empty
		}
	}
}

// RemoveFolder removes temporary files, and the folder of the store if it contains no objects.
// There must be no writers any more, and the store can't be used afterwards.
func (s *FS) RemoveFolder() error {
	if _, err := s.Sweep(context.Background(), "", time.Now().AddDate(1, 0, 0)); err != nil { // a year ahead, in case the clock of a file server is wrong
		return err
	}
	below, _ := os.ReadDir(s.path) // if it can't be read, it can't be removed either
	for _, e := range below {
		s.prune(e.Name()) // a write that was aborted has left an empty folder
	}
	err := os.Remove(s.path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTEMPTY) || errors.Is(err, syscall.EEXIST) {
		return nil
	}
	return err
}

// List implements Store.
func (s *FS) List(ctx context.Context, prefix string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		err := s.walk(ctx, prefix, func(name string, st fs.FileInfo) bool {
			if strings.HasPrefix(path.Base(name), ".") {
				return true
			}
			return yield(Info{name, st.Size()}, nil)
		})
		if err != nil {
			yield(Info{}, fmt.Errorf("list objects %q: %w", prefix, err))
		}
	}
}

// walk calls f for each regular file whose name begins with prefix, until f returns false.
func (s *FS) walk(ctx context.Context, prefix string, f func(string, fs.FileInfo) bool) error {
	start := "."
	if i := strings.LastIndexByte(prefix, '/'); i >= 0 {
		start = prefix[:i]
		if err := ValidName(start); err != nil {
			return err
		}
	}
	return fs.WalkDir(s.root.Load().FS(), start, func(name string, d fs.DirEntry, err error) error {
		if cerr := context.Cause(ctx); cerr != nil {
			return cerr
		}
		if err != nil {
			if fsError(err) == ErrNotFound {
				return nil // deleted meanwhile
			}
			return err
		}
		if d.IsDir() {
			below := name + "/"
			if name != "." && !strings.HasPrefix(below, prefix) && !strings.HasPrefix(prefix, below) {
				return fs.SkipDir
			}
			return nil
		}
		if !d.Type().IsRegular() || !strings.HasPrefix(name, prefix) {
			return nil
		}
		st, err := d.Info()
		if err != nil {
			if fsError(err) == ErrNotFound {
				return nil
			}
			return err
		}
		if !f(name, st) {
			return fs.SkipAll
		}
		return nil
	})
}

// Sweep removes temporary files below prefix that were last written before the given time. They
// remain if a writer dies before Commit or Abort. If the file of a live writer is removed, its
// Commit fails.
func (s *FS) Sweep(ctx context.Context, prefix string, before time.Time) (removed int, err error) {
	var old []string
	err = s.walk(ctx, prefix, func(name string, st fs.FileInfo) bool {
		if isTemporary(path.Base(name)) && st.ModTime().Before(before) {
			old = append(old, name)
		}
		return true
	})
	errs := []error{err}
	for _, name := range old {
		if err := s.root.Load().Remove(name); err != nil && fsError(err) != ErrNotFound {
			errs = append(errs, err)
			continue
		}
		removed++
		s.prune(path.Dir(name))
	}
	if err := errors.Join(errs...); err != nil {
		return removed, fmt.Errorf("sweep temporary files %q: %w", prefix, err)
	}
	return removed, nil
}

// folderMode keeps state from other users of the host. A group may read it, and write if it may in the folder above:
// then JobManagers and workers can run as different users of the group.
const folderMode = 0o750

// makeFolder creates a folder below an existing one.
func makeFolder(path string) error {
	if err := os.Mkdir(path, folderMode); err != nil {
		return err
	}
	return share(os.Stat, os.Chmod, filepath.Dir(path), path)
}

// share lets the group write to a new folder if it may write to its parent, whatever the umask is.
// A file system that refuses chmod, such as Azure Files, takes all modes from the mount's options.
func share(stat func(string) (fs.FileInfo, error), chmod func(string, fs.FileMode) error, parent, dir string) error {
	above, err := stat(parent)
	if err != nil || above.Mode()&0o020 == 0 {
		return err
	}
	err = chmod(dir, folderMode|0o020|above.Mode()&fs.ModeSetgid)
	if isUnsupported(err) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}

// mkdirDurable creates the folder at path with its parents, and syncs each one into its parent.
func mkdirDurable(path string) error {
	err := makeFolder(path)
	if errors.Is(err, fs.ErrExist) {
		if st, serr := os.Stat(path); serr != nil {
			return serr
		} else if !st.IsDir() {
			return fmt.Errorf("%s is not a folder", path)
		}
		return nil
	}
	parent := filepath.Dir(path)
	if errors.Is(err, fs.ErrNotExist) && parent != path {
		if err := mkdirDurable(parent); err != nil {
			return err
		}
		err = makeFolder(path)
		if errors.Is(err, fs.ErrExist) {
			err = nil
		}
	}
	if err != nil {
		return err
	}
	d, err := os.Open(parent)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}
