package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/backoff"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/base/network"
)

// DefaultAddress is the address of a JobManager that runs with default settings.
const DefaultAddress = "127.0.0.1:8081"

// Options configures a Client.
type Options struct {
	// Address is host:port or http(s)://host:port of a JobManager, or several of them separated by
	// commas; default: DefaultAddress.
	Address string
	// Locate, if set, is used instead of Address. It returns the addresses of the JobManagers, the
	// leader first. It is called before the first request, and whenever none of the JobManagers
	// responds.
	Locate func(context.Context) ([]string, error)
	// Token authenticates the client; "" means none. A token made by `weir token` contains the
	// fingerprint of the cluster's CA. Such a token is only sent over TLS, and only to that
	// cluster, regardless of the JobManager's name or address.
	Token string
	// TokenFile, if set, names a file with the token, and Token is ignored. The file is read for
	// each request, so the token can be replaced while the program runs. If the cluster begins to
	// refuse the token, requests wait up to two minutes for the new one to arrive on both sides.
	TokenFile string
	// Wait is how long a request may wait for a leader; 0 means 10 s. If the cluster has never
	// responded, the client waits at most 2 s.
	Wait time.Duration
	// Notice is called with a line of text when a request has to wait. May be nil.
	Notice func(string)
	// HTTP is the client that sends the requests. If it is nil, New creates one.
	HTTP *http.Client
}

const (
	defaultWait = 10 * time.Second
	// firstContactWait is the wait for a cluster that has never responded but may be starting.
	firstContactWait = 2 * time.Second
	minRetryPause    = 50 * time.Millisecond
	maxRetryPause    = time.Second
	// A small request times out after minResponseTimeout, and each timeout doubles the next up to
	// maxResponseTimeout. The first timeout is short because a frozen leader still accepts
	// connections, while another JobManager may already have taken over.
	minResponseTimeout = 5 * time.Second
	maxResponseTimeout = 30 * time.Second
	// uploadResponseTimeout is the time that the JobManager has to persist a job after the last
	// byte of the upload.
	uploadResponseTimeout = 2 * time.Minute
	maxRedirects          = 5
	maxResponseBytes      = 64 << 20
)

// Client is a client of one cluster.
type Client struct {
	opts Options
	// scheme is used for addresses that have none.
	scheme string
	// bases holds the base URLs of the JobManagers. With Options.Locate it holds the last result of
	// Locate, and is guarded by mu.
	bases []string

	mu struct {
		sync.Mutex
		// base is the JobManager that responded to the last request. If it is "", the client tries
		// bases and then others.
		base      string
		responded bool            // whether any request has received a response
		others    []string        // JobManagers listed in the last response
		plaintext map[string]bool // JobManagers that were found to need the token without TLS

		credentials credentials // those of the last request
		accepted    bool        // whether the cluster has ever accepted a token
		refusedAt   time.Time   // since when it has refused the token; zero if it accepts it
	}
}

// New returns a client of the cluster at o.Address. It does not connect yet.
func New(o Options) (*Client, error) {
	c := &Client{opts: o}
	c.opts.Wait = cmp.Or(o.Wait, defaultWait)
	token, err := firstToken(o)
	if err != nil {
		return nil, err
	}
	pin, scheme := identity.PinIn(token), "http://"
	if pin != "" {
		scheme = "https://"
	}
	c.scheme = scheme
	if o.Locate == nil {
		if c.bases, err = baseURLs(scheme, strings.Split(cmp.Or(o.Address, DefaultAddress), ",")); err != nil {
			return nil, err
		}
	}
	c.mu.credentials = credentials{token, c.newHTTP(pin)}
	return c, nil
}

func baseURLs(scheme string, addresses []string) (all []string, err error) {
	for _, a := range addresses {
		base, err := baseURL(scheme, strings.TrimSpace(a))
		if err != nil {
			return nil, err
		}
		all = append(all, base)
	}
	return all, nil
}

