package client

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
)

// tokenFileWait is how long a client waits for its token file and that of the JobManager to agree
// again. Kubernetes updates the files of a Secret in each pod separately, within about 90 s.
const tokenFileWait = 2 * time.Minute

// credentials are a token, and the HTTP client that verifies JobManagers with the token's pin.
type credentials struct {
	token string
	http  *http.Client
}

// firstToken returns the token with which a new client begins.
func firstToken(o Options) (string, error) {
	if o.TokenFile == "" {
		if err := identity.CheckToken(o.Token); err != nil {
			return "", api.NewError(api.ErrInvalid, "BAD_TOKEN", err.Error())
		}
		return o.Token, nil
	}
	token, err := identity.ReadToken(o.TokenFile)
	if err != nil {
		return "", api.NewError(api.ErrInvalid, "BAD_TOKEN", "the token file can't be used: "+err.Error(),
			"set WEIR_TOKEN_FILE to a file that has a token as its only line")
	}
	return token, nil
}

// newHTTP returns the HTTP client for tokens with this pin.
func (c *Client) newHTTP(pin string) *http.Client {
	own := http.Client{}
	if c.opts.HTTP != nil {
		own = *c.opts.HTTP
	} else {
		t := http.DefaultTransport.(*http.Transport).Clone()
		t.Proxy = nil // HTTP_PROXY is for the internet, not for a cluster
		if pin != "" {
			t.TLSClientConfig = identity.Pinned(pin)
		}
		own.Transport = t
	}
	own.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &own
}

// credentials returns the credentials for the next request. It keeps the last token while the token
// file is missing or incomplete, as it is while it is rewritten. A token with another pin gets its
// own connections, because the open ones were verified with the previous pin.
func (c *Client) credentials() credentials {
	var token string
	if c.opts.TokenFile != "" {
		token, _ = identity.ReadToken(c.opts.TokenFile)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	cred := &c.mu.credentials
	if token != "" {
		if pin := identity.PinIn(token); pin != identity.PinIn(cred.token) {
			cred.http = c.newHTTP(pin)
		}
		cred.token = token
	}
	return *cred
}

// awaitsToken records the result of a try, and reports whether it is a refusal that may pass: the
// token file has worked before or belongs to a Secret, so it is probably being replaced here and at
// the JobManager. A token that stays refused delays the client once, not with each request.
func (c *Client) awaitsToken(err error) bool {
	var e *api.Error
	refused := errors.As(err, &e) && (e.Code == "TOKEN_REQUIRED" || e.Code == "OTHER_AUTHORITY")
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil || errors.Is(err, api.ErrNotFound):
		c.mu.accepted, c.mu.refusedAt = true, time.Time{}
		return false
	case !refused || c.opts.TokenFile == "" || !c.mu.accepted && !isMountedSecret(c.opts.TokenFile):
		return false
	case c.mu.refusedAt.IsZero():
		c.mu.refusedAt = time.Now()
	}
	return time.Since(c.mu.refusedAt) < tokenFileWait
}

// isMountedSecret reports whether a kubelet maintains the file. A new pod gets the current version
// of a Secret, which running JobManagers may not have yet.
func isMountedSecret(file string) bool {
	_, err := os.Lstat(filepath.Join(filepath.Dir(file), "..data"))
	return err == nil
}
