package gcs

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/internal/base/network"
)

// newTransport returns a transport whose requests fail if nothing is transferred for the duration
// stall. It uses HTTP/1.1, so that a connection has one request at a time: with HTTP/2, the
// progress of others would hide a stalled one.
func newTransport(stall time.Duration) *http.Transport {
	dialer := &net.Dialer{Timeout: 10 * time.Second}
	network.KeepAlive(dialer)
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment,
		DialContext: func(ctx context.Context, kind, address string) (net.Conn, error) {
			c, err := dialer.DialContext(ctx, kind, address)
			if err != nil {
				return nil, err
			}
			return watchedConn{c, stall}, nil
		},
		MaxIdleConnsPerHost: 160, // a worker that reads its state in the bucket has that many requests in flight
		IdleConnTimeout:     stall / 2,
	}
}

// watchedConn extends the deadline of both directions whenever one of them is used, because
// net/http waits for the response while it sends the request.
type watchedConn struct {
	net.Conn
	stall time.Duration
}

// Read implements net.Conn.
func (c watchedConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall)) // if the connection is closed, Read reports it
	return c.Conn.Read(p)
}

// Write implements net.Conn.
func (c watchedConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall))
	return c.Conn.Write(p)
}

var errBroken = errors.New("the connection broke or stalled during a download")

// downloads changes the SDK's downloads in two ways:
//   - They ask for the stored bytes. Otherwise the server would decompress an object with
//     Content-Encoding: gzip, and ignore the range. The SDK's ReadCompressed fails with the JSON API.
//   - They are not resumed. The SDK would do so without a limit or a pause, and at the wrong byte if
//     the range is a suffix that is longer than the object.
type downloads struct{ http.RoundTripper }

// downloadKey is the context key of an *atomic.Bool, which is set once the download has begun.
type downloadKey struct{}

// oneDownload returns the context for one attempt to download.
func oneDownload(ctx context.Context) context.Context {
	return context.WithValue(ctx, downloadKey{}, new(atomic.Bool))
}

// RoundTrip implements http.RoundTripper.
func (t downloads) RoundTrip(r *http.Request) (*http.Response, error) {
	if begun, ok := r.Context().Value(downloadKey{}).(*atomic.Bool); ok {
		if isRedirect := r.Response != nil; begun.Swap(true) && !isRedirect {
			return nil, errBroken
		}
		r = r.Clone(r.Context())
		r.Header.Set("Accept-Encoding", "gzip")
	}
	return t.RoundTripper.RoundTrip(r)
}
