package checkpoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/savepoint"
	"github.com/weirstream/weir/statebackend/objstore"
)

const metadataFile = "_metadata"

// files finds and opens the files that _metadata refers to.
type files struct {
	folder string // of _metadata
	follow bool   // Options.FollowAbsolute
	stores map[string]objstore.Store
	found  map[string]string // maps the folder of an absolute path to its current location
}

func newFiles(folder string, o Options) *files {
	return &files{folder: folder, follow: o.FollowAbsolute, stores: map[string]objstore.Store{}, found: map[string]string{}}
}

// folderOf returns the location of the folder with _metadata. Links are resolved, because the
// shared files of a checkpoint are beside its real folder.
func folderOf(uri string) (string, error) {
	at, err := objstore.Locate(uri)
	if err != nil {
		return "", fmt.Errorf("snapshot %s: %w", objstore.Redact(uri), err)
	}
	if strings.HasSuffix(filepath.ToSlash(at), "/"+metadataFile) {
		at = objstore.Parent(at)
	}
	if objstore.IsLocal(at) {
		if at, err = filepath.EvalSymlinks(at); errors.Is(err, fs.ErrNotExist) {
			return "", fmt.Errorf("snapshot %s: %w: it does not exist", uri, savepoint.ErrNotFound)
		}
	}
	return at, err
}

func (f *files) close() error {
	var errs []error
	for _, s := range f.stores {
		errs = append(errs, objstore.Close(s))
	}
	clear(f.stores)
	return errors.Join(errs...)
}

func (f *files) metadata() string { return objstore.Join(f.folder, metadataFile) }

// describe names the file of h for a message.
func (f *files) describe(h *handle) string {
	if h.tag == tagInline {
		return fmt.Sprintf("data in file %q", f.metadata())
	}
	if h.tag == tagRelative {
		return fmt.Sprintf("file %q", objstore.Join(f.folder, h.path))
	}
	return fmt.Sprintf("file %q", h.path)
}

func (f *files) openMetadata(ctx context.Context) (objstore.Reader, error) {
	r, err := f.openIn(ctx, f.folder, metadataFile)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, fmt.Errorf("%w: %s has no %s; give the folder of one savepoint or checkpoint, such as savepoint-… or chk-…",
			savepoint.ErrNotFound, f.folder, metadataFile)
	}
	return r, err
}

// openIn opens a file below folder. The store does not follow links that lead out of it.
func (f *files) openIn(ctx context.Context, folder, name string) (objstore.Reader, error) {
	s := f.stores[folder]
	if s == nil {
		var err error
		if s, err = objstore.OpenExisting(folder); err != nil {
			return nil, err
		}
		f.stores[folder] = s
	}
	return s.Open(ctx, name)
}

// open returns the bytes of h.
func (f *files) open(ctx context.Context, h *handle) (r objstore.Reader, err error) {
	switch h.tag {
	case tagInline:
		return objstore.BytesReader(h.data), nil
	case tagRelative:
		r, err = f.openIn(ctx, f.folder, h.path)
	default:
		r, err = f.openAbsolute(ctx, h.path)
	}
	switch {
	case isMissing(err):
		return nil, damaged("the file is missing")
	case err != nil:
		return nil, err
	case h.tag == tagSegment && h.start <= r.Size() && h.size <= r.Size()-h.start:
		return objstore.Part(r, h.start, h.size), nil
	case h.tag == tagSegment || r.Size() != h.size:
		defer r.Close()
		return nil, damaged("the file has %d bytes, and _metadata expects %d", r.Size(), uint64(h.start)+uint64(h.size))
	}
	return r, nil
}

func isMissing(err error) bool {
	return errors.Is(err, objstore.ErrNotFound) || errors.Is(err, objstore.ErrName)
}

// inJobFolder matches the part of a path below the checkpoint folder of a job. Merged files are one
// level deeper than others.
var inJobFolder = regexp.MustCompile(`/((?:shared|taskowned|chk-\d+)/(?:[^/]+/)??[^/]+)$`)

// openAbsolute opens a file by the path that it had when Flink wrote it. The folders may have been
// moved since, so it first looks in the job's folder and beside _metadata. That can't find a wrong
// file, because file names are random UUIDs.
func (f *files) openAbsolute(ctx context.Context, path string) (objstore.Reader, error) {
	dir, name := splitPath(path)
	job := objstore.Parent(f.folder)
	var places [][2]string // a folder, and the name below it
	for m := inJobFolder.FindStringSubmatch(path); m != nil; m = inJobFolder.FindStringSubmatch(m[1]) {
		places = append(places, [2]string{job, m[1]})
	}
	places = append(places, [2]string{f.folder, name})
	if f.follow {
		places = append(places, [2]string{location(dir), name})
	}
	for _, at := range places {
		r, err := f.openIn(ctx, at[0], at[1])
		if err == nil {
			f.found[dir] = objstore.Parent(objstore.Join(at[0], at[1]))
		}
		if !isMissing(err) {
			return r, err
		}
	}
	if f.follow || isJobSubfolder(location(dir), job) {
		return nil, objstore.ErrNotFound
	}
	return nil, classified{errOutside, javaio.ErrUnsupported}
}

var errOutside = errors.New("it is not in the folder of the checkpoint or of its job: copy it there, or allow its path with --follow-absolute")

// splitPath returns the folder and the name in an absolute path.
func splitPath(path string) (dir, name string) {
	slash := strings.LastIndexByte(path, '/')
	return cmp.Or(path[:slash], "/"), path[slash+1:]
}

// isJobSubfolder reports whether dir is one of the subfolders that Flink creates in a job's folder.
func isJobSubfolder(dir, job string) bool {
	rest, below := strings.CutPrefix(dir+"/file", job)
	return below && inJobFolder.FindString(rest) == rest
}

// location converts the URI of a folder from Flink's syntax to that of package objstore.
func location(dir string) string {
	scheme, rest, _ := strings.Cut(dir, ":")
	switch scheme {
	case "file":
		return "/" + strings.TrimLeft(rest, "/")
	case "s3a", "s3p":
		return "s3:" + rest
	case "abfs", "abfss", "wasb", "wasbs":
		return "az:" + strings.Replace(rest, ".dfs.", ".blob.", 1)
	}
	return dir
}

// validPath reports whether a path in _metadata names a file without leaving a folder.
func validPath(path string, relative bool) bool {
	segments := strings.FieldsFunc(path, func(c rune) bool { return c == '/' || c == '\\' })
	if len(segments) == 0 || slices.Contains(segments, "..") || strings.ContainsFunc(path, unicode.IsControl) {
		return false
	}
	return relative != (path[0] == '/' || strings.Contains(path, ":/"))
}

// with opens h, passes its contents to the callback, and closes it.
func (f *files) with(ctx context.Context, h *handle, use func(*sequence) error) error {
	r, err := f.open(ctx, h)
	if err != nil {
		return err
	}
	defer r.Close()
	return use(newSequence(ctx, r))
}
