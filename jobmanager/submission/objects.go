package submission

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
)

// Objects stores immutable objects, such as job binaries, under their SHA-256 digests. It is safe
// for concurrent use.
type Objects struct {
	store objstore.Store
	// temp is the folder in which an object is buffered until its digest is known. For a store on a
	// local file system it is the store's own folder, which saves a copy. For other stores it is
	// "", which selects the system's temporary folder.
	temp string
	mu   struct {
		sync.Mutex
		refs map[string]int // number of unreleased Acquire calls, by digest
	}
}

// ErrNoObject is returned when the store has no object with the requested digest.
var ErrNoObject = errors.New("no such object in the high-availability store")

// ErrDigest is returned when the content of an object does not match its declared digest.
var ErrDigest = errors.New("its content does not match the digest")

// OpenObjects opens the store below dir, which is a path or a URL. It creates the folder if it is
// local.
func OpenObjects(dir string) (*Objects, error) {
	at, err := objstore.Locate(objstore.Join(dir, "objects"))
	s := &Objects{}
	if err == nil && objstore.IsLocal(at) {
		s.temp = at
		err = os.MkdirAll(at, 0o700) // binaries are for the JobManager's user only
	}
	if err != nil {
		return nil, fmt.Errorf("make high-availability.storageDir: %w", err)
	}
	if s.store, err = objstore.Parse(at); err != nil {
		return nil, fmt.Errorf("open high-availability.storageDir: %w", err)
	}
	s.mu.refs = map[string]int{}
	return s, nil
}

// Ready probes the store, and returns an error if it is unavailable.
func (s *Objects) Ready(ctx context.Context) error {
	if s.temp == "" {
		r, err := s.store.Open(ctx, "ready")
		if errors.Is(err, objstore.ErrNotFound) {
			return nil // the store has responded; no object ever has this name
		}
		if err == nil {
			err = r.Close()
		}
		return err
	}
	probe := filepath.Join(s.temp, ".ready-"+rand.Text())
	err := os.WriteFile(probe, nil, 0o600)
	if err == nil {
		err = os.Remove(probe)
	}
	return err
}

// Acquire protects an object from Remove until release is called. Submissions use it for the time
// between storing an object and persisting the metadata that refers to it.
func (s *Objects) Acquire(sum []byte) (release func()) {
	key := string(sum)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.refs[key]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.mu.refs[key]--; s.mu.refs[key] == 0 {
			delete(s.mu.refs, key)
		}
	}
}

// Put stores the content of r, whose digest must be sum.
func (s *Objects) Put(r io.Reader, sum [sha256.Size]byte) error {
	o, err := s.Receive(r)
	if err != nil {
		return err
	}
	if o.SHA256 != sum {
		return errors.Join(fmt.Errorf("store object %x: %w, %x", sum, ErrDigest, o.SHA256), o.Close())
	}
	return errors.Join(o.Keep(), o.Close())
}

// Received is an object in a temporary file that has not been stored yet.
type Received struct {
	SHA256 [sha256.Size]byte
	Size   int64

	file  *os.File
	named bool // a kill leaves the file, for objstore.SweepTree
	to    *Objects
}

// Receive copies r to a temporary file and computes its digest. The caller must close the result.
func (s *Objects) Receive(r io.Reader) (*Received, error) {
	dir := cmp.Or(s.temp, os.TempDir())
	f, err := createUnnamed(dir)
	named := err != nil
	if named {
		f, err = os.CreateTemp(dir, ".put-*")
	}
	if err != nil {
		return nil, fmt.Errorf("store object: %w", err)
	}
	o, hash := &Received{file: f, named: named, to: s}, sha256.New()
	w := bufio.NewWriterSize(io.MultiWriter(f, hash), 256<<10) // a multipart reader returns only 4 KiB at a time
	if o.Size, err = io.Copy(w, r); err == nil {
		err = w.Flush()
	}
	if err != nil {
		return nil, fmt.Errorf("store object in %s: %w", dir, errors.Join(err, o.Close()))
	}
	hash.Sum(o.SHA256[:0])
	return o, nil
}

// ReadAt implements io.ReaderAt.
func (o *Received) ReadAt(p []byte, at int64) (int, error) { return o.file.ReadAt(p, at) }

// Keep moves the object into the store. ReadAt must not be called afterwards.
func (o *Received) Keep() error {
	var err error
	if o.named {
		err = o.file.Close() // a network file system may report write errors only on close
	}
	if err == nil {
		err = o.to.keep(o.file.Name(), hex.EncodeToString(o.SHA256[:]), o.Size)
	}
	if err != nil {
		return fmt.Errorf("store object: %w", err)
	}
	return nil
}

// Close deletes the temporary file, unless Keep has moved it into the store.
func (o *Received) Close() error {
	err := o.file.Close()
	if errors.Is(err, os.ErrClosed) {
		err = nil // Keep has closed it
	}
	if !o.named {
		return err
	}
	if gone := os.Remove(o.file.Name()); gone != nil && !errors.Is(gone, fs.ErrNotExist) {
		err = errors.Join(err, gone)
	}
	return err
}

// keep imports file into the store under name. An existing object of that name is kept if it has
// the right size, and replaced otherwise.
func (s *Objects) keep(file, name string, size int64) error {
	ctx := context.Background()
	err := objstore.Import(ctx, s.store, objstore.LocalFile{Path: file}, name)
	if !errors.Is(err, objstore.ErrExists) && !errors.Is(err, objstore.ErrUnknown) {
		return err
	}
	r, oerr := s.store.Open(ctx, name)
	if oerr != nil {
		return errors.Join(err, oerr)
	}
	whole := r.Size() == size
	if cerr := r.Close(); whole || cerr != nil {
		return cerr
	}
	if err := s.store.Delete(ctx, name); err != nil {
		return err
	}
	return objstore.Import(ctx, s.store, objstore.LocalFile{Path: file}, name)
}

// Get returns the object and its size.
func (s *Objects) Get(sum []byte) (io.ReadCloser, int64, error) {
	if len(sum) != sha256.Size {
		return nil, 0, fmt.Errorf("digest of %d bytes: %w", len(sum), ErrNoObject)
	}
	r, err := s.store.Open(context.Background(), hex.EncodeToString(sum))
	if errors.Is(err, objstore.ErrNotFound) {
		return nil, 0, fmt.Errorf("%x: %w", sum, ErrNoObject)
	}
	if err != nil {
		return nil, 0, fmt.Errorf("object %x: %w", sum, err)
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(r, 0, r.Size()), r}, r.Size(), nil
}

// Remove deletes an object unless Acquire protects it. A missing object is not an error.
func (s *Objects) Remove(sum []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.refs[string(sum)] > 0 {
		return nil
	}
	return s.store.Delete(context.Background(), hex.EncodeToString(sum))
}
