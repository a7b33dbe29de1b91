package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/internal/base/network"
)

// Options are used for all buckets of a process. Zero values are defaults.
type Options struct {
	// Endpoint is the server's URL, or host:port for https. "" means AWS_ENDPOINT_URL_S3, or
	// Amazon's endpoint for the region.
	Endpoint string
	// Region is used for signatures, and to find STS. "" means AWS_REGION, or us-east-1.
	Region string
	// VirtualHosts puts the bucket into the host's name, also if there is an Endpoint.
	VirtualHosts bool
	// EntropyKey is the part of a location's path that is replaced by EntropyDigits (1 or 2) hex
	// digits. "" means that no part is replaced.
	EntropyKey    string
	EntropyDigits int
	// SignPayloads includes the stored data in signatures, and not only its CRC32C.
	SignPayloads bool
	// Encryption is how the server encrypts new objects: "sse-s3" or "sse-kms". Any other value
	// leaves that to the bucket.
	Encryption string
	// KMSKey is the id, ARN or alias of the key for "sse-kms". "" means the server's default key.
	KMSKey string
}

const (
	// connections is how many idle connections to the server are kept open.
	// A worker that reads its state in the bucket has that many requests in flight, in bursts.
	connections = 160
	// uploads is how many parts and files a process sends at the same time.
	uploads = 8
	// tries is how many attempts a request has, with doubling pauses: some 5 s in all, or 30 s if
	// the server asks for fewer requests.
	tries                           = 8
	firstPause, slowPause, maxPause = 50 * time.Millisecond, 500 * time.Millisecond, 10 * time.Second
)

// Client accesses one server. It reads the environment when the first store is opened.
type Client struct {
	o          Options
	encryption types.ServerSideEncryption
	kmsKey     *string
	parts      chan struct{} // held by each part, or whole file, that is on its way
	sums       atomic.Uint32 // a check: see Store.sums; unchecked = not known yet
	regions    sync.Map      // of buckets, as the server has told
	chain      chain

	once        sync.Once
	err         error
	api         *sdk.Client
	web         aws.HTTPClient
	credentials *aws.CredentialsCache
	region      string // of the buckets that are not in regions
	endpoint    string // "" = Amazon's for the region
	completes   bool   // it is Amazon's: there, to complete an upload is one step
	noSums      bool   // the environment has turned checksums off
}

// New returns a client. It does not connect yet.
func New(o Options) *Client {
	c := &Client{o: o, parts: make(chan struct{}, uploads)}
	switch o.Encryption {
	case "sse-s3":
		c.encryption = types.ServerSideEncryptionAes256
	case "sse-kms":
		c.encryption, c.kmsKey = types.ServerSideEncryptionAwsKms, optional(o.KMSKey)
	}
	return c
}

// optional returns the SDK's form of a field that is left out if it is empty.
func optional(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// connect reads the AWS settings from the environment, once.
func (c *Client) connect() error {
	c.once.Do(func() { c.err = c.configure() })
	return c.err
}

func (c *Client) configure() error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	web := awshttp.NewBuildableClient().WithDialerOptions(network.KeepAlive).WithTransportOptions(func(t *http.Transport) {
		t.MaxIdleConnsPerHost, t.MaxIdleConns = connections, connections
		t.DisableCompression = true
		// Several connections are faster than one shared HTTP/2 connection.
		t.ForceAttemptHTTP2, t.TLSNextProto = false, map[string]func(string, *tls.Conn) http.RoundTripper{}
	})
	cfg, err := config.LoadDefaultConfig(ctx, config.WithHTTPClient(web), config.WithRegion(c.o.Region))
	if err != nil {
		return fmt.Errorf("read the settings of AWS: %w", err)
	}
	c.web, c.region, c.credentials = cfg.HTTPClient, cmp.Or(cfg.Region, "us-east-1"), aws.NewCredentialsCache(&c.chain)
	c.chain.region = c.region
	c.noSums = cfg.RequestChecksumCalculation == aws.RequestChecksumCalculationWhenRequired
	c.api = sdk.NewFromConfig(cfg, c.options)
	if c.completes = c.endpoint == ""; c.completes {
		return nil
	}
	u, err := url.Parse(c.endpoint)
	if err != nil || u.Host == "" {
		return fmt.Errorf("endpoint of S3 %q is not a URL: give one such as https://host:9000", c.endpoint)
	}
	c.completes = strings.HasSuffix(strings.TrimSuffix(u.Hostname(), ".cn"), ".amazonaws.com")
	return nil
}

var userInfo = regexp.MustCompile(`^(\w+://).*@`)

// options changes the options that the SDK has found in the environment.
func (c *Client) options(o *sdk.Options) {
	o.Region, o.Credentials, o.Logger = c.region, c.credentials, logging.Nop{}
	if c.endpoint = cmp.Or(c.o.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), aws.ToString(o.BaseEndpoint)); c.endpoint != "" {
		if !strings.Contains(c.endpoint, "://") {
			c.endpoint = "https://" + c.endpoint
		}
		// A login in the URL is not used, and errors quote the endpoint.
		c.endpoint = userInfo.ReplaceAllString(c.endpoint, "$1")
		// The SDK would refuse an endpoint together with FIPS or dual-stack, which the environment
		// may have for other services.
		o.BaseEndpoint, o.UsePathStyle, o.EndpointOptions = &c.endpoint, !c.o.VirtualHosts, sdk.EndpointResolverOptions{}
	}
	// This HTTP client sends the SDK's own requests, for the sessions of directory buckets.
	o.HTTPClient = smithyhttp.ClientDoFunc(func(h *http.Request) (*http.Response, error) {
		return (&request{s: &Store{c: c}}).Do(h)
	})
	// The SDK's checksums would replace that of a checkpoint's file, which is older (see payload),
	// and S3 has none for ranges.
	o.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
	o.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	o.ContinueHeaderThresholdBytes = -1 // saves a round trip for each part
	o.APIOptions = append(o.APIOptions, func(stack *middleware.Stack) error {
		// The SDK would sign the header Accept-Encoding, which proxies rewrite.
		_, _ = stack.Finalize.Remove("DisableAcceptEncodingGzip")
		return nil
	})
	o.Retryer = retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts, o.Backoff = tries, retry.BackoffDelayerFunc(pause)
		// At the default costs, the quota of 500 tokens would last for 35 retries.
		o.RetryCost, o.ThrottlingRetryCost = 1, 1
	})
}

// pause returns the pause after an attempt, counted from 1. Only half of it is random: with the
// SDK's pauses, which may all be short, a request could end before a server has restarted.
func pause(attempt int, err error) (time.Duration, error) {
	b := backoff.Backoff{Initial: firstPause, Max: maxPause}
	if status := statusOf(causeOf(err)); status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests {
		b.Initial = slowPause
	}
	for range attempt - 1 { // the SDK passes only the number of the attempt
		b.Next()
	}
	return backoff.Jitter(b.Next()), nil
}

// regionOf returns the region of a bucket, or the default region if it is unknown.
func (c *Client) regionOf(bucket string) string {
	if region, ok := c.regions.Load(bucket); ok {
		return region.(string)
	}
	return c.region
}

// turn waits until one more part or file may be sent. Call over after it.
func (c *Client) turn(ctx context.Context, name string) error {
	select {
	case c.parts <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("write object %s: %w", name, context.Cause(ctx))
	}
}

func (c *Client) over() { <-c.parts }
