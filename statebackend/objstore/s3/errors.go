package s3

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/statebackend/objstore"
)

const (
	// accessDenied is also returned by MinIO if another object in the same folder, the last one, is
	// deleted at the same moment.
	accessDenied = "AccessDenied"
	// archived is the code for an object in a storage class such as Glacier.
	archived = "InvalidObjectState"
)

// Sets of error codes.
var (
	badCredentials = map[string]bool{
		"ExpiredToken": true, "ExpiredTokenException": true, "TokenRefreshRequired": true, "InvalidToken": true,
		"InvalidAccessKeyId": true, "SignatureDoesNotMatch": true,
	}
	// damaged has the codes for a body that arrived with other or fewer bytes.
	damaged = map[string]bool{
		"BadDigest": true, "IncompleteBody": true, "XAmzContentChecksumMismatch": true, "XAmzContentSHA256Mismatch": true,
	}
	// absent has the codes of status 404 for an object or upload that does not exist. The response
	// to HEAD has no code.
	absent = map[string]bool{
		"": true, "NoSuchKey": true, "NoSuchUpload": true, "NoSuchVersion": true, "NoSuchObject": true, "NotFound": true,
	}
	noPermission = map[string]bool{accessDenied: true, "AllAccessDisabled": true, "AccountProblem": true}
)

func expired(code string) bool {
	return strings.HasPrefix(code, "Expired") || code == "TokenRefreshRequired"
}

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

// refusal is an error response.
type refusal struct {
	status  int
	code    string // such as NoSuchBucket; "" = the response has none
	message string
	region  string        // the bucket's, if the server tells it
	ahead   time.Duration // how far the server's clock is ahead of this host's
}

func newRefusal(method string, out *http.Response, code, message string) *refusal {
	r := &refusal{status: out.StatusCode, code: code, message: cmp.Or(message, http.StatusText(out.StatusCode)), region: out.Header.Get(regionHeader)}
	if at, err := http.ParseTime(out.Header.Get("Date")); err == nil {
		r.ahead = time.Until(at).Round(time.Second)
	}
	if r.status == http.StatusNotFound && code == "" && method != http.MethodHead {
		// S3 returns 404 with a code that says what does not exist. Without a code the response is
		// from a proxy that can't find its server for a while, and the object may exist.
		r.status, r.message = http.StatusBadGateway, "404 without a code of S3, as of a proxy"
	}
	return r
}

// Error implements error.
func (r *refusal) Error() string {
	return strings.TrimSpace(fmt.Sprintf("%d %s", r.status, r.code)) + ": " + r.message
}

// refusalOf returns the refusal in err, or an empty one.
func refusalOf(err error) *refusal {
	r, _ := errors.AsType[*refusal](err)
	return cmp.Or(r, &refusal{})
}

func statusOf(err error) int  { return refusalOf(err).status }
func codeOf(err error) string { return refusalOf(err).code }

// missing reports whether an object or upload does not exist. Status 404 is not enough, because it
// also stands for a missing bucket, access point or KMS key.
func missing(err error) bool {
	return statusOf(err) == http.StatusNotFound && absent[codeOf(err)]
}

// causeOf returns the cause of an error of the SDK, without its many wrappers. For an error
// response that is a *refusal.
func causeOf(err error) error {
	if none, ok := errors.AsType[*credentialsError](err); ok {
		return none
	}
	if send, ok := errors.AsType[*smithyhttp.RequestSendError](err); ok { // an error of request.Do
		return send.Err
	}
	out, responded := errors.AsType[*smithyhttp.ResponseError](err)
	api, refused := errors.AsType[smithy.APIError](err)
	bad, _ := errors.AsType[*xml.SyntaxError](err)
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), is[*fs.PathError](err):
		return err
	case !responded: // the SDK has refused to send the request
		return unsupported(oneLine(err.Error()) + ": check the bucket's name, the region and the variables AWS_USE_*")
	case refused:
		return newRefusal("", out.Response.Response, api.ErrorCode(), oneLine(api.ErrorMessage()))
	case bad != nil && strings.HasPrefix(bad.Msg, "illegal character") && out.HTTPStatusCode() == http.StatusOK:
		return unsupported("it ignores encoding-type=url, and lists a key with a control character (" + bad.Msg + "): rename or delete that object, or read a prefix without it")
	case out.HTTPStatusCode()/100 != 2:
		return newRefusal("", out.Response.Response, "", "")
	}
	return fmt.Errorf("the response breaks off, or is unlike those of S3: %s", oneLine(out.Err.Error()))
}