// locate calls Options.Locate to refresh the addresses of the JobManagers. It does nothing if a
// JobManager responded to the last request.
func (c *Client) locate(ctx context.Context) error {
	c.mu.Lock()
	known := c.mu.base != ""
	c.mu.Unlock()
	if c.opts.Locate == nil || known {
		return nil
	}
	found, err := c.opts.Locate(ctx)
	if err == nil {
		found, err = baseURLs(c.scheme, found)
	}
	if err != nil {
		return api.NewError(api.ErrUnavailable, "NO_LEADER", err.Error())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bases, c.mu.others = found, nil
	c.mu.responded = true // the cluster exists, although its leader may have just gone down
	return nil
}

// baseURL returns scheme://host:port for an address, with the given scheme if it has none.
func baseURL(scheme, address string) (string, error) {
	text := address
	if !strings.Contains(address, "://") {
		text = scheme + address
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.Port() == "" ||
		strings.Trim(u.Path, "/") != "" || u.User != nil {
		return "", api.NewError(api.ErrInvalid, "BAD_ADDRESS",
			fmt.Sprintf("JobManager address %q is not of the form host:port", address), "such as "+DefaultAddress)
	}
	return u.Scheme + "://" + u.Host, nil
}

// Overview returns the numbers of jobs, TaskManagers and slots.
func (c *Client) Overview(ctx context.Context) (o api.Overview, err error) {
	err = c.get(ctx, "/overview", &o)
	return o, err
}

// Jobs returns all jobs, newest first.
func (c *Client) Jobs(ctx context.Context) (jobs []*api.Job, err error) {
	err = c.get(ctx, "/jobs/describe", &jobs)
	return jobs, err
}

// Job returns the job with this id; see Find for names.
func (c *Client) Job(ctx context.Context, id string) (*api.Job, error) {
	j := new(api.Job)
	if err := c.get(ctx, "/jobs/"+url.PathEscape(id)+"/describe", j); err != nil {
		return nil, err
	}
	return j, nil
}

// Events returns up to 1,000 events of the job's history whose sequence number is greater than
// after, oldest first.
func (c *Client) Events(ctx context.Context, id string, after uint64) ([]api.Event, error) {
	var resp api.Events
	err := c.get(ctx, fmt.Sprintf("/jobs/%s/events?after=%d", url.PathEscape(id), after), &resp)
	return resp.Events, err
}

// Recoveries returns the job's last recoveries from failures, newest first.
func (c *Client) Recoveries(ctx context.Context, id string) ([]api.Recovery, error) {
	var resp api.Recoveries
	err := c.get(ctx, "/jobs/"+url.PathEscape(id)+"/recoveries", &resp)
	return resp.Recoveries, err
}

// QueryState returns the value of a queryable state of the running job with this id, for a key.
// id may also be the job's whole name, which an upgrade keeps. While the job restarts or is being
// replaced, the error has the code STATE_UNAVAILABLE.
func (c *Client) QueryState(ctx context.Context, id string, q api.StateQuery) (*api.StateValue, error) {
	v := new(api.StateValue)
	path := fmt.Sprintf("/jobs/%s/state/%s/%s?key=%s", url.PathEscape(id), url.PathEscape(q.UID),
		url.PathEscape(q.State), url.QueryEscape(q.Key))
	if err := c.get(ctx, path, v); err != nil {
		return nil, err
	}
	return v, nil
}

// TaskManagers returns the TaskManagers that the leader knows.
func (c *Client) TaskManagers(ctx context.Context) ([]api.TaskManager, error) {
	var resp struct {
		TaskManagers []api.TaskManager `json:"taskmanagers"`
	}
	err := c.get(ctx, "/taskmanagers", &resp)
	return resp.TaskManagers, err
}

// Drain starts to move all subtasks off a TaskManager, or undoes that. It returns once the request
// is persisted. The TaskManager's Standing becomes api.TaskManagerDrained when no subtask is left.
func (c *Client) Drain(ctx context.Context, taskManager string, r api.DrainRequest) error {
	b, err := jsonBody(r)
	if err != nil {
		return err
	}
	return c.do(ctx, "POST", "/taskmanagers/"+url.PathEscape(taskManager)+"/drain", b, nil)
}

// Blocklist returns the hosts that are blocked because they failed repeatedly.
func (c *Client) Blocklist(ctx context.Context) ([]api.BlockedHost, error) {
	var resp struct {
		Hosts []api.BlockedHost `json:"hosts"`
	}
	err := c.get(ctx, "/blocklist", &resp)
	return resp.Hosts, err
}

// Unblock removes a host from the blocklist.
func (c *Client) Unblock(ctx context.Context, host string) error {
	return c.do(ctx, "DELETE", "/blocklist/"+url.PathEscape(host), nil, nil)
}

// Leader returns the leading JobManager.
func (c *Client) Leader(ctx context.Context) (l api.Leader, err error) {
	err = c.get(ctx, "/leader", &l)
	return l, err
}

// Takeover returns the leading JobManager, together with stats about the jobs that it took over
// when it was elected.
func (c *Client) Takeover(ctx context.Context) (l api.Leader, err error) {
	err = c.get(ctx, "/leader/takeover", &l)
	return l, err
}

// Cancel cancels the job with this id. It does not wait for the job to end.
func (c *Client) Cancel(ctx context.Context, id string) error {
	return c.do(ctx, "PATCH", "/jobs/"+url.PathEscape(id)+"?mode=cancel", nil, nil)
}

// Start starts a new job in place of the job with this id, which must have ended. It returns once
// the new job is persisted.
func (c *Client) Start(ctx context.Context, id string, r api.StartRequest) (submitted api.Submitted, err error) {
	r.ID = cmp.Or(r.ID, NewID())
	b, err := jsonBody(r)
	if err == nil {
		// For a recovery a TaskManager fetches and runs the program, so the response takes as long as
		// that of an upload.
		b.small = r.Recovery == nil
		err = c.do(ctx, "POST", jobPath(id, "/start"), b, &submitted)
	}
	return submitted, err
}

func (c *Client) get(ctx context.Context, path string, into any) error {
	return c.do(ctx, "GET", path, nil, into)
}

// body is a request body that can be sent more than once. open returns a new reader for each try.
type body struct {
	contentType string
	small       bool // not an upload, so the whole request has a timeout
	open        func() io.ReadCloser
}

// do sends a request and decodes the response into the value that into points to. While the cluster
// is unavailable, do retries with exponential backoff until Options.Wait is over.
func (c *Client) do(ctx context.Context, method, path string, b *body, into any) error {
	start, lastNotice := time.Now(), ""
	retry := backoff.Backoff{Initial: minRetryPause, Max: maxRetryPause}
	timeout := minResponseTimeout
	for try := 0; ; try++ {
		began := time.Now()
		responded, err := c.try(ctx, method, path, b, into, try, timeout)
		if time.Since(began) >= timeout {
			timeout = min(2*timeout, maxResponseTimeout)
		}
		awaitsToken := c.awaitsToken(err)
		switch {
		case err == nil:
			return nil // even if ctx has ended: the request had its effect
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case awaitsToken:
			start = time.Now() // Options.Wait limits only the wait for a leader
		case !errors.Is(err, api.ErrUnavailable):
			return err
		}
		wait := c.opts.Wait
		c.mu.Lock()
		// An unreachable host uses up firstContactWait, but the next address may be the leader.
		untried := try+1 < len(c.bases)
		c.mu.Unlock()
		if !responded && !untried {
			wait = min(wait, firstContactWait)
		}
		if !awaitsToken && time.Since(start)+retry.Peek() > wait {
			return err
		}
		if line := err.Error(); c.opts.Notice != nil && line != lastNotice && try > 2 {
			lastNotice = line
			c.opts.Notice(line + "; trying again")
		}
		if err := retry.Wait(ctx); err != nil {
			return err
		}
	}
}

// try makes the n-th try of a request and follows redirects. responded reports whether this cluster
// has ever responded.
func (c *Client) try(
	ctx context.Context, method, path string, b *body, into any, n int, timeout time.Duration,
) (responded bool, err error) {
	if err := c.locate(ctx); err != nil {
		return false, err
	}
	c.mu.Lock()
	all := slices.Concat(c.bases, c.mu.others)
	base, responded := cmp.Or(c.mu.base, all[n%len(all)]), c.mu.responded
	c.mu.Unlock()
	for range maxRedirects {
		next, err := c.send(ctx, base, method, path, b, into, timeout)
		if next != "" {
			if strings.HasPrefix(base, "https://") && strings.HasPrefix(next, "http://") && c.credentials().token != "" {
				return true, api.NewError(api.ErrDenied, "TOKEN_IN_CLEAR",
					fmt.Sprintf("%s redirects to %s, which would get the token without TLS", base, next),
					"start all JobManagers with TLS")
			}
			base, responded = next, true
			c.mu.Lock()
			c.mu.responded = true // a standby responded, even if the leader that it names is down
			c.mu.Unlock()
			continue
		}
		if tlsErr := tlsError(base, err); tlsErr != nil {
			return true, tlsErr
		}
		unreachable := errors.As(err, new(*url.Error))
		c.mu.Lock()
		defer c.mu.Unlock()
		if unreachable {
			c.mu.base = ""
			return c.mu.responded || responded, c.unreachableError(base, err)
		}
		c.mu.base, c.mu.responded = base, true
		if errors.Is(err, api.ErrUnavailable) {
			c.mu.base = "" // try another one next
		}
		return true, err
	}
	return true, api.NewError(api.ErrUnavailable, "NO_LEADER",
		fmt.Sprintf("the JobManagers at %s redirect in a loop", strings.Join(all, ", ")))
}

// unreachableError turns the transport error err into an api.ErrUnavailable with hints.
func (c *Client) unreachableError(base string, err error) error {
	cause := err
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		cause = op.Err
	} else if u := (*url.Error)(nil); errors.As(err, &u) {
		cause = u.Err
	}
	address, hints := strings.TrimPrefix(base, "http://"), []string{"if it has another address, give that with -m or WEIR_JOBMANAGER"}
	if host, _, err := net.SplitHostPort(address); err == nil && network.IsLoopback(host) {
		hints = append(hints, advice.StartJobManager(address).For("or start one").String())
	}
	return api.NewError(api.ErrUnavailable, "UNREACHABLE", fmt.Sprintf("no JobManager responds at %s: %v", address, cause), hints...)
}

// send sends a request to the JobManager at base. If the response is a redirect,
// next is the base URL that it points to. A *url.Error means that no response was received.
func (c *Client) send(
	ctx context.Context, base, method, path string, b *body, into any, timeout time.Duration,
) (next string, err error) {
	var rd io.Reader
	if b != nil {
		content := b.open()
		defer content.Close()
		rd = content
	}
	var cancel context.CancelFunc
	var stalled *time.Timer
	read, streams := into.(stream)
	if small := b == nil || b.small; small && !streams {
		ctx, cancel = context.WithTimeout(ctx, timeout)
	} else if ctx, stalled, cancel = withStallTimeout(ctx, timeout); !small {
		rd = &uploadBody{rd, timeout, stalled}
	}
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, base+path, rd)
	if err != nil {
		return "", fmt.Errorf("make request for %s: %w", base+path, err)
	}
	if b != nil {
		r.Header.Set("Content-Type", b.contentType)
		if !b.small {
			r.Header.Set("Expect", "100-continue") // so that a refusal arrives before the binary is sent
		}
	}
	cred := c.credentials()
	if cred.token != "" {
		send, err := c.maySendToken(ctx, cred, base)
		if err != nil {
			return "", err
		}
		if send {
			r.Header.Set("Authorization", "Bearer "+cred.token)
		}
	}
	resp, err := cred.http.Do(r)
	if err != nil {
		if errors.Is(context.Cause(ctx), errStalled) {
			err = &url.Error{Op: method, URL: base + path, Err: errStalled}
		}
		return "", err
	}
	defer resp.Body.Close()
	c.rememberJobManagers(base, resp.Header.Get(api.JobManagersHeader))
	if streams && resp.StatusCode/100 == 2 {
		return "", read(&stallReader{resp.Body, stalled, timeout})
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return "", &url.Error{Op: method, URL: base + path, Err: err} // a broken connection counts as no response
	}
	switch {
	case resp.StatusCode == http.StatusTemporaryRedirect:
		to, err := resp.Location()
		if err != nil {
			return "", fmt.Errorf("%s %s redirects nowhere: %w", method, base+path, err)
		}
		return to.Scheme + "://" + to.Host, nil
	case resp.StatusCode/100 != 2:
		return "", responseError(base, resp.StatusCode, text)
	case into == nil:
		return "", nil
	}
	if err := json.Unmarshal(text, into); err != nil {
		return "", unexpectedResponse(base, fmt.Sprintf("unexpected response to %s %s: %v", method, path, err))
	}
	return "", nil
}

