package objstore

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"os"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

var (
	// ErrExists means that an object with this name exists. It was not changed.
	ErrExists = errors.New("object exists already")
	// ErrNotFound means that there is no object with this name.
	ErrNotFound = errors.New("object not found")
	// ErrUnknown means that the operation has failed, but may have taken effect. Read the object
	// before acting on it (I4).
	ErrUnknown = errors.New("result unknown")
	// ErrNotSynced means that a local file could not be synced for its import. Do not import it again:
	// Linux reports a lost write only once, so the next sync would succeed.
	ErrNotSynced = errors.New("the local disk may have lost a part of the file")
	// ErrOverwrites means that a server or a file system can't be a Store, because it may replace
	// objects.
	ErrOverwrites = errors.New("the store must have conditional writes")
	// ErrName means that an object can't have this name.
	ErrName = errors.New("invalid object name")
)

// Store stores durable immutable objects under slash-separated names (ValidName).
type Store interface {
	// Create begins an object. It is invisible before Commit. Create may return ErrExists, but only
	// Commit decides whether the name was free.
	Create(ctx context.Context, name string) (Writer, error)
	// Open opens an object for reading. It returns ErrNotFound if there is none.
	Open(ctx context.Context, name string) (Reader, error)
	// Delete removes objects and ignores missing ones. After an error it still tries to remove the
	// others.
	Delete(ctx context.Context, names ...string) error
	// List returns the objects whose names begin with prefix ("" for all), in any order. An error
	// ends the sequence. Objects that are created or deleted meanwhile may be included or not.
	List(ctx context.Context, prefix string) iter.Seq2[Info, error]
	// URL returns the address of the store. Parse opens the same store for it, also in another
	// process if the scheme allows that.
	URL() string
}

// Writer writes one object. Either Commit or Abort must be called. Abort after Commit does nothing,
// so callers can use `defer w.Abort()`.
type Writer interface {
	io.Writer
	// Commit makes the object durable and visible. It returns ErrExists if the name exists.
	Commit(ctx context.Context) error
	// Abort discards the written data.
	Abort() error
}

// Reader reads one object. ReadAt may be called concurrently.
type Reader interface {
	io.ReaderAt
	io.Closer
	// Size is the object's length in bytes.
	Size() int64
}

type tailLimitKey struct{}

// WithTailLimit returns a context in which Store.Open downloads at most n bytes, which must be positive. A
// remote store otherwise begins with the end of the object, which is wasted on a caller that needs another part.
func WithTailLimit(ctx context.Context, n int64) context.Context {
	return context.WithValue(ctx, tailLimitKey{}, n)
}

// TailLimit returns how many bytes Store.Open may download, for a store that would download usual.
func TailLimit(ctx context.Context, usual int64) int64 {
	if n, ok := ctx.Value(tailLimitKey{}).(int64); ok {
		return min(n, usual)
	}
	return usual
}

// Part returns a Reader for the n bytes of r from off, which must be within r. Closing it closes r.
func Part(r Reader, off, n int64) Reader { return part{io.NewSectionReader(r, off, n), r} }

type part struct {
	*io.SectionReader
	io.Closer
}

// Close closes s if it is an io.Closer.
func Close(s Store) error {
	if c, ok := s.(io.Closer); ok {
		return c.Close()
	}
	return nil
}

// RemoveFolder removes unfinished objects of dead writers, and the folder of s if it is empty. For
// stores without folders it does nothing. There must be no writers any more.
func RemoveFolder(s Store) error {
	if r, ok := s.(interface{ RemoveFolder() error }); ok {
		return r.RemoveFolder()
	}
	return nil
}

// Sweep removes unfinished objects of dead writers that were last written before since, if s is a
// folder of the local file system. For other stores, use RemoveFolder.
func Sweep(ctx context.Context, s Store, since time.Time) error {
	r, ok := s.(interface {
		Sweep(ctx context.Context, prefix string, before time.Time) (int, error)
	})
	if !ok {
		return nil
	}
	_, err := r.Sweep(ctx, "", since)
	return err
}

// Prober is implemented by stores for which Create is not a sufficient test.
type Prober interface {
	// Probe returns an error if objects can't be written, read, listed and deleted. It leaves
	// nothing behind.
	Probe(ctx context.Context) error
}

// IsEmpty reports whether s has no objects. It returns false with the error if s can't be listed.
func IsEmpty(ctx context.Context, s Store) (bool, error) {
	for _, err := range s.List(ctx, "") {
		return false, err
	}
	return true, nil
}

// Probe returns an error if s can't be used for writing.
func Probe(ctx context.Context, s Store) error {
	if p, ok := s.(Prober); ok {
		return p.Probe(ctx)
	}
	w, err := s.Create(ctx, "probe") // checkpoints do not use this name
	if err != nil {
		return err
	}
	return w.Abort()
}

// Browser is implemented by stores to which other programs write, too.
type Browser interface {
	// Browse returns a store that reads and lists all objects, with any names.
	Browse() Store
}

// Browse returns a store for reading objects of other programs, whose names may be invalid for a
// Store.
func Browse(s Store) Store {
	if b, ok := s.(Browser); ok {
		return b.Browse()
	}
	return s
}

// Info describes a listed object.
type Info struct {
	Name string
	Size int64 // bytes
}

// LocalFile is a file that will be imported as an object.
type LocalFile struct {
	Path string
	// Sum is the CRC32C of the bytes as they were written. A store that copies files (see Away)
	// refuses other bytes. 0 means that it is unknown.
	Sum uint32
}

// Open opens the file for reading it once. At the end it returns an error instead of io.EOF if the
// bytes differ from those that were written: the file may not have been synced, and a disk may have
// lost some silently.
func (f LocalFile) Open() (io.ReadCloser, error) {
	in, err := os.Open(f.Path)
	if err != nil || f.Sum == 0 {
		return in, err
	}
	return &summed{f: f, in: in}, nil
}

