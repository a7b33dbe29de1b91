package yarn

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/statebackend/objstore/hdfs"
)

// Client accesses YARN and HDFS on behalf of one user. It is not safe for concurrent use.
type Client struct {
	settings settings
	managers []string // URLs of the ResourceManagers; the first is tried first
	hdfs     *hdfs.Client
	http     *http.Transport
}

const (
	connectTime = 5 * time.Second
	// readTime limits a GET request. Without it, the ResourceManager would wait 15 minutes for a
	// dead ApplicationMaster.
	readTime = 20 * time.Second
	// changeTime limits all other requests. It is long because the ResourceManager may copy all of
	// Hadoop's jars to HDFS when it creates a service.
	changeTime = 3 * time.Minute
)

// New returns a client for the Hadoop configuration in dir, and configures the object stores from
// e. Kerberos logins use the keytab in e, or else the ticket from kinit.
func New(dir string, e *config.Effective) (*Client, error) {
	if err := stores.Use(e.Given()); err != nil {
		return nil, err
	}
	s, err := loadSettings(dir)
	if err != nil {
		return nil, err
	}
	managers, err := s.resourceManagers()
	if err != nil {
		return nil, err
	}
	login := hdfs.Options{Keytab: e.Get(config.KerberosKeytab), Principal: e.Get(config.KerberosPrincipal)}
	return &Client{
		settings: s, managers: managers, hdfs: hdfs.New(login),
		http: &http.Transport{DialContext: (&net.Dialer{Timeout: connectTime}).DialContext, DisableKeepAlives: true},
	}, nil
}

// Kerberos reports whether Hadoop requires Kerberos authentication.
func (c *Client) Kerberos() bool {
	return strings.EqualFold(c.settings.get("hadoop.security.authentication"), "kerberos")
}

// TokenWarning returns a warning if a cluster will outlive the HDFS delegation token with which
// NodeManagers fetch the files of its containers, and otherwise "". The ApplicationMaster passes on
// the token that it was started with, although it has the keytab. Only a ResourceManager with the
// privileges of a proxy user replaces that token.
func (c *Client) TokenWarning() string {
	const privileges = "yarn.resourcemanager.proxy-user-privileges.enabled"
	if !c.Kerberos() || strings.EqualFold(strings.TrimSpace(c.settings.get(privileges)), "true") {
		return ""
	}
	lifetime := "7 days" // Hadoop's default
	if ms, err := strconv.ParseFloat(c.settings.get("dfs.namenode.delegation.token.max-lifetime"), 64); err == nil {
		lifetime = fmt.Sprintf("%.4g days", ms/float64((24*time.Hour).Milliseconds()))
	}
	return fmt.Sprintf("your yarn-site.xml does not set %s to true; unless the ResourceManager's does, "+
		"no container can be added or replaced after %s, when the cluster's HDFS token expires; "+
		"have it set as in docs/deploy/yarn.md, or stop and start the cluster before then", privileges, lifetime)
}

// exitCode returns the exit code of an error of this package, or 0.
func exitCode(err error) int {
	if e, ok := errors.AsType[*exit.Error](err); ok {
		return e.Exit
	}
	return 0
}

// do sends a JSON request to the active ResourceManager, trying each one in turn, and decodes the
// response into the value into. Both body and into may be nil.
func (c *Client) do(ctx context.Context, method, path string, body, into any) (err error) {
	var content []byte
	if body != nil {
		if content, err = json.Marshal(body); err != nil {
			return err
		}
	}
	var causes []string
	for range len(c.managers) {
		manager := c.managers[0]
		if err = c.send(ctx, method, manager+path, content, into); err == nil || exitCode(err) != 0 {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		causes = append(causes, fmt.Sprintf("%s: %v", manager, err))
		c.managers = append(c.managers[1:], manager)
	}
	return exit.New(exit.CodeUnavailable, "YARN_UNREACHABLE",
		"no active ResourceManager responds: "+strings.Join(causes, "; "),
		"check that YARN runs, and its addresses in $HADOOP_CONF_DIR/yarn-site.xml")
}

// send sends one request to one ResourceManager. An error without an exit code means that the
// caller should try another ResourceManager.
func (c *Client) send(ctx context.Context, method, url string, body []byte, into any) error {
	limit := changeTime
	if method == http.MethodGet {
		limit = readTime
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no response within %v", limit))
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "application/json")
	r.Header.Set("Content-Type", "application/json")
	if err := c.hdfs.Authenticate(c.settings, r); err != nil {
		return exit.New(exit.CodeFailed, "YARN_LOGIN", err.Error())
	}
	resp, err := c.http.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, 64<<20))
	switch {
	case err != nil:
		return err
	case resp.StatusCode/100 == 3 || resp.StatusCode == http.StatusServiceUnavailable:
		return errors.New("it is a standby")
	case resp.StatusCode/100 != 2:
		return responseError(resp, text)
	// A standby that knows no active ResourceManager responds in plain text.
	case into != nil && json.Unmarshal(text, into) != nil:
		return fmt.Errorf("unexpected response %.100q", text)
	}
	return nil
}

// responseError converts an error response to an error with an exit code.
func responseError(resp *http.Response, text []byte) error {
	var a struct {
		Diagnostics     string
		RemoteException struct{ Message string }
	}
	_ = json.Unmarshal(text, &a) // for an HTML page, only the status is shown
	reason, _, _ := strings.Cut(cmp.Or(a.Diagnostics, a.RemoteException.Message, resp.Status), "\n")
	switch resp.StatusCode {
	case http.StatusNotFound:
		return exit.New(exit.CodeNotFound, "YARN_NOT_FOUND",
			fmt.Sprintf("YARN does not have %s: %s", resp.Request.URL.Path, reason))
	case http.StatusUnauthorized, http.StatusForbidden:
		return exit.New(exit.CodeFailed, "YARN_LOGIN", "YARN does not accept this user: "+reason,
			"with Kerberos, check hadoop.security.authentication in core-site.xml, and klist; without, HADOOP_USER_NAME")
	}
	return exit.New(exit.CodeFailed, "YARN_REFUSED", "YARN refuses: "+reason)
}
