package s3

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	smithyxml "github.com/aws/smithy-go/encoding/xml"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

const (
	// requestTimeout limits one attempt of a request without a body. slowest is the assumed minimum
	// speed, in bytes per second, of all uploads of a process together. A lost host is noticed
	// earlier (network.KeepAlive).
	requestTimeout = time.Minute
	slowest        = 1 << 20
	// maxResponseBytes limits the length of a response that is not an object.
	maxResponseBytes = 16 << 20
	// maxDoubts is how often a request is repeated after errors that are rarely transient.
	maxDoubts = 2
	// regionHeader names the bucket's region in the response to a request for another one.
	regionHeader = "X-Amz-Bucket-Region"
)

// request is one call of the SDK. For that call it is the SDK's HTTP client, retryer and source of
// sessions, so it sees each attempt.
type request struct {
	s      *Store
	body   payload
	copied int64 // how many bytes the server copies for it
	once   bool  // it is not retried
	// result is the beginning of the name of the XML element that confirms success, or "" if the
	// status is enough. The rest of the name differs between servers.
	result string
	// read consumes the body of a successful response in place of the SDK, so that the request is
	// retried if the body breaks off. It reads at most reads bytes.
	read  func(*http.Response) error
	reads int64

	aws.Retryer // the client's, which has the quota
	sessions    sdk.ExpressCredentialsProvider
	noSession   error // why the last attempt got no session; the SDK keeps only the text
	doubts      int
	unsure      bool // a failed attempt may have taken effect
}

// call calls an operation of the SDK, and again in the bucket's region if that is another one. It
// returns errors as causeOf does.
func call[In, Out any](ctx context.Context, r *request, op func(context.Context, *In, ...func(*sdk.Options)) (*Out, error), in *In) (*Out, error) {
	for moved := false; ; moved = true {
		region := r.s.c.regionOf(r.s.bucket)
		out, err := op(ctx, in, func(o *sdk.Options) { r.options(o, region) })
		if err == nil {
			return out, nil
		}
		if cause := context.Cause(ctx); cause != nil {
			r.unsure = true
			return nil, cause
		}
		err = r.cause(err)
		refused, ok := err.(*refusal)
		if !ok || moved || refused.region == "" || refused.region == region {
			return nil, err
		}
		r.s.c.regions.Store(r.s.bucket, refused.region)
		r.body.rewind()
	}
}

func (r *request) options(o *sdk.Options, region string) {
	r.Retryer, r.sessions = o.Retryer, o.ExpressCredentials
	o.HTTPClient, o.Retryer, o.ExpressCredentials, o.Region = r, r, r, region
	if r.s.c.endpoint != "" && !smithyhttp.ValidHostLabel(region) { // other servers allow any name
		o.Region = "us-east-1"
		sdk.WithSigV4SigningRegion(region)(o)
	}
	if r.body.SectionReader != nil {
		o.APIOptions = append(o.APIOptions, r.signPayload)
	}
}

// cause returns the cause of an error of the SDK.
func (r *request) cause(err error) error {
	if r.noSession != nil {
		err = r.noSession
	}
	return causeOf(err)
}

// Retrieve implements sdk.ExpressCredentialsProvider.
func (r *request) Retrieve(ctx context.Context, bucket string) (keys aws.Credentials, _ error) {
	keys, r.noSession = r.sessions.Retrieve(ctx, bucket)
	return keys, r.noSession
}

// IsErrorRetryable implements aws.Retryer. The SDK calls it after each failed attempt.
func (r *request) IsErrorRetryable(failure error) bool {
	err := r.cause(failure)
	status, code := statusOf(err), codeOf(err)
	dial, _ := errors.AsType[*net.OpError](err)
	switch {
	case r.once, is[*credentialsError](err), is[*fs.PathError](err), errors.Is(err, context.Canceled) && r.noSession == nil:
		return false
	case badCredentials[code]: // their file may have been replaced
		r.s.c.credentials.Invalidate()
		fallthrough
	case damaged[code], code == accessDenied, errors.Is(err, errors.ErrUnsupported):
		r.unsure = r.unsure || status == 0
		r.doubts++
		return r.doubts <= maxDoubts
	case dial != nil && dial.Op == "dial", status == http.StatusTooManyRequests, status == http.StatusConflict:
		return true
	case status == 0, status >= 500 && status != http.StatusNotImplemented, status == http.StatusRequestTimeout, code == "RequestTimeout":
		r.unsure = true
		return true
	}
	return code != "" && r.Retryer.IsErrorRetryable(failure) // throttling, and clocks that differ
}

// attemptTimeout returns the timeout for one attempt that sends so many bytes. It allows for several
// concurrent uploads and reads.
func (r *request) attemptTimeout(sent int64) time.Duration {
	return requestTimeout + time.Duration(((sent+r.reads)*uploads+r.copied)/slowest)*time.Second
}

// Do implements aws.HTTPClient. It makes one attempt, and receives the whole response within its
// timeout.
func (r *request) Do(h *http.Request) (out *http.Response, err error) {
	ctx, cancel := context.WithTimeout(h.Context(), r.attemptTimeout(h.ContentLength))
	defer cancel()
	h = h.WithContext(ctx)
	if r.body.path != "" && h.ContentLength > 0 { // the kernel sends an *os.File without copying it
		if h.Body, err = os.Open(r.body.path); err != nil {
			return nil, err
		}
	}
	if out, err = r.s.c.web.Do(h); err != nil {
		return nil, err
	}
	defer out.Body.Close()
	var body []byte
	if out.StatusCode/100 == 2 && r.read != nil {
		err = r.read(out)
	} else if body, err = io.ReadAll(io.LimitReader(out.Body, maxResponseBytes)); err != nil {
		err = fmt.Errorf("the response breaks off: %w", err)
	} else {
		err = r.check(h.Method, out, body)
	}
	out.Body = io.NopCloser(bytes.NewReader(body))
	return out, err
}

// check returns an error for responses that the SDK would misread.
func (r *request) check(method string, out *http.Response, body []byte) error {
	if out.StatusCode/100 != 2 {
		if _, rest, ok := bytes.Cut(body, []byte("<Region>")); ok {
			region, _, _ := bytes.Cut(rest, []byte("<"))
			out.Header.Set(regionHeader, string(region))
		}
		if bytes.Contains(body, []byte("<Code>")) {
			return nil
		}
		// The SDK would make up a code, and drop the reason that a proxy gives.
		return newRefusal(method, out, "", fmt.Sprintf("%.200s", oneLine(string(body))))
	}
	if r.result == "" {
		return nil
	}
	// A copy or the completion of an upload takes long, so the server sends status 200 first, then
	// spaces while it works, and finally the result or an error. The SDK finds the error, but takes
	// a connection that ends before it, or the page of a proxy, for success.
	root, err := smithyxml.FetchRootElement(xml.NewDecoder(bytes.NewReader(body)))
	if name := root.Name.Local; err == nil && (name == "Error" || strings.HasPrefix(name, r.result)) {
		return nil
	}
	return fmt.Errorf("the response has status 200, but breaks off or has no result: %.100q", bytes.TrimSpace(body))
}