// Check reads the file and returns an error if the bytes differ from those that were written.
func (f LocalFile) Check() error {
	if f.Sum == 0 {
		return nil
	}
	in, err := f.Open()
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, in)
	return errors.Join(err, in.Close())
}

// summed computes the checksum of the data that is read, and compares it at the end.
type summed struct {
	f   LocalFile
	in  *os.File
	sum uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (s *summed) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	s.sum = crc32.Update(s.sum, castagnoli, p[:n])
	if err == io.EOF && s.sum != s.f.Sum {
		err = fmt.Errorf("%s has other bytes than were written (CRC32C %08x, not %08x): its disk, or memory, is damaged", s.f.Path, s.sum, s.f.Sum)
	}
	return n, err
}

func (s *summed) Close() error { return s.in.Close() }

// Importer is implemented by stores that can import a local file faster than by copying it with
// Create.
type Importer interface {
	// ImportFile stores f as an object, which is durable and visible afterwards, as after Commit.
	// The file remains, and must never be written again.
	ImportFile(ctx context.Context, f LocalFile, name string) error
}

// Import stores f as an object, with ImportFile if the store has it, and otherwise by copying.
func Import(ctx context.Context, s Store, f LocalFile, name string) error {
	if im, ok := s.(Importer); ok {
		return im.ImportFile(ctx, f, name)
	}
	return CopyFile(ctx, s, f, name)
}

// Away reports whether s copies the files that it imports. Otherwise an object may be a hard link
// to the file.
func Away(s Store) bool {
	_, here := s.(*FS)
	return !here
}

// CopyFile stores a copy of f as an object.
func CopyFile(ctx context.Context, s Store, f LocalFile, name string) error {
	in, err := f.Open()
	if err != nil {
		return fmt.Errorf("import %s: %w", name, err)
	}
	defer in.Close()
	return Put(ctx, s, name, in)
}

// Put stores the data of r as an object.
func Put(ctx context.Context, s Store, name string, r io.Reader) error {
	w, err := s.Create(ctx, name)
	if err != nil {
		return err
	}
	defer w.Abort()
	size := 256 << 10
	if small, ok := r.(interface{ Len() int }); ok { // most entries of the HA log have 200 bytes
		size = min(size, small.Len()+1)
	}
	buf := make([]byte, size)
	for {
		if err := context.Cause(ctx); err != nil {
			return fmt.Errorf("write object %s: %w", name, err)
		}
		n, rerr := r.Read(buf)
		if n > 0 {
			if _, err := w.Write(buf[:n]); err != nil {
				return err
			}
		}
		if rerr == io.EOF {
			return w.Commit(ctx)
		}
		if rerr != nil {
			return fmt.Errorf("write object %s: read its source: %w", name, rerr)
		}
	}
}

// Get returns the whole contents of an object of at most limit bytes.
func Get(ctx context.Context, s Store, name string, limit int64) ([]byte, error) {
	r, err := s.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	if r.Size() > limit {
		return nil, fmt.Errorf("read object %s: it has %d bytes, more than %d", name, r.Size(), limit)
	}
	b := make([]byte, r.Size())
	if err := ReadFull(r, b, 0); err != nil {
		return nil, fmt.Errorf("read object %s: %w", name, err)
	}
	return b, nil
}

// ReadFull fills b with the bytes at off. It returns io.ErrUnexpectedEOF if the object ends before.
func ReadFull(r io.ReaderAt, b []byte, off int64) error {
	n, err := r.ReadAt(b, off)
	if n == len(b) {
		return nil
	}
	if err == nil || err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return Unread(err)
}

// Unread wraps an error of reading or opening that says nothing about the end of the object. The
// error of a broken connection may wrap io.EOF, which callers must not take for the end.
func Unread(err error) error { return unread{err} }

type unread struct{ error }

// Is implements the method for errors.Is. It hides io.EOF and io.ErrUnexpectedEOF.
func (e unread) Is(target error) bool {
	return target != io.EOF && target != io.ErrUnexpectedEOF && errors.Is(e.error, target)
}

// As implements the method for errors.As.
func (e unread) As(target any) bool { return errors.As(e.error, target) }

const (
	maxName    = 1024 // bytes; the limit of S3
	maxSegment = 200  // bytes; file systems allow 255, and temporary names are longer
)

// ValidName returns an error that wraps ErrName if an object can't have this name. A name consists
// of segments separated by '/'. They consist of letters, digits, "-_.=+@,~'()&", printable
// characters beyond ASCII and inner spaces, and do not begin with a dot. So a name can't be an
// absolute path, contain "..", or be that of a temporary file.
func ValidName(name string) error {
	if name == "" || len(name) > maxName {
		return fmt.Errorf("%w: %d bytes long, must have 1 to %d", ErrName, len(name), maxName)
	}
	for seg := range strings.SplitSeq(name, "/") {
		if seg == "" || seg[0] == '.' || len(seg) > maxSegment {
			return fmt.Errorf("%w: %.64q: a segment is empty, too long or begins with a dot", ErrName, name)
		}
		for i, r := range seg {
			if badRune(r) || r == ' ' && (i == 0 || i == len(seg)-1) {
				return fmt.Errorf("%w: %.64q: %q is not allowed at byte %d of a segment", ErrName, name, r, i)
			}
		}
	}
	return nil
}

func badRune(r rune) bool {
	switch {
	case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
		return false
	case r >= utf8.RuneSelf:
		return r == utf8.RuneError || !unicode.IsPrint(r)
	}
	return !strings.ContainsRune("-_.=+@,~'()& ", r)
}
