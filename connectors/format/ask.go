package format

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/weirstream/weir/connectors/format/record"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/operator"
)

// Pauses and time limits for retrying requests to a registry.
const (
	registryPause = 100 * time.Millisecond
	registryTime  = 10 * time.Second
	// registryLag is how long a request for a missing schema is retried: secondary registries learn
	// of new schemas a little later.
	registryLag = 2 * time.Second
	// registryBusy is the longest time for which a registry may postpone a request.
	registryBusy = time.Minute
)

// ask calls f until it succeeds, fails permanently, or the time is over. patient retries for
// registryLag if the registry does not have the requested schema.
func ask[T any](r *registry, what string, patient bool, f func(ctx context.Context) (T, error)) (T, error) {
	begin := time.Now()
	until, missing := begin.Add(registryTime), begin
	if patient {
		missing = begin.Add(registryLag)
	}
	retry := backoff.Backoff{Initial: registryPause, Max: registryBusy}
	for {
		ctx, cancel := context.WithDeadline(context.Background(), until)
		v, err := f(ctx)
		cancel()
		if err == nil {
			r.worked.Store(true)
			return v, nil
		}
		wait := retry.Next()
		var busy *busyError
		switch status := statusOf(err); {
		case errors.As(err, &busy):
			wait = busy.wait
			until = begin.Add(max(registryTime, min(time.Since(begin)+wait+registryTime, registryBusy)))
		case status == http.StatusNotFound:
			if time.Now().Add(wait).After(missing) {
				return v, fmt.Errorf("%s: %w: %w", what, record.ErrMissing, err)
			}
		case status == http.StatusUnauthorized, status == http.StatusForbidden:
			refused := &refusedError{fmt.Errorf("%s: %w", what, err)}
			if r.worked.Load() {
				return v, refused.Refusal()
			}
			return v, operator.Fatal(refused)
		case status >= 300 && status < 500 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests:
			return v, fmt.Errorf("%s: %w", what, err)
		}
		if time.Now().Add(wait).After(until) {
			return v, fmt.Errorf("%s, for %v: %w: %w", what, time.Since(begin).Round(time.Second), operator.ErrAway, err)
		}
		time.Sleep(wait)
	}
}

// refusedError says that a registry refuses the job's login. It is fatal at a format's first request,
// because the password may be a wrong setting. A connector that knows that the job has run before
// returns Refusal instead.
type refusedError struct{ error }

// Unwrap returns the cause.
func (e *refusedError) Unwrap() error { return e.error }

// Refusal returns an error that restarts the job, so that it reads its secrets again. No record is
// blamed for it.
func (e *refusedError) Refusal() error {
	return fmt.Errorf("%w (%w with this login; check the password and its permissions)", e.error, operator.ErrAway)
}

// statusOf returns the HTTP status with which a registry refused a request, or 0 if it did not
// response.
func statusOf(err error) int {
	var refused *sr.ResponseError
	if errors.As(err, &refused) {
		return refused.StatusCode
	}
	return 0
}

// busyError is the response of a registry that asks to retry later.
type busyError struct {
	status string
	wait   time.Duration
}

func (e *busyError) Error() string {
	return fmt.Sprintf("it responded with %q, and asked to retry in %v", e.status, e.wait)
}

// retryAfter converts a response with the header Retry-After into a busyError, because sr.Client
// does not return headers.
type retryAfter struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (p retryAfter) RoundTrip(req *http.Request) (*http.Response, error) {
	next := p.RoundTripper
	if next == nil {
		next = http.DefaultTransport
	}
	resp, err := next.RoundTrip(req)
	if err != nil || resp.StatusCode < 500 && resp.StatusCode != http.StatusTooManyRequests && resp.StatusCode != http.StatusRequestTimeout {
		return resp, err
	}
	after := resp.Header.Get("Retry-After")
	wait := time.Duration(0)
	if s, err := strconv.Atoi(after); err == nil {
		wait = time.Duration(s) * time.Second
	} else if at, err := http.ParseTime(after); err == nil {
		wait = time.Until(at)
	}
	if wait <= 0 {
		return resp, nil
	}
	resp.Body.Close()
	return nil, &busyError{resp.Status, wait}
}