// maySendToken reports whether the token may be sent to base. Over TLS it always may. Over plain
// HTTP, a token that pins a CA is never sent. Any other token is sent, but unless base is on
// loopback, a request without the token first checks that the server does not expect TLS.
func (c *Client) maySendToken(ctx context.Context, cred credentials, base string) (bool, error) {
	host, plain := strings.CutPrefix(base, "http://")
	if !plain {
		return true, nil
	}
	if identity.PinIn(cred.token) != "" {
		return false, nil
	}
	name, _, _ := net.SplitHostPort(host)
	if network.IsLoopback(name) {
		return true, nil
	}
	c.mu.Lock()
	checked := c.mu.plaintext[base]
	c.mu.Unlock()
	if checked {
		return true, nil
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/livez", nil)
	if err != nil {
		return false, err
	}
	resp, err := cred.http.Do(r)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err == nil && resp.StatusCode == http.StatusBadRequest {
		return false, responseError(base, resp.StatusCode, text)
	}
	if c.opts.Notice != nil {
		c.opts.Notice("warning: the token is sent to " + host +
			" without TLS, so anyone on the network can read it; " + advice.Help("cert").For("to make certificates").String())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.plaintext == nil {
		c.mu.plaintext = map[string]bool{}
	}
	c.mu.plaintext[base] = true
	return true, nil
}

// rememberJobManagers stores the addresses from a JobManagersHeader, so that the client can try
// them if the JobManager at base goes down.
func (c *Client) rememberJobManagers(base, addresses string) {
	scheme, _, known := cutScheme(base)
	if addresses == "" || !known {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.others = nil
	for at := range strings.SplitSeq(addresses, ", ") {
		if at = scheme + "://" + at; !slices.Contains(c.bases, at) {
			c.mu.others = append(c.mu.others, at)
		}
	}
}

// errStalled means that a JobManager has stopped reading an upload or sending a response. Only a
// timeout can detect that, because a frozen process keeps its connections open.
var errStalled = errors.New("it has stopped reading and responding")

// withStallTimeout returns a context for a request that may take arbitrarily long as long as it
// makes progress. The caller resets the timer stalled on each progress. If the timer fires, the
// context is cancelled with errStalled.
func withStallTimeout(
	ctx context.Context, timeout time.Duration,
) (stallCtx context.Context, stalled *time.Timer, stop func()) {
	stallCtx, cancel := context.WithCancelCause(ctx)
	stalled = time.AfterFunc(timeout, func() { cancel(errStalled) })
	return stallCtx, stalled, func() { stalled.Stop(); cancel(nil) }
}

// uploadBody is a request body that resets the stall timer on each read. After the last byte it
// sets the timer to uploadResponseTimeout, because the JobManager then has to persist the job.
type uploadBody struct {
	content io.Reader
	timeout time.Duration
	stalled *time.Timer
}

// Read implements io.Reader.
func (u *uploadBody) Read(p []byte) (int, error) {
	n, err := u.content.Read(p)
	if err != nil {
		u.stalled.Reset(uploadResponseTimeout)
	} else {
		u.stalled.Reset(u.timeout)
	}
	return n, err
}

// responseError converts an error response to an error.
func responseError(base string, status int, text []byte) error {
	var e api.Error
	if status == http.StatusBadRequest && strings.HasPrefix(string(text), plainToTLS) {
		host := strings.TrimPrefix(base, "http://")
		return api.NewError(api.ErrInvalid, "TLS_REQUIRED", "the JobManager at "+host+" speaks TLS only",
			"-m https://"+host)
	}
	if json.Unmarshal(text, &e) != nil || len(e.Errors) == 0 {
		return unexpectedResponse(base, fmt.Sprintf("it responds with HTTP %d", status))
	}
	return &e
}

// plainToTLS is the response of Go's HTTP server to a plain request on a TLS port.
const plainToTLS = "Client sent an HTTP request to an HTTPS server"

// tlsError returns a descriptive error if err is a TLS problem that a retry can't solve: only one
// side uses TLS, or the certificate is not trusted. Otherwise it returns nil.
func tlsError(base string, err error) error {
	host := strings.TrimPrefix(strings.TrimPrefix(base, "https://"), "http://")
	var unknown x509.UnknownAuthorityError
	var name x509.HostnameError
	var invalid x509.CertificateInvalidError
	var cert *tls.CertificateVerificationError
	refused := "the certificate of the JobManager at " + host + " is not accepted: "
	var other *identity.PeerError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &other):
		return api.NewError(api.ErrDenied, "OTHER_AUTHORITY",
			"the JobManager at "+host+" did not get the token: "+other.Error(),
			"set WEIR_TOKEN or WEIR_TOKEN_FILE to a token of this cluster", advice.MakeToken("submit", "NAME").String())
	case errors.Is(err, http.ErrSchemeMismatch):
		return api.NewError(api.ErrInvalid, "NO_TLS", "the JobManager at "+host+" does not speak TLS", "-m http://"+host)
	case errors.As(err, &unknown):
		return api.NewError(api.ErrDenied, "BAD_CERTIFICATE", refused+"this machine does not know who signed it",
			"if it is your own, set SSL_CERT_FILE=FILE in the environment")
	case errors.As(err, &name):
		return api.NewError(api.ErrDenied, "BAD_CERTIFICATE", refused+strings.TrimPrefix(name.Error(), "x509: "),
			"-m https://NAME:PORT, with a name that it is for")
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return api.NewError(api.ErrDenied, "BAD_CERTIFICATE", refused+invalid.Detail,
			"renew rest.tls.cert-file, and check the clocks")
	case errors.As(err, &cert):
		return api.NewError(api.ErrDenied, "BAD_CERTIFICATE", refused+strings.TrimPrefix(cert.Err.Error(), "x509: "),
			"SSL_CERT_FILE=cert.pem weir …")
	}
	return nil
}

func unexpectedResponse(base, why string) error {
	return fmt.Errorf("%s is not a JobManager of this version of Weir: %s", strings.TrimPrefix(base, "http://"), why)
}
