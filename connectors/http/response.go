package http

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/operator"
)

// refusal is the error of a server that responds, but does not do what was requested.
type refusal struct {
	error
	outlook outlook
	after   time.Duration // time from Retry-After, after which to ask again; 0: none
	login   bool          // the credentials are the reason
}

func (r *refusal) Unwrap() error { return r.error }

// retryTimeout returns how long the request may be repeated, given the usual time.
func (r *refusal) retryTimeout(usual time.Duration) time.Duration {
	if r.login {
		return loginTime
	}
	return usual
}

// outlook is what to expect if a refused request is repeated.
type outlook uint8

const (
	passing outlook = iota // may succeed soon: the server is overloaded, or a server behind it is unreachable
	unclear                // unknown
	staying                // refused again until the server or the job is changed; but a server that is being replaced may also respond this way for a moment
	useless                // refused again: the posted data is the reason
)

// maxRetryAfter is the longest time from Retry-After that is respected.
const maxRetryAfter = time.Hour

// responseError returns the error for a response without the requested data.
func responseError(resp *http.Response) error {
	defer time.AfterFunc(maxPause, func() { resp.Body.Close() }).Stop()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 16<<10))
	said := hideSecrets(string(text)) // before it is shortened, because a part of a secret would not be found
	said = strings.TrimSpace(said[:min(len(said), 200)])
	if to := resp.Header.Get("Location"); to != "" && resp.StatusCode/100 == 3 {
		said = "it redirects to " + to + ": give that URL"
	}
	return &refusal{
		error:   errors.Join(fmt.Errorf("it responds with %s: %s", resp.Status, userdata.Of(said)), err),
		outlook: outlookOf(resp.StatusCode), after: retryAfter(resp.Header, time.Now()),
		login: resp.StatusCode == http.StatusUnauthorized || resp.StatusCode == http.StatusForbidden,
	}
}

// requestError classifies the error of a request that has got no response. Most are those of the
// network and pass; the others get a hint.
func requestError(err error) error {
	says := func(text string) bool { return strings.Contains(err.Error(), text) } // net/http has no types for these
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	switch {
	case plain, errors.Is(err, http.ErrSchemeMismatch):
		return &refusal{error: fmt.Errorf("%w; the server has no TLS on this port: begin the URL with http:// (ws:// for a WebSocket), or give the port that has TLS", err), outlook: staying}
	case network.TLSRefused(err):
		return &refusal{error: fmt.Errorf("%w; check the host name in the URL, and set the certificates with http.Client", err), outlook: staying}
	case says("stopped after 10 redirects"):
		return &refusal{error: fmt.Errorf("%w; give the final URL", err), outlook: staying}
	case says("invalid header field"):
		return operator.Fatal(fmt.Errorf("%w; correct http.Header: a secret from a file may end with a line break", err))
	case says("invalid port"):
		return operator.Fatal(fmt.Errorf("%w; correct the URL", err))
	}
	return err
}

func outlookOf(status int) outlook {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return passing
	case http.StatusConflict, http.StatusLocked, http.StatusMisdirectedRequest:
		return unclear
	case http.StatusBadRequest, http.StatusLengthRequired, http.StatusRequestEntityTooLarge, http.StatusRequestURITooLong,
		http.StatusUnsupportedMediaType, http.StatusExpectationFailed, http.StatusUnprocessableEntity, http.StatusRequestHeaderFieldsTooLarge:
		return useless
	case http.StatusNotImplemented, http.StatusHTTPVersionNotSupported:
		return staying
	}
	if status/100 == 5 {
		return passing
	}
	return staying
}

// retryAfter returns the time from the header Retry-After. The server gives it in seconds, or as a
// time by its own clock.
func retryAfter(h http.Header, now time.Time) time.Duration {
	text := strings.TrimSpace(h.Get("Retry-After"))
	if seconds, err := strconv.ParseUint(text, 10, 64); err == nil || errors.Is(err, strconv.ErrRange) {
		return time.Duration(min(seconds, uint64(maxRetryAfter/time.Second))) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	if theirs, err := http.ParseTime(h.Get("Date")); err == nil {
		now = theirs
	}
	return min(max(at.Sub(now), 0), maxRetryAfter)
}
