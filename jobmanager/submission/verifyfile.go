package submission

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// VerifyFile compares a file of a checkpoint with its digests. folder is the job's checkpoint
// folder. pace is called with the size of each read, and may wait. An error is damage only if
// damaged is true; otherwise the store is unavailable.
func VerifyFile(
	ctx context.Context, folder objstore.Store, f *coordinator.StoredFile, pace func(n int),
) (damaged bool, err error) {
	err = verifyFile(ctx, folder, f, pace)
	if errors.Is(err, objstore.ErrNotFound) || errors.Is(err, syscall.EIO) {
		// A file system that is not mounted, or whose server is down, gives the same errors.
		if away := checkFolder(ctx, folder, errors.Is(err, syscall.EIO)); away != nil {
			return false, away
		}
		err = verifyFile(ctx, folder, f, pace)
	}
	if errors.Is(err, objstore.ErrNotFound) {
		return true, errors.New("the file is missing")
	}
	if bad, ok := errors.AsType[*run.CorruptError](err); ok {
		return true, fmt.Errorf("%s is %s, not %s", bad.What, bad.Got, bad.Want)
	}
	return errors.Is(err, syscall.EIO), err
}

// checkFolder returns an error if the checkpoint folder of a job that has checkpoints is empty or
// can't be listed, or, with probe, if it can't be written.
func checkFolder(ctx context.Context, folder objstore.Store, probe bool) error {
	switch empty, err := objstore.IsEmpty(ctx, folder); {
	case err != nil:
		return err
	case empty:
		return fmt.Errorf("%s is empty: is its file system mounted?", folder.URL())
	case probe:
		return objstore.Probe(ctx, folder)
	}
	return nil
}

// parentInUse reports whether the parent of a missing folder has entries. Only then has the folder
// been deleted, rather than not been mounted.
func parentInUse(folder string) bool {
	path, err := objstore.LocalPath(folder)
	if err != nil {
		return true // a remote store is not mounted anywhere
	}
	entries, _ := os.ReadDir(filepath.Dir(path))
	return len(entries) > 0
}

func verifyFile(ctx context.Context, store objstore.Store, f *coordinator.StoredFile, pace func(n int)) (err error) {
	if f.Base != "" {
		if store, err = objstore.OpenExisting(f.Base); errors.Is(err, objstore.ErrNotFound) && !parentInUse(f.Base) {
			return fmt.Errorf("this host has no folder %s: is its file system mounted?", f.Base)
		} else if err != nil {
			return err
		}
		defer objstore.Close(store)
	}
	r, err := store.Open(ctx, f.Name)
	if err != nil {
		return err
	}
	defer r.Close()
	for _, p := range f.Parts {
		if err := verifyPart(ctx, pacedReader{r, pace}, p); err != nil {
			return err
		}
	}
	return nil
}

func verifyPart(ctx context.Context, r objstore.Reader, p coordinator.FilePart) error {
	if size, want := uint64(r.Size()), max(p.FileSize, p.Offset+p.Size); size < want || size > want && p.FileSize > 0 {
		return &run.CorruptError{What: "size in bytes", Want: fmt.Sprint(want), Got: fmt.Sprint(size)}
	}
	r = objstore.Part(r, int64(p.Offset), int64(p.Size))
	if p.Run != "" {
		one := run.Run{ID: p.Run, Files: []run.File{{Size: int64(p.Size), Digest: p.Digest}}}
		return one.Verify(ctx, func(context.Context, string) (objstore.Reader, error) { return r, nil })
	}
	hash := sha256.New()
	if _, err := io.CopyBuffer(hash, io.NewSectionReader(r, 0, r.Size()), make([]byte, 256<<10)); err != nil {
		return err
	}
	if got := hash.Sum(nil); !bytes.Equal(got, p.Digest) {
		return &run.CorruptError{What: "digest of the file", Want: fmt.Sprintf("%x", p.Digest), Got: fmt.Sprintf("%x", got)}
	}
	return nil
}

// pacedReader calls pace after each read. Its Close does nothing, because the parts of a file share
// the reader.
type pacedReader struct {
	objstore.Reader
	pace func(n int)
}

// ReadAt implements io.ReaderAt.
func (r pacedReader) ReadAt(p []byte, off int64) (int, error) {
	defer r.pace(len(p))
	return r.Reader.ReadAt(p, off)
}

// Close implements io.Closer.
func (pacedReader) Close() error { return nil }
