package checkpoint

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/golang/snappy"

	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
	"github.com/weirstream/weir/statebackend/objstore"
)

const (
	// A sequence doubles the size of its reads from minRequest to maxRequest. The former holds most
	// headers, and the latter amortizes the latency of an object store.
	minRequest = 16 << 10
	maxRequest = 4 << 20
	// snappyIdentifier begins a stream in snappy's framing format, and may be repeated in it.
	snappyIdentifier = "\xff\x06\x00\x00sNaPpY"
)

// sequence reads byte ranges ("parts") of a file through a readahead buffer, so that parts in
// ascending order need few requests. Only the most recently returned part may be read.
type sequence struct {
	ctx      context.Context
	file     io.ReaderAt
	size     int64
	buf      []byte // the file from bufAt
	bufAt    int64
	at, end  int64 // of the unread rest of the part
	inflater *snappy.Reader
}

func newSequence(ctx context.Context, file objstore.Reader) *sequence {
	return &sequence{ctx: ctx, file: file, size: file.Size()}
}

// from returns the part from the offset at to the end of the file.
func (s *sequence) from(at int64) io.Reader { return s.part(at, s.size, false) }

// part returns a reader of the range [at, end), which must be within the file.
func (s *sequence) part(at, end int64, compressed bool) io.Reader {
	s.at, s.end = at, end
	if !compressed {
		return s
	}
	if s.inflater == nil {
		s.inflater = snappy.NewReader(nil)
	}
	s.inflater.Reset(io.MultiReader(strings.NewReader(snappyIdentifier), s))
	return inflated{s.inflater}
}

func (s *sequence) Read(p []byte) (int, error) {
	if s.at >= s.end {
		return 0, io.EOF
	}
	if s.at < s.bufAt || s.at >= s.bufAt+int64(len(s.buf)) {
		if s.ctx.Err() != nil {
			return 0, context.Cause(s.ctx)
		}
		n := int(min(int64(min(max(minRequest, 2*cap(s.buf)), maxRequest)), s.size-s.at))
		if n > cap(s.buf) {
			s.buf = make([]byte, n)
		}
		s.buf, s.bufAt = s.buf[:n], s.at
		if err := objstore.ReadFull(s.file, s.buf, s.at); err != nil {
			s.buf = nil
			return 0, objstore.Unread(err)
		}
	}
	n := copy(p, s.buf[s.at-s.bufAt:min(int64(len(s.buf)), s.end-s.bufAt)])
	s.at += int64(n)
	return n, nil
}

// reader returns a Reader of a part. A small part gets a buffer of its own size, because a file may
// have thousands.
func (s *sequence) reader(at, end int64, compressed bool) *javaio.Reader {
	src := s.part(at, end, compressed)
	if end-at > minRequest {
		return javaio.FromStream(src)
	}
	b, err := io.ReadAll(src)
	r := javaio.FromBytes(b)
	r.Fail(err)
	return r
}

// inflated reports snappy's errors as damage.
type inflated struct{ r *snappy.Reader }

func (i inflated) Read(p []byte) (int, error) {
	n, err := i.r.Read(p)
	if errors.Is(err, snappy.ErrCorrupt) || errors.Is(err, snappy.ErrUnsupported) || errors.Is(err, snappy.ErrTooLarge) {
		err = damaged("compressed data is malformed, or differs from its checksum")
	}
	return n, err
}

// recorder is a Reader that retains the bytes that it has consumed. It provides the raw form of
// values in layouts without length prefixes.
type recorder struct {
	*javaio.Reader
	src    io.Reader
	kept   []byte // the stream from keptAt
	keptAt int64
}

// record returns a recorder of a part.
func (s *sequence) record(at, end int64, compressed bool) *recorder {
	r := &recorder{src: s.part(at, end, compressed)}
	if end-at > minRequest {
		r.Reader = javaio.FromStream(r)
		return r
	}
	var err error
	r.kept, err = io.ReadAll(r.src)
	r.Reader = javaio.FromBytes(r.kept)
	r.Fail(err)
	return r
}

func (r *recorder) Read(p []byte) (int, error) {
	n, err := r.src.Read(p)
	r.kept = append(r.kept, p[:n]...)
	return n, err
}

// cut returns the bytes that were consumed since the last call.
func (r *recorder) cut() []byte {
	n := r.Offset() - r.keptAt
	b := r.kept[:n:n]
	r.kept, r.keptAt = r.kept[n:], r.Offset()
	return b
}