// unsupported is the error for a server that lacks a part of the protocol. It matches
// errors.ErrUnsupported, because no retry can help.
type unsupported string

func (u unsupported) Error() string { return string(u) }

func (unsupported) Is(target error) bool { return target == errors.ErrUnsupported }

// problem is an error with an explanation in one line.
type problem struct {
	text  string
	cause error
}

// Error implements error.
func (p *problem) Error() string { return p.text }

// Unwrap returns the refusal, or the error of the network.
func (p *problem) Unwrap() error { return p.cause }

// Is makes permanent errors match fs.ErrPermission, as in a file system: the bucket does not exist,
// the credentials are wrong or not sufficient, or there is no TLS connection to be had. Expired
// credentials do not count, because they are renewed. An archived object, and a request that the
// server does not implement, match errors.ErrUnsupported.
func (p *problem) Is(target error) bool {
	code := codeOf(p.cause)
	switch target {
	case errors.ErrUnsupported:
		return code == archived || statusOf(p.cause) == http.StatusNotImplemented
	case fs.ErrPermission:
		return code == "NoSuchBucket" || code == "InvalidBucketName" || noPermission[code] ||
			badCredentials[code] && !expired(code) ||
			errors.Is(p.cause, http.ErrSchemeMismatch) || network.TLSRefused(p.cause)
	}
	return false
}

// server describes the server of the bucket, for messages.
func (s *Store) server() string {
	return cmp.Or(s.c.endpoint, "Amazon S3 in "+s.c.regionOf(s.bucket))
}

// failed returns the error of an operation, as a single line.
func (s *Store) failed(ctx context.Context, verb, name string, err error) error {
	switch err = s.explain(ctx, err); {
	case missing(err):
		err = objstore.ErrNotFound
	case statusOf(err) == http.StatusPreconditionFailed:
		err = objstore.ErrExists
	}
	return fmt.Errorf("%s object %s: %w", verb, name, err)
}

// explain returns an error that says in one line what is wrong with the bucket, the credentials or
// the server.
func (s *Store) explain(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	say := func(format string, args ...any) error { return &problem{fmt.Sprintf(format, args...), err} }
	server, key, code, status := s.server(), s.c.chain.key(), codeOf(err), statusOf(err)
	file, _ := errors.AsType[*fs.PathError](err)
	broken, _ := errors.AsType[net.Error](err)
	switch {
	case file != nil:
		return say("%v", file)
	case is[*credentialsError](err):
		return say("%v", err)
	case code == "NoSuchBucket":
		return say("there is no bucket %s at %s: make it first, Weir makes none", s.bucket, server)
	case expired(code):
		return say("the credentials %s have expired, and there are no newer ones (%s)", key, code)
	case badCredentials[code]:
		return say("%s refuses the credentials %s (%s): set others, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; its response is %v", server, key, code, err)
	case damaged[code]:
		return say("%s has received other bytes than were written (%s), again and again: a file, memory or the network is damaged", server, code)
	case code == "RequestTimeTooSkewed":
		return say("%s refuses requests because its clock and that of this host differ, by %v: set both by NTP (%s)", server, refusalOf(err).ahead.Abs(), code)
	case code == archived:
		return say("the object is archived at %s (%v): restore it (aws s3api restore-object), or move it to a storage class that can be read, and start the job again", server, err)
	case noPermission[code], status == http.StatusForbidden && code == "":
		return say("the credentials %s have no permission for this in bucket %s at %s (%v): Weir puts, gets, lists and deletes objects", key, s.bucket, server, err)
	case status == http.StatusNotImplemented && !s.c.noSums:
		return say("%s responds: %v: if it lacks checksums, set AWS_REQUEST_CHECKSUM_CALCULATION=when_required for JobManager and TaskManagers", server, err)
	case errors.Is(err, errors.ErrUnsupported):
		return say("%s: %v", server, err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return say("%s does not use TLS: begin the endpoint with http://, or give the port that has TLS", server)
	case status != 0:
		return say("%s responds: %v", server, err)
	case broken != nil && broken.Timeout():
		return say("%s does not respond within %v", server, requestTimeout)
	}
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err // without the URL, which has a name
	}
	return say("%s can't be reached: %v", server, err)
}
