package azure

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/blob"
)

func init() {
	stores.Link("az", func(e *config.Effective) stores.Opener {
		return newClient(account{name: e.Get(config.AzureAccount), endpoint: e.Get(config.AzureEndpoint)}).open
	})
}

const (
	// apiVersion is the version of the REST API in all requests. The SDK asks for the newest one,
	// which Azurite and some regions refuse for months.
	apiVersion = "2023-11-03"
	// connections is how many idle connections to an account are kept open.
	// A worker that reads its state in the container has that many requests in flight, in bursts.
	connections = 160
	// maxRetries is how often a request is repeated. The pauses add up to about 12 s.
	maxRetries = 5
	// retryDelay is the first of these pauses.
	retryDelay = 200 * time.Millisecond
	// tryTimeout limits each attempt. The SDK's default is to wait indefinitely.
	tryTimeout = time.Minute
)

// client opens the containers of a process.
type client struct {
	settings account
	options  azcore.ClientOptions
	sending  chan struct{} // held by each block that is being sent

	mu       sync.Mutex
	buckets  map[string]*bucket     // guarded by mu: by the part of a location before its path
	identity azcore.TokenCredential // guarded by mu: nil until an account needs it
}

// newClient returns a client. It neither reads the environment nor connects.
func newClient(settings account) *client {
	dialer := &net.Dialer{Timeout: 10 * time.Second}
	network.KeepAlive(dialer)
	web := &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext, TLSHandshakeTimeout: 10 * time.Second,
			MaxIdleConnsPerHost: connections, IdleConnTimeout: time.Minute,
			// Otherwise Go decompresses a blob with Content-Encoding: gzip, whose size and ranges
			// are those of the stored bytes.
			DisableCompression: true,
		},
		// Azure does not redirect, and credentials must not follow another server that does.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &client{
		settings: settings, sending: make(chan struct{}, maxSending), buckets: map[string]*bucket{},
		options: azcore.ClientOptions{Transport: web, Retry: policy.RetryOptions{
			MaxRetries: maxRetries, RetryDelay: retryDelay, MaxRetryDelay: 30 * time.Second, TryTimeout: tryTimeout,
		}},
	}
}

// open opens the store at a location that objstore.Locate has returned.
func (c *client) open(location string) (objstore.Store, error) {
	root, _, _ := strings.Cut(strings.TrimPrefix(location, "az://"), "/")
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.buckets[root] == nil {
		b, err := c.newBucket(root)
		if err != nil {
			return nil, fmt.Errorf("open %s: %w", location, err)
		}
		c.buckets[root] = b
	}
	return blob.New(c.buckets[root], location), nil
}

// newBucket returns the bucket for "container" or "container@host". It sends no request.
func (c *client) newBucket(root string) (*bucket, error) {
	name, host, _ := strings.Cut(root, "@")
	a, err := resolveAccount(c.settings, host)
	if err != nil {
		return nil, err
	}
	b := &bucket{name: name, account: a.name, endpoint: a.endpoint, sending: c.sending}
	options := &container.ClientOptions{ClientOptions: c.options}
	options.Retry.ShouldRetry = isTransient
	options.PerCallPolicies = []policy.Policy{pinVersion{}}
	address := a.endpoint + "/" + name
	switch {
	case a.key != "":
		if b.key, err = container.NewSharedKeyCredential(a.name, a.key); err != nil {
			return nil, errors.New("the account key is not Base64: correct AZURE_STORAGE_KEY or AZURE_STORAGE_CONNECTION_STRING")
		}
		b.container, err = container.NewClientWithSharedKeyCredential(address, b.key, options)
	case a.sas != "":
		query, perr := url.ParseQuery(a.sas)
		if perr != nil || !query.Has("sig") {
			return nil, errors.New("the SAS is not a query such as sv=…&sig=…: correct AZURE_STORAGE_SAS_TOKEN or AZURE_STORAGE_CONNECTION_STRING")
		}
		b.container, err = container.NewClientWithNoCredential(address+"?"+query.Encode(), options)
	case !strings.HasPrefix(a.endpoint, "https://"):
		return nil, fmt.Errorf("tokens are not sent to %s, which has no TLS: set AZURE_STORAGE_KEY or AZURE_STORAGE_CONNECTION_STRING", a.endpoint)
	default:
		if b.identity, err = c.defaultIdentity(); err != nil {
			return nil, err
		}
		b.container, err = container.NewClient(address, b.identity, options)
	}
	return b, err
}

// defaultIdentity returns the SDK's chain of credentials. All accounts share it, and so its tokens.
func (c *client) defaultIdentity() (azcore.TokenCredential, error) {
	if c.identity == nil {
		chain, err := azidentity.NewDefaultAzureCredential(&azidentity.DefaultAzureCredentialOptions{
			// The SDK has its own retries for managed identities, which explicit ones would replace.
			ClientOptions: azcore.ClientOptions{Transport: c.options.Transport, Retry: policy.RetryOptions{TryTimeout: tryTimeout}},
			// Discovery asks the public cloud about the authority, which a private network may not reach.
			DisableInstanceDiscovery: os.Getenv("AZURE_AUTHORITY_HOST") != "",
		})
		if err != nil {
			return nil, err
		}
		c.identity = identity{chain}
	}
	return c.identity, nil
}

// identity marks the errors of a credential, most of whose types the SDK does not export.
type identity struct{ azcore.TokenCredential }

// GetToken implements azcore.TokenCredential.
func (i identity) GetToken(ctx context.Context, o policy.TokenRequestOptions) (azcore.AccessToken, error) {
	token, err := i.TokenCredential.GetToken(ctx, o)
	if err != nil {
		err = tokenError{err}
	}
	return token, err
}

// pinVersion is a policy that sets apiVersion.
type pinVersion struct{}

// Do implements policy.Policy.
func (pinVersion) Do(r *policy.Request) (*http.Response, error) {
	const name = "x-ms-version" // the SDK does not canonicalize it
	r.Raw().Header[name] = []string{apiVersion}
	return r.Next()
}

// isTransient reports whether a request is repeated.
func isTransient(r *http.Response, err error) bool {
	if err != nil {
		return !network.TLSRefused(err)
	}
	switch r.StatusCode {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusInternalServerError,
		http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return true
	}
	return r.Header.Get("x-ms-error-code") == "Md5Mismatch" // the data was damaged in transit
}
