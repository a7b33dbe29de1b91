package gcs

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"cloud.google.com/go/compute/metadata"
	"cloud.google.com/go/storage"
	"github.com/googleapis/gax-go/v2"
	"google.golang.org/api/option"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/blob"
)

func init() {
	stores.Link("gs", func(e *config.Effective) stores.Opener { return newClient(e.Get(config.GSEndpoint)).open })
}

const (
	// A request is sent at most maxAttempts times, and not again once retryWindow has passed. The
	// SDK's default is to retry until the context ends.
	maxAttempts = 8
	retryWindow = 3 * time.Minute
	// stallTimeout is how long a connection may transfer nothing.
	stallTimeout = time.Minute
)

// client is shared by all stores that are opened with the same settings.
type client struct {
	endpoint  string // the setting gs.endpoint
	transport *http.Transport
	// backoff has pauses that exceed a second, which is how often a name may be written.
	backoff gax.Backoff
	// onGCE reports whether there is a metadata server.
	onGCE func(context.Context) bool

	connecting chan struct{}           // has an element while a session is being created
	session    atomic.Pointer[session] // nil before the first request, and after a refused login
}

// session is a client of the SDK with the credentials that were found when it was created.
type session struct {
	*storage.Client
	emulator bool
}

func newClient(endpoint string) *client {
	return &client{
		endpoint:   endpoint,
		transport:  newTransport(stallTimeout),
		backoff:    gax.Backoff{Initial: 200 * time.Millisecond, Max: 10 * time.Second, Multiplier: 2},
		onGCE:      func(ctx context.Context) bool { return metadata.NewClient(nil).OnGCEWithContext(ctx) },
		connecting: make(chan struct{}, 1),
	}
}

// open implements stores.Opener. It sends no request.
func (c *client) open(location string) (objstore.Store, error) {
	if _, _, err := c.server(); err != nil {
		return nil, err
	}
	name, _, _ := strings.Cut(strings.TrimPrefix(location, "gs://"), "/")
	return blob.New(&bucket{c, name}, location), nil
}

// server returns the URL of the JSON API, or "" for Google's, and whether it is that of an emulator.
// An emulator gets no credentials, so a token is never sent without TLS.
func (c *client) server() (api string, emulator bool, err error) {
	const apiPath = "/storage/v1/"
	setting, value := "gs.endpoint", c.endpoint
	if value == "" {
		setting, value, emulator = "STORAGE_EMULATOR_HOST", os.Getenv("STORAGE_EMULATOR_HOST"), true
		if value == "" {
			return "", false, nil
		}
		if !strings.Contains(value, "://") {
			value = "http://" + value
		}
	}
	// The SDK would drop another path from the URLs of uploads.
	u, err := url.Parse(value)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" ||
		strings.Trim(u.Path, "/") != "" && strings.TrimSuffix(u.Path, "/")+"/" != apiPath {
		return "", false, fmt.Errorf("%s is not the URL of a server: want https://host[:port], or http://host:port for an emulator", setting)
	}
	return u.Scheme + "://" + u.Host + apiPath, emulator || u.Scheme == "http", nil
}

// connect returns the current session, or creates one.
func (c *client) connect(ctx context.Context) (*session, error) {
	if s := c.session.Load(); s != nil {
		return s, nil
	}
	select {
	case c.connecting <- struct{}{}:
		defer func() { <-c.connecting }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if s := c.session.Load(); s != nil {
		return s, nil
	}
	api, emulator, err := c.server()
	if err != nil {
		return nil, err
	}
	web := &http.Client{Transport: downloads{c.transport}}
	if !emulator {
		if web, err = c.login(ctx, web.Transport); err != nil {
			return nil, err
		}
	}
	// The HTTP client authenticates. Without WithoutAuthentication, the SDK would look for
	// credentials nevertheless.
	options := []option.ClientOption{option.WithHTTPClient(web), option.WithoutAuthentication(),
		storage.WithJSONReads(), storage.WithDisabledClientMetrics()}
	if api != "" {
		options = append(options, option.WithEndpoint(api))
	}
	sdk, err := storage.NewClient(context.WithoutCancel(ctx), options...)
	if err != nil {
		return nil, err
	}
	sdk.SetRetry(storage.WithPolicy(storage.RetryNever)) // see retry
	s := &session{sdk, emulator}
	c.session.Store(s)
	return s, nil
}

// attempt calls f once. If the credentials are refused, the next attempt looks for them again, so a
// key file can be replaced while the process runs.
func (c *client) attempt(ctx context.Context, f func(*session) error) error {
	s, err := c.connect(ctx)
	if err != nil {
		return err
	}
	if err = f(s); loginRefused(err) {
		c.session.CompareAndSwap(s, nil)
	}
	return err
}

// retry calls f until it succeeds or a limit is reached. It replaces the SDK's loop, which repeats
// neither an unbuffered upload nor the body of a download. f must be idempotent.
func (c *client) retry(ctx context.Context, f func(*session) error) error {
	backoff, start, loggedInAgain := c.backoff, time.Now(), false
	for n := 1; ; n++ {
		err := c.attempt(ctx, f)
		switch {
		case err == nil || ctx.Err() != nil:
			return err
		case status(err) == http.StatusUnauthorized && !loggedInAgain:
			loggedInAgain = true
		case !transient(err) || n >= maxAttempts || time.Since(start) > retryWindow:
			return err
		case gax.Sleep(ctx, backoff.Pause()) != nil:
			return err
		}
	}
}
