package s3

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/weirstream/weir/statebackend/objstore"
)

const (
	// partSize is the size of all parts of an upload except the last one, because some servers
	// require equal parts. Data in memory up to this size is sent in one PUT.
	partSize = 8 << 20
	// wholeFile is the size up to which a file is sent in one PUT, which includes the files of
	// checkpoints. In parts, each file would need six more requests, and servers that store files
	// would have to join the parts.
	wholeFile = 64 << 20
	// maxParts is the limit of S3.
	maxParts = 10_000
)

// tagKey is the key of an object's metadata that has the tag of its writer.
const tagKey = "weir-writer"

func newTag() string { return rand.Text() }

// writer sends full parts while data is written. Commit sends an object that fits into one part.
type writer struct {
	s    *Store
	ctx  context.Context // of Create: Write has none
	name string
	buf  []byte
	up   *upload // nil while one part is enough
	over bool
}

// Create implements objstore.Store. It sends no request; Commit decides whether the name is free.
func (s *Store) Create(ctx context.Context, name string) (objstore.Writer, error) {
	if err := objstore.Begin(ctx, "create", name); err != nil {
		return nil, err
	}
	return &writer{s: s, ctx: ctx, name: name}, nil
}

// Write implements io.Writer.
func (w *writer) Write(p []byte) (int, error) {
	if w.over {
		return 0, objstore.EndedError(w.name)
	}
	written := 0
	for len(p) > 0 {
		if len(w.buf) == partSize {
			if err := w.flush(); err != nil {
				return written, err
			}
		}
		n := min(len(p), partSize-len(w.buf))
		w.grow(n)
		w.buf = append(w.buf, p[:n]...)
		p, written = p[n:], written+n
	}
	return written, nil
}

// grow makes room for n more bytes. With append alone, the buffer would grow by a quarter at a time,
// and each part would be copied five times.
func (w *writer) grow(n int) {
	if len(w.buf)+n <= cap(w.buf) {
		return
	}
	size := partSize
	if w.up == nil {
		size = min(max(2*cap(w.buf), len(w.buf)+n), partSize)
	}
	w.buf = append(make([]byte, 0, size), w.buf...)
}

// flush sends the full buffer as a part.
func (w *writer) flush() (err error) {
	if w.up == nil {
		if w.up, err = w.s.begin(w.ctx, w.name); err != nil {
			return err
		}
	}
	err = w.up.send(w.ctx, bytes.NewReader(w.buf), int64(len(w.buf)))
	w.buf = nil // the part has it
	return err
}

// Commit implements objstore.Writer.
func (w *writer) Commit(ctx context.Context) error {
	if w.over {
		return objstore.EndedError(w.name)
	}
	if err := objstore.Begin(ctx, "commit", w.name); err != nil {
		return err
	}
	return w.commit(ctx)
}

// size returns the number of bytes written so far.
func (w *writer) size() int64 {
	if w.up == nil {
		return int64(len(w.buf))
	}
	return int64(w.up.sent)*partSize + int64(len(w.buf))
}

func (w *writer) commit(ctx context.Context) error {
	w.over = true
	if w.up == nil {
		return w.s.put(ctx, w.name, bytes.NewReader(w.buf), int64(len(w.buf)), 0)
	}
	err := w.up.send(ctx, bytes.NewReader(w.buf), int64(len(w.buf)))
	if err != nil {
		return errors.Join(err, w.up.abort())
	}
	return w.up.complete(ctx)
}

// Abort implements objstore.Writer.
func (w *writer) Abort() error {
	if w.over {
		return nil
	}
	w.over, w.buf = true, nil
	if w.up == nil {
		return nil
	}
	return w.up.abort()
}

