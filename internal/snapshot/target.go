package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

// target is the folder to which a snapshot is written.
type target struct {
	store objstore.Store
	at    string // location
	// temp is the folder in which runs are merged. It is the target folder itself, so that
	// merged runs need not be copied, or "", the system's folder, if the target is not
	// local.
	temp  string
	fresh bool // this copy has created the folder

	budget *Budget

	mu   sync.Mutex
	made map[string]bool // guarded by mu: objects written by this copy, also unfinished ones
}

// openTarget opens the folder at uri, and creates it if necessary. It refuses a folder with
// files that are not part of a snapshot.
func openTarget(ctx context.Context, uri string) (*target, error) {
	at, err := objstore.Locate(uri)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTarget, err)
	}
	t := &target{at: at, budget: NewBudget(), made: map[string]bool{}}
	if objstore.IsLocal(at) {
		_, err := os.Stat(at)
		t.fresh, t.temp = err != nil, at
	}
	if t.store, err = objstore.Parse(at); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTarget, err)
	}
	for info, err := range t.store.List(ctx, "") {
		if err == nil && !isSnapshotFile(info.Name) {
			err = fmt.Errorf("%w: %s contains %s; name a new or empty folder", ErrTarget, at, info.Name)
		}
		if err != nil {
			return nil, errors.Join(err, t.close())
		}
	}
	return t, nil
}

func (t *target) close() error { return objstore.Close(t.store) }

// note records the name of an object before it is written.
func (t *target) note(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.made[name] = true
}

// forget undoes note for an object that was not written.
func (t *target) forget(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.made, name)
}

// holds reports whether the folder contains the finished copy that m describes. It returns
// an error if there is another snapshot.
func (t *target) holds(ctx context.Context, m *metapb.CheckpointMetadata) (bool, error) {
	file, err := objstore.Get(ctx, t.store, metapb.MetadataFile, metapb.MaxMetadataSize)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	is, err := decode(file)
	if err != nil || !is.SelfContained || is.ClusterId != m.ClusterId || is.JobId != m.JobId || is.CheckpointId != m.CheckpointId || is.Type != m.Type {
		return false, errors.Join(fmt.Errorf("%w: it contains another snapshot", ErrTarget), err)
	}
	return true, nil
}

// empty returns an error if the folder contains a snapshot.
func (t *target) empty(ctx context.Context) error {
	r, err := t.store.Open(ctx, metapb.MetadataFile)
	if errors.Is(err, objstore.ErrNotFound) {
		return nil
	}
	if err == nil {
		r.Close()
		err = fmt.Errorf("%w: %s contains a snapshot", ErrTarget, t.at)
	}
	return err
}

// copyFile copies a file of a run and verifies it.
func (t *target) copyFile(ctx context.Context, p part, open run.Opener) error {
	t.note(p.name)
	if err := p.run.CheckFile(ctx, p.n, open); err != nil {
		return err
	}
	if objstore.Away(t.store) && p.run.Files[p.n].Size > smallUpload {
		return t.copyThroughDisk(ctx, p, open)
	}
	out, err := t.store.Create(ctx, p.name)
	if err == nil {
		defer out.Abort()
		if err := p.run.CopyFile(ctx, p.n, open, out); err != nil {
			return err
		}
		err = out.Commit(ctx)
	}
	return t.checkWritten(ctx, err, p.run, p.n, p.name)
}

// copyThroughDisk copies a file by way of a temporary one. S3 imports that with one request and no
// buffer, whereas a stream takes a multipart upload.
func (t *target) copyThroughDisk(ctx context.Context, p part, open run.Opener) (err error) {
	dir, err := os.MkdirTemp(t.temp, tempFolder)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrTarget, err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	f := p.run.Moved(p.n, p.name).Files[p.n]
	out, err := os.Create(filepath.Join(dir, f.Base()))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrTarget, err)
	}
	sum := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	err = p.run.CopyFile(ctx, p.n, open, io.MultiWriter(out, sum))
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	f.Sum = sum.Sum32()
	buffer := min(f.Size, uploadBuffer)
	if err := t.budget.uploads.Acquire(ctx, buffer); err != nil {
		return err
	}
	defer t.budget.uploads.Release(buffer)
	return t.moveFile(ctx, dir, p.run.ID, f)
}

// checkWritten handles the error err of writing an object. If the object exists already, or
// the result is unknown, it reads the object and returns nil if that has the right content
// (I4).
func (t *target) checkWritten(ctx context.Context, err error, r run.Run, n int, name string) error {
	if !errors.Is(err, objstore.ErrExists) && !errors.Is(err, objstore.ErrUnknown) {
		return err
	}
	one := r.Moved(n, name)
	one.Files = one.Files[n : n+1]
	if verr := one.Verify(ctx, t.store.Open); verr != nil {
		return fmt.Errorf("%w; the existing object: %w", err, verr)
	}
	return nil
}

