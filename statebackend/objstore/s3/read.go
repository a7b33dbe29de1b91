package s3

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/blob"
)

// Open implements objstore.Store. The Reader reads one version of the object, even if the name gets
// another one.
func (s *Store) Open(ctx context.Context, name string) (objstore.Reader, error) {
	if err := s.check(ctx, "open", name); err != nil {
		return nil, err
	}
	key := s.key(name)
	o, etag, err := s.tail(ctx, key)
	if err != nil {
		return nil, s.failed(ctx, "open", name, err)
	}
	o.Read = func(ctx context.Context, p []byte, off int64) error {
		switch err := s.readRange(ctx, key, etag, p, off); {
		case err == nil:
			return nil
		case missing(err), statusOf(err) == http.StatusPreconditionFailed: // another object has the name
			return objstore.ErrNotFound
		default:
			return s.explain(ctx, err)
		}
	}
	return blob.NewReader(ctx, name, o), nil
}

// tail requests the size, the end and the version of an object.
func (s *Store) tail(ctx context.Context, key string) (o blob.Object, etag string, err error) {
	limit := objstore.TailLimit(ctx, blob.TailSize)
	err = s.get(ctx, key, "", fmt.Sprint("bytes=-", limit), limit, func(out *http.Response) error {
		first := int64(0)
		if o, etag = (blob.Object{Size: out.ContentLength}), out.Header.Get("ETag"); out.StatusCode == http.StatusPartialContent {
			first, _, o.Size = contentRange(out.Header)
		}
		if out.ContentLength > limit {
			return nil
		}
		tail, err := io.ReadAll(io.LimitReader(out.Body, limit+1))
		if err != nil {
			return fmt.Errorf("the response breaks off: %w", err)
		}
		if first+int64(len(tail)) == o.Size { // otherwise the server has sent another range
			o.Tail = tail
		}
		return nil
	})
	if err == nil && o.Size >= 0 || err != nil && statusOf(err) != http.StatusRequestedRangeNotSatisfiable { // an empty object has no last bytes
		return o, etag, err
	}
	out, err := s.head(ctx, key)
	if err != nil {
		return o, "", err
	}
	if out.ContentLength == nil {
		return o, "", unsupported("it does not send the object's length, as if it were decompressing it: store the object without Content-Encoding, or use an endpoint that sends objects unchanged")
	}
	return blob.Object{Size: *out.ContentLength}, aws.ToString(out.ETag), nil
}

// readRange fills p with the bytes at off of the version etag. The SDK does not check whether a
// response has the range and the version that were requested.
func (s *Store) readRange(ctx context.Context, key, etag string, p []byte, off int64) error {
	size := int64(len(p))
	span := fmt.Sprintf("bytes=%d-%d", off, off+size-1)
	return s.get(ctx, key, etag, span, size, func(out *http.Response) error {
		// Proxies may mark an ETag as weak, and some servers leave out its quotes.
		bare := func(etag string) string { return strings.Trim(strings.TrimPrefix(etag, "W/"), `"`) }
		if want, got := bare(etag), bare(out.Header.Get("ETag")); want != "" && got != "" && want != got {
			return &refusal{status: http.StatusPreconditionFailed, message: "the object was replaced"}
		}
		first, last := int64(0), off+size-1
		if out.StatusCode == http.StatusPartialContent {
			first, last, _ = contentRange(out.Header)
		}
		if first != off || last-first+1 < size {
			return unsupported(fmt.Sprintf("it ignores the header Range (%s gets status %d with Content-Range %q): use an endpoint that supports ranges, or let the proxy before it pass them on",
				span, out.StatusCode, out.Header.Get("Content-Range")))
		}
		if _, err := io.ReadFull(out.Body, p); err != nil {
			return fmt.Errorf("the response breaks off: %w", err)
		}
		return nil
	})
}

// get requests a range of at most size bytes, and passes each successful response to read.
func (s *Store) get(ctx context.Context, key, etag, span string, size int64, read func(*http.Response) error) error {
	_, err := call(ctx, &request{s: s, read: read, reads: size}, s.c.api.GetObject,
		&sdk.GetObjectInput{Bucket: &s.bucket, Key: &key, IfMatch: optional(etag), Range: &span})
	return err
}

// head requests the metadata of an object. The response has no body, so the reason for a refusal is
// requested with a GET, which also renews the credentials and corrects the clock.
func (s *Store) head(ctx context.Context, key string) (*sdk.HeadObjectOutput, error) {
	in := &sdk.HeadObjectInput{Bucket: &s.bucket, Key: &key}
	out, err := call(ctx, &request{s: s}, s.c.api.HeadObject, in)
	status := statusOf(err)
	if codeOf(err) != "" || status != http.StatusForbidden && status != http.StatusBadRequest {
		return out, err
	}
	if err := s.get(ctx, key, "", "bytes=0-0", 1, func(*http.Response) error { return nil }); statusOf(err) == status && codeOf(err) != archived {
		return nil, err
	}
	return call(ctx, &request{s: s}, s.c.api.HeadObject, in)
}

// contentRange parses "bytes first-last/size". Numbers that are missing are -1.
func contentRange(h http.Header) (first, last, size int64) {
	number := func(text string) int64 {
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return -1
		}
		return n
	}
	span, all, _ := strings.Cut(strings.TrimPrefix(h.Get("Content-Range"), "bytes "), "/")
	from, to, _ := strings.Cut(span, "-")
	return number(from), number(to), number(all)
}
