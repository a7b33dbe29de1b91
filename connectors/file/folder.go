package file

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
)

// folder is a place in the file system. Its drafts are files whose names begin with a dot,
// identified by their absolute paths.
type folder struct {
	dir     string // absolute
	folders bool   // the sink writes to subfolders
	names   *namer
	setup   *operator.Setup
	old     []string // drafts of earlier attempts and their markers, to remove after the next publish
	// originals has, for each copy that cutOff has made of another job's draft, that draft.
	originals map[string]string
}

// newFolder creates the folder durably if it does not exist.
func newFolder(dir string, folders bool, names *namer, setup *operator.Setup) (*folder, error) {
	dir, err := absolute(dir)
	if err != nil {
		return nil, err
	}
	f := &folder{dir: dir, folders: folders, names: names, setup: setup, originals: map[string]string{}}
	if _, err := os.Stat(dir); err == nil {
		return f, nil // if it is not a folder, the probe fails
	}
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return nil, err
	}
	return f, syncFolder(filepath.Dir(dir))
}

// localDraft is a draft in a folder.
type localDraft struct {
	*os.File
	finished string
}

func (d localDraft) target() string { return d.finished }

func (d localDraft) abort() error { return d.Close() }

func (f *folder) create(below, name string) (draft, error) {
	dir := filepath.Join(f.dir, filepath.FromSlash(below))
	if below != "" {
		if err := os.MkdirAll(dir, 0o777); err != nil {
			return nil, err
		}
	}
	file, err := os.OpenFile(filepath.Join(dir, "."+name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return nil, err
	}
	return localDraft{file, filepath.Join(dir, name)}, nil
}

// probe also refuses a mounted bucket. Its rename is a copy, and its cached listings could make a
// pending file look published and consumed.
func (f *folder) probe() error {
	names := *f.names // a copy, so that no number is used up; sweep removes what a crash leaves
	return objstore.ProbeFolder(f.dir, func() string { return "." + names.next() })
}

// settle makes the names of new files and new subfolders durable.
func (f *folder) settle(drafts []string) error {
	done := map[string]bool{}
	for _, d := range drafts {
		for dir := filepath.Dir(d); !done[dir]; dir = filepath.Dir(dir) {
			if err := syncFolder(dir); err != nil {
				return fmt.Errorf("make output folder durable: %w", err)
			}
			if done[dir] = true; len(dir) <= len(f.dir) {
				break
			}
		}
	}
	return nil
}

func (f *folder) publish(all []pending, restored bool) error {
	var folders []string
	for _, p := range all {
		if isRemote(p.Finished) {
			if err := publishElsewhere(f.setup, p); err != nil {
				return err
			}
			continue
		}
		if err := f.rename(p, restored); err != nil {
			return err
		}
		if dir := filepath.Dir(p.Finished); !slices.Contains(folders, dir) {
			folders = append(folders, dir)
		}
	}
	for _, dir := range folders {
		// A consumer may have archived the whole subfolder of files that are published.
		if err := syncFolder(dir); err != nil && !(restored && errors.Is(err, fs.ErrNotExist)) {
			return err
		}
	}
	old := f.old
	f.old = nil
	for _, p := range all {
		if from, ok := f.originals[p.Unfinished]; ok && endsAt(from, p.Size) {
			old = append(old, from, from+closedSuffix) // its writer has ended since the restore
		}
		delete(f.originals, p.Unfinished)
	}
	return f.remove(old...)
}

// rename gives a pending file its final name, unless that has happened before. It never overwrites
// a file.
func (f *folder) rename(p pending, restored bool) error {
	info, err := os.Lstat(p.Unfinished)
	if errors.Is(err, fs.ErrNotExist) {
		return f.published(p, restored)
	}
	if err != nil {
		return err
	}
	if info.Size() != p.Size {
		return fmt.Errorf("%s has %d bytes, %d were written and made durable", p.Unfinished, info.Size(), p.Size)
	}
	// Link and remove act like a rename that fails if the final name exists.
	err = os.Link(p.Unfinished, p.Finished)
	switch {
	case err == nil:
		return f.remove(p.Unfinished)
	case errors.Is(err, fs.ErrNotExist):
		return f.published(p, restored) // another job has just published it
	}
	other, missing := os.Lstat(p.Finished)
	switch {
	case missing == nil && (os.SameFile(info, other) || p.copied() && other.Size() == p.Size):
		// An attempt died between the link and the removal, or has published the same part.
		return f.remove(p.Unfinished)
	case errors.Is(err, fs.ErrExist) || !errors.Is(missing, fs.ErrNotExist):
		if _, err := os.Lstat(p.Unfinished); errors.Is(err, fs.ErrNotExist) {
			return f.published(p, restored) // another job has just renamed it
		}
		return fmt.Errorf("%s can't become %s: both exist", p.Unfinished, p.Finished)
	}
	// The file system has no hard links. A name always stands for the same content, so it does no
	// harm if the file appears between the two calls.
	if err := os.Rename(p.Unfinished, p.Finished); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return f.published(p, restored)
}

// remove removes files and ignores missing ones: jobs that start from the same savepoint publish
// its files at the same time.
func (f *folder) remove(drafts ...string) error {
	var errs []error
	for _, p := range drafts {
		if err := os.Remove(p); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// published checks that a file that is no longer pending is finished.
func (f *folder) published(p pending, restored bool) error {
	info, err := os.Lstat(p.Finished)
	switch {
	case err == nil && (info.Size() == p.Size || restored && info.Size() == 0): // empty: the user has given it up
		return nil
	case err == nil:
		return fmt.Errorf("%s is gone, and %s has %d bytes instead of %d", p.Unfinished, p.Finished, info.Size(), p.Size)
	case errors.Is(err, fs.ErrNotExist) && restored:
		return f.missing(p)
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s is gone, and there is no %s", p.Unfinished, p.Finished)
	}
	return err
}

// consumed logs that a pending file has disappeared. Either an earlier attempt has published it and
// a consumer has removed it, or it is lost. An error here would stop every job whose output is
// consumed.
func consumed(setup *operator.Setup, p pending) {
	setup.Log().Error("output file is neither pending nor finished; it counts as published and removed since",
		"unfinished", p.Unfinished, "finished", p.Finished, "bytes", p.Size)
}

// missing handles a restored file that is neither pending nor finished. If the folder is the one
// that the file was written to, an earlier attempt has published the file and a consumer has
// removed it. Otherwise the folder's share may not be mounted, which is an error.
func (f *folder) missing(p pending) error {
	if p.Folder != 0 && p.Folder != f.number() && strings.HasPrefix(p.Finished, f.dir+string(filepath.Separator)) {
		return fmt.Errorf("%s is missing, and %s is not the folder that it was written to: mount its share to continue the job. "+
			"If the folder was replaced on purpose, there is another way, but %v", p.Finished, f.dir, advice.ContinueOnCopy(f.setup.Runtime().JobID))
	}
	consumed(f.setup, p)
	return nil
}

// number returns the inode number of the folder. It differs while the folder's share is not
// mounted.
func (f *folder) number() uint64 {
	info, err := os.Stat(f.dir)
	if err != nil {
		return 0
	}
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return s.Ino
	}
	return 0
}

// syncFolder makes the names in a folder durable.
func syncFolder(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

func (f *folder) restore(restored []pending) ([]pending, error) {
	all := make([]pending, 0, len(restored))
	published := publishedByRelease(restored)
	for _, p := range restored {
		if p.Growing {
			there, err := f.cutOff(&p, published[p])
			if err != nil {
				return nil, fmt.Errorf("take over output file %s: %w", p.Unfinished, cause(err))
			}
			if !there {
				continue
			}
		}
		all = append(all, p)
	}
	return all, f.sweep(restored)
}

// closedSuffix is appended to the name of a growing file to name its marker: an empty file which
// shows that the writer has ended, so that the file never grows again.
//
// NB: persisted.
const closedSuffix = ".closed"

func (f *folder) abandon(p pending) error {
	err := os.Truncate(p.Unfinished, p.Size) // no checkpoint contains the rest
	if errors.Is(err, fs.ErrNotExist) {
		return nil // a later attempt has published it
	}
	if err != nil {
		return err
	}
	return os.WriteFile(p.Unfinished+closedSuffix, nil, 0o666)
}

// endsAt reports whether a growing file has the given size and never grows again.
func endsAt(path string, size int64) bool {
	if _, err := os.Lstat(path + closedSuffix); err != nil {
		return false
	}
	r, err := os.Open(path) // without opening it, NFS may return a cached size
	if err != nil {
		return false
	}
	defer r.Close()
	info, err := r.Stat()
	return err == nil && info.Size() == size
}

// publishedByRelease returns the growing files whose restored parts a job that is built with Weir 0.1
// has published. Such a job names a part by its own id and a hash of the file's name.
func publishedByRelease(restored []pending) map[pending]bool {
	marks := map[string]map[pending]string{} // by folder
	for _, p := range restored {
		if !p.Growing {
			continue
		}
		dir, name := filepath.Split(p.Finished)
		if marks[dir] == nil {
			marks[dir] = map[pending]string{}
		}
		h := fnv.New64a()
		h.Write([]byte(name))
		marks[dir][p] = fmt.Sprintf("-0-%016x", h.Sum64())
	}
	published := map[pending]bool{}
	for dir, wanted := range marks {
		for e, err := range readFolder(dir) {
			if err != nil {
				break // cutOff reports a folder that can't be read
			}
			for p, mark := range wanted {
				if !strings.Contains(e.Name(), mark) {
					continue
				}
				if info, err := e.Info(); err == nil && info.Size() == p.Size {
					published[p] = true
				}
			}
		}
	}
	return published
}

// cutOff makes the part of a growing file that the restored checkpoint contains pending, under a
// name that is the same in every job. It returns false if that part has been published before. See
// "Growing files" in the package documentation.
func (f *folder) cutOff(p *pending, published bool) (there bool, err error) {
	growing := *p
	from, whole := p.Unfinished, p.Finished
	dir, name := filepath.Split(whole)
	p.Finished, p.Growing = dir+partName(name, p.Size), false
	own, ended := strings.HasPrefix(name, f.names.owner), endsAt(from, p.Size)
	if below, other := f.elsewhere(p); other && !own && !published {
		return f.adopt(p, below, from, whole)
	}
	if ended && !published {
		f.old = append(f.old, from+closedSuffix)
		return true, nil
	}
	if own || ended {
		f.old = append(f.old, from, from+closedSuffix)
	}
	if published {
		return false, nil
	}
	// The file is opened first, because another job may publish and remove it at any time.
	r, err := os.Open(from)
	if err == nil {
		defer r.Close()
	}
	if growing.partPublished() {
		return false, nil
	}
	if errors.Is(err, fs.ErrNotExist) {
		return false, f.missing(*p)
	}
	if err != nil {
		return false, err
	}
	p.Unfinished = dir + "." + f.names.next()
	c, err := os.OpenFile(p.Unfinished, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o666)
	if err != nil {
		return false, err
	}
	if !own {
		p.Checkpoint = 0 // it waits for this job's first checkpoint
		f.originals[p.Unfinished] = from
	}
	_, err = io.CopyN(c, r, p.Size)
	return true, errors.Join(err, c.Sync(), c.Close())
}

// partPublished reports whether the restored part of a growing file was published after another
// restore, or with a later checkpoint.
func (p pending) partPublished() bool {
	for _, path := range []string{filepath.Join(filepath.Dir(p.Finished), p.restoredName()), p.Finished} {
		if info, err := os.Lstat(path); err == nil && info.Size() >= p.Size {
			return true
		}
	}
	return false
}

// elsewhere reports whether p was written by a sink with another folder that is still there. below
// is then the subfolder of p in it.
func (f *folder) elsewhere(p *pending) (below string, other bool) {
	if p.Folder == 0 || p.Folder == f.number() || strings.HasPrefix(p.Finished, f.dir+string(filepath.Separator)) {
		return "", false
	}
	for dir := filepath.Dir(p.Finished); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if (&folder{dir: dir}).number() == p.Folder {
			return below, true
		}
		below = filepath.Join(filepath.Base(dir), below)
	}
	return "", false
}

// adopt is cutOff for the file of another job with another folder. It copies the part into this
// sink's folder, and changes nothing in the other one, where that job may still publish it. The
// file has the first of paths that exists.
func (f *folder) adopt(p *pending, below string, paths ...string) (there bool, err error) {
	var r *os.File
	for _, path := range append(paths, p.Finished) {
		if r, err = os.Open(path); !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return false, f.missing(*p)
	}
	if err != nil {
		return false, err
	}
	defer r.Close()
	finished := filepath.Join(f.dir, below, filepath.Base(p.Finished))
	if _, err := os.Lstat(finished); err == nil {
		return false, nil // an earlier job has published it from the same snapshot
	}
	d, err := f.create(below, f.names.next())
	if err != nil {
		return false, err
	}
	f.setup.Runtime().Warn(f.setup.UID(), fmt.Sprintf("%d bytes of results were waiting in %s when the snapshot was taken; this job publishes them in its own folder %s",
		p.Size, filepath.Dir(p.Finished), f.dir))
	*p = pending{Unfinished: d.Name(), Finished: finished, Size: p.Size} // it waits for this job's first checkpoint
	_, err = io.CopyN(d, r, p.Size)
	return true, errors.Join(err, d.Sync(), d.Close())
}

// copied reports whether cutOff has made the pending file from a growing one.
func (p *pending) copied() bool { return filepath.Base(p.Unfinished) != "."+filepath.Base(p.Finished) }

// sweep removes unfinished files of older incarnations, except for those in the restored state.
func (f *folder) sweep(restored []pending) error {
	keep := map[string]bool{} // by name, because the path of the folder may have changed
	for _, p := range restored {
		keep[filepath.Base(p.Unfinished)] = true
	}
	stale := func(name string) bool { return f.names.leftover(name) && !keep[name] }
	if err := f.sweepBelow(f.dir, stale); err != nil {
		return fmt.Errorf("sweep output folder: %w", err)
	}
	return nil
}

// sweepBelow removes the stale drafts below dir, and their markers.
func (f *folder) sweepBelow(dir string, stale func(name string) bool) error {
	var drafts []string // some file systems skip entries if others are removed during a listing
	for e, err := range readFolder(dir) {
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil // removed after its parent was read
		case err != nil:
			return err
		case e.IsDir() && f.folders:
			if err := f.sweepBelow(filepath.Join(dir, e.Name()), stale); err != nil {
				return err
			}
		case e.Name()[0] != '.' || !e.Type().IsRegular():
		case stale(e.Name()) || stale(strings.TrimSuffix(e.Name(), closedSuffix)):
			drafts = append(drafts, filepath.Join(dir, e.Name()))
		}
	}
	return f.remove(drafts...)
}

func (f *folder) salvage(s salvage) error {
	from := filepath.Join(f.dir, s.name)
	to := filepath.Join(f.dir, s.target)
	if s.grows || filepath.Dir(from) != filepath.Dir(to) {
		r, err := os.Open(from)
		if err != nil {
			return err
		}
		defer r.Close()
		d, err := f.create(filepath.Dir(s.target), f.names.next())
		if err != nil {
			return err
		}
		_, err = io.CopyN(d, r, s.size)
		err = errors.Join(err, d.Sync(), d.Close())
		if err != nil {
			return err
		}
		from = d.Name()
	}
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return f.settle([]string{to})
}

func (f *folder) discard(all []hiddenFile) error {
	var paths []string
	for _, h := range all {
		paths = append(paths, filepath.Join(f.dir, h.name))
	}
	return f.remove(paths...)
}