// write writes a run with the entries, and returns nil if there are none. Each file is uploaded and
// removed while the next is written. sched is nil unless a task calls it.
func (t *target) write(ctx context.Context, sched *scheduler, id string, inline int, schemas []*metapb.Schema, entries run.Source) (r *metapb.Run, err error) {
	dir, err := os.MkdirTemp(t.temp, tempFolder)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrTarget, err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	// A failure does not cancel the other uploads, because their objects could appear after undo.
	writing, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var uploads sync.WaitGroup
	begun := 0
	upload := func(f run.File) {
		begun++
		buffer := min(f.Size, uploadBuffer)
		var err error
		if sched.idle(func() { err = t.budget.uploads.Acquire(writing, buffer) }); err != nil {
			return
		}
		uploads.Go(func() {
			defer t.budget.uploads.Release(buffer)
			if err := t.moveFile(ctx, dir, id, f); err != nil {
				fail(err)
			}
		})
	}
	w, err := run.NewWriter(run.Options{
		ID: id, Dir: dir, BlockSize: readBlock, InlineLimit: inline, Attempt: attempt, Schemas: tableOf(schemas),
		Timers: timersOf(schemas), Away: objstore.Away(t.store), Early: upload,
	})
	if err != nil {
		return nil, err
	}
	var made run.Run
	if err = run.Copy(writing, w, entries); err == nil {
		made, err = w.Finish()
	}
	for begun < len(made.Files) {
		upload(made.Files[begun])
	}
	sched.idle(uploads.Wait)
	if err = cmp.Or(err, context.Cause(writing)); err != nil || made.Empty() {
		return nil, errors.Join(err, w.Abort())
	}
	return made.Proto(), nil
}

// smallUpload is the size in bytes up to which a file is sent from memory. S3 imports only a few
// files at a time, which suits large ones.
const smallUpload = 1 << 20

// moveFile moves a file of the run id from dir to the store.
func (t *target) moveFile(ctx context.Context, dir, id string, f run.File) error {
	t.note(f.Name)
	local := objstore.LocalFile{Path: filepath.Join(dir, f.Base()), Sum: f.Sum}
	put := objstore.Import
	if objstore.Away(t.store) && f.Size <= smallUpload {
		put = objstore.CopyFile
	}
	err := put(ctx, t.store, local, f.Name)
	_ = os.Remove(local.Path) // write removes dir in the end, and reports errors
	return t.checkWritten(ctx, err, run.Run{ID: id, Files: []run.File{f}}, 0, f.Name)
}

// finish writes _metadata, which turns the folder into a snapshot.
func (t *target) finish(ctx context.Context, m *metapb.CheckpointMetadata) error {
	file, err := metapb.EncodeMetadata(m)
	if err != nil {
		return err
	}
	err = objstore.Put(ctx, t.store, metapb.MetadataFile, bytes.NewReader(file))
	if errors.Is(err, objstore.ErrExists) || errors.Is(err, objstore.ErrUnknown) {
		is, gerr := objstore.Get(ctx, t.store, metapb.MetadataFile, metapb.MaxMetadataSize)
		switch {
		case gerr != nil:
			return errors.Join(err, gerr)
		case !bytes.Equal(is, file):
			return fmt.Errorf("%w: it contains another snapshot", ErrTarget)
		}
		err = nil
	}
	if err == nil {
		err = t.checkComplete(context.WithoutCancel(ctx))
	}
	if err == nil && t.temp != "" {
		// Remove the temporary folders of interrupted copies. That also fails a concurrent copy, so
		// it must follow _metadata, which keeps that copy from deleting the files.
		left, _ := filepath.Glob(filepath.Join(globEscape(t.temp), tempFolder+"*")) // the pattern is valid
		for _, dir := range left {
			_ = os.RemoveAll(dir) // the snapshot is complete, and a concurrent copy may write there
		}
	}
	return err
}

// errConcurrent means that two copies have written to one folder. They give their files the same
// names, so the one that fails deletes files of the other. checkComplete looks for the files after
// _metadata is written, and undo looks for _metadata after the files are deleted, so at least one of
// them notices.
var errConcurrent = fmt.Errorf("%w: of two processes that wrote there, one has failed and deleted files of the other; "+
	"the snapshot there is not usable, so write it again", ErrTarget)

// checkComplete withdraws _metadata if a file of the copy is missing.
func (t *target) checkComplete(ctx context.Context) error {
	t.mu.Lock()
	missing := maps.Clone(t.made)
	t.mu.Unlock()
	for info, err := range t.store.List(ctx, "") {
		if err != nil {
			return err
		}
		delete(missing, info.Name)
	}
	if len(missing) > 0 {
		return errors.Join(errConcurrent, t.store.Delete(ctx, metapb.MetadataFile))
	}
	return nil
}

// undo deletes the files that were written, as far as possible. The folder has no
// _metadata, so remaining files are not mistaken for a snapshot.
func (t *target) undo() error {
	ctx := context.Background()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.empty(ctx) != nil {
		return nil // another copy has finished a snapshot, which may list these files
	}
	var names []string
	for name := range t.made {
		names = append(names, name)
	}
	err := t.store.Delete(ctx, names...)
	if len(names) > 0 && errors.Is(t.empty(ctx), ErrTarget) {
		return errors.Join(errConcurrent, err)
	}
	if err == nil && t.fresh {
		err = objstore.RemoveFolder(t.store) // fails if another process writes there
	}
	return err
}

// copyBytes is io.Copy that stops when ctx ends.
func copyBytes(ctx context.Context, w io.Writer, r io.Reader) error {
	buf := make([]byte, 256<<10)
	for {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		n, err := r.Read(buf)
		if _, werr := w.Write(buf[:n]); werr != nil {
			return werr
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// isSnapshotFile reports whether an object with this name can be part of a self-contained
// snapshot.
func isSnapshotFile(name string) bool {
	return name == metapb.MetadataFile || strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, channelSuffix) || strings.HasSuffix(name, ownedSuffix)
}

// globEscape escapes path for use in a pattern, so that it matches itself only.
func globEscape(path string) string {
	return strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace(path)
}