// ImportFile implements objstore.Importer. It sends the file without a copy, and a large one in
// several parts at the same time.
func (s *Store) ImportFile(ctx context.Context, local objstore.LocalFile, name string) error {
	if err := objstore.Begin(ctx, "import", name); err != nil {
		return err
	}
	f, err := os.Open(local.Path)
	if err != nil {
		return fmt.Errorf("import object %s: %w", name, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return fmt.Errorf("import object %s: %w", name, err)
	}
	if st.Size() > wholeFile || s.sums(ctx) != compared { // else the server compares the file's own sum
		if err := local.Check(); err != nil {
			return fmt.Errorf("import object %s: %w", name, err)
		}
	}
	if st.Size() <= wholeFile {
		return s.putFile(ctx, name, f, st.Size(), local.Sum)
	}
	up, err := s.begin(ctx, name)
	if err != nil {
		return err
	}
	for off := int64(0); off < st.Size(); off += partSize {
		size := min(partSize, st.Size()-off)
		if err := up.send(ctx, io.NewSectionReader(f, off, size), size); err != nil {
			return errors.Join(err, up.abort())
		}
	}
	return up.complete(ctx)
}

// putFile calls put after waiting for its turn.
func (s *Store) putFile(ctx context.Context, name string, f *os.File, size int64, sum uint32) error {
	if err := s.c.turn(ctx, name); err != nil {
		return err
	}
	defer s.c.over()
	return s.put(ctx, name, f, size, sum)
}

// put writes an object with one request. sum is as in newPayload.
func (s *Store) put(ctx context.Context, name string, data io.ReaderAt, size int64, sum uint32) error {
	tag, r := newTag(), &request{s: s}
	err := r.put(ctx, s.key(name), tag, data, size, s.sums(ctx), sum)
	return s.settle(ctx, name, tag, r.unsure, err)
}

// put sends an object. With a tag, it is stored only if the key is free.
func (r *request) put(ctx context.Context, key, tag string, data io.ReaderAt, size int64, how check, sum uint32) (err error) {
	if r.body, err = newPayload(data, size, how, sum); err != nil {
		return err
	}
	s := r.s
	in := &sdk.PutObjectInput{Bucket: &s.bucket, Key: &key, Body: r.body, ChecksumCRC32C: r.body.sum, ServerSideEncryption: s.c.encryption, SSEKMSKeyId: s.c.kmsKey}
	if tag != "" {
		in.IfNoneMatch, in.Metadata = aws.String("*"), map[string]string{tagKey: tag}
	}
	_, err = call(ctx, r, s.c.api.PutObject, in)
	return err
}

// tagOf returns the tag of an object's writer, or "" for an object of another program.
func (s *Store) tagOf(ctx context.Context, key string) (string, error) {
	out, err := s.head(ctx, key)
	if err != nil {
		return "", err
	}
	return out.Metadata[tagKey], nil
}

// settle interprets the error of a request that makes an object visible. If an attempt may have
// taken effect, it compares the tag of the existing object (I4).
func (s *Store) settle(ctx context.Context, name, tag string, unsure bool, err error) error {
	if err == nil {
		return nil
	}
	failed := s.failed(ctx, "commit", name, err)
	if !unsure {
		return failed
	}
	if context.Cause(ctx) == nil {
		switch found, herr := s.tagOf(ctx, s.key(name)); {
		case herr == nil && found == tag:
			return nil
		case herr == nil:
			return fmt.Errorf("commit object %s: %w", name, objstore.ErrExists)
		case errors.Is(failed, objstore.ErrExists): // which would mean that nothing was written
			failed = fmt.Errorf("commit object %s: the name is taken, but its writer can't be read: %w", name, s.explain(ctx, herr))
		}
	}
	return fmt.Errorf("%w: %w", objstore.ErrUnknown, failed)
}

// upload is an object that is sent in parts.
type upload struct {
	s         *Store
	name, key string
	tag, id   string
	check     check // of the parts
	sent      int   // parts that were begun

	wg     sync.WaitGroup
	mu     sync.Mutex
	parts  []part // guarded by mu
	failed error  // guarded by mu: the first
}

// part is a part that was sent.
//
// NB: persisted in tokens.
type part struct {
	PartNumber int
	ETag       string
	// Sum is the CRC32C of the part, if the server supports checksums for uploads.
	Sum string `json:",omitempty"`
}

// begin starts an upload.
func (s *Store) begin(ctx context.Context, name string) (*upload, error) {
	u := &upload{s: s, name: name, key: s.key(name), tag: newTag()}
	in := &sdk.CreateMultipartUploadInput{
		Bucket: &s.bucket, Key: &u.key, Metadata: map[string]string{tagKey: u.tag}, ServerSideEncryption: s.c.encryption, SSEKMSKeyId: s.c.kmsKey,
	}
	if !s.c.noSums {
		in.ChecksumAlgorithm = types.ChecksumAlgorithmCrc32c
	}
	out, err := call(ctx, &request{s: s, result: "Initiate"}, s.c.api.CreateMultipartUpload, in)
	if err != nil {
		return nil, s.failed(ctx, "begin", name, err)
	}
	if u.id = aws.ToString(out.UploadId); u.id == "" {
		return nil, fmt.Errorf("begin object %s: %s gives the upload no id", name, s.server())
	}
	if out.ChecksumAlgorithm != "" { // the server supports checksums of parts
		u.check = s.sums(ctx)
	}
	return u, nil
}

// send sends the next part in a goroutine, after waiting for its turn. It returns the error of an
// earlier part.
func (u *upload) send(ctx context.Context, body io.ReaderAt, size int64) error {
	u.mu.Lock()
	err := u.failed
	u.mu.Unlock()
	if err != nil {
		return err
	}
	if u.sent++; u.sent > maxParts {
		return fmt.Errorf("write object %s: it has more than %d bytes", u.name, int64(maxParts)*partSize)
	}
	if err := u.s.c.turn(ctx, u.name); err != nil {
		return err
	}
	n := u.sent
	u.wg.Go(func() {
		defer u.s.c.over()
		p, err := u.sendPart(ctx, n, body, size)
		u.mu.Lock()
		defer u.mu.Unlock()
		if err == nil {
			u.parts = append(u.parts, p)
		} else if u.failed == nil {
			u.failed = u.s.failed(ctx, "write", u.name, err)
		}
	})
	return nil
}

func (u *upload) sendPart(ctx context.Context, n int, data io.ReaderAt, size int64) (part, error) {
	body, err := newPayload(data, size, u.check, 0)
	if err != nil {
		return part{}, err
	}
	out, err := call(ctx, &request{s: u.s, body: body}, u.s.c.api.UploadPart, &sdk.UploadPartInput{
		Bucket: &u.s.bucket, Key: &u.key, UploadId: &u.id, PartNumber: aws.Int32(int32(n)), Body: body, ChecksumCRC32C: body.sum,
	})
	if err != nil {
		return part{}, err
	}
	return part{n, aws.ToString(out.ETag), aws.ToString(body.sum)}, nil
}

// complete makes the object visible. If the upload was already completed, some servers return an
// error and others do not, so the object's tag decides.
func (u *upload) complete(ctx context.Context) error {
	if err := u.sorted(); err != nil {
		return errors.Join(err, u.abort())
	}
	if !u.s.c.completes { // some servers ignore the condition of this request, and would replace an object
		if found, err := u.s.tagOf(ctx, u.key); err == nil && found != u.tag {
			return errors.Join(fmt.Errorf("commit object %s: %w", u.name, objstore.ErrExists), u.abort())
		}
	}
	unsure, err := u.end(ctx)
	if err == nil && unsure { // a server that was killed in the middle may say so without an object
		err = &refusal{status: http.StatusInternalServerError, code: "Incomplete", message: "the upload was complete before, and there is no object"}
	}
	err = u.s.settle(ctx, u.name, u.tag, unsure, err)
	if err != nil && !errors.Is(err, objstore.ErrUnknown) {
		return errors.Join(err, u.abort())
	}
	return err
}

// sorted waits until all parts are sent, and sorts them.
func (u *upload) sorted() error {
	u.wg.Wait()
	slices.SortFunc(u.parts, func(a, b part) int { return a.PartNumber - b.PartNumber })
	return u.failed
}

// end requests that the parts are joined to an object. unsure is as in request.
func (u *upload) end(ctx context.Context) (unsure bool, err error) {
	list := new(types.CompletedMultipartUpload)
	for _, p := range u.parts {
		list.Parts = append(list.Parts, types.CompletedPart{PartNumber: aws.Int32(int32(p.PartNumber)), ETag: &p.ETag, ChecksumCRC32C: optional(p.Sum)})
	}
	r := &request{s: u.s, result: "Complete"}
	_, err = call(ctx, r, u.s.c.api.CompleteMultipartUpload,
		&sdk.CompleteMultipartUploadInput{Bucket: &u.s.bucket, Key: &u.key, UploadId: &u.id, MultipartUpload: list, IfNoneMatch: aws.String("*")})
	return r.unsure, err
}

// abortTimeout limits the request that aborts an upload.
const abortTimeout = 10 * time.Second

// abort aborts the upload, also if the context of the caller is done.
func (u *upload) abort() error {
	u.wg.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), abortTimeout)
	defer cancel()
	return u.s.abort(ctx, u.key, u.id)
}

func (s *Store) abort(ctx context.Context, key, id string) error {
	_, err := call(ctx, &request{s: s}, s.c.api.AbortMultipartUpload, &sdk.AbortMultipartUploadInput{Bucket: &s.bucket, Key: &key, UploadId: &id})
	if err == nil || missing(err) || codeOf(err) == "NoSuchBucket" {
		return nil
	}
	return fmt.Errorf("end the upload of %s: %w", key, s.explain(ctx, err))
}
