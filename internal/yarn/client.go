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
	"strings"
	"time"

	"github.com/weirstream/weir/internal/exit"
	"github.com/weirstream/weir/statebackend/objstore/hdfs"
)

// Client is a user's access to YARN and HDFS. It is for one goroutine.
type Client struct {
	settings settings
	managers []string // URLs of the ResourceManagers; the first is tried first
	hdfs     *hdfs.Client
	http     *http.Transport
}

const (
	connectTime = 5 * time.Second
	// readTime limits a GET: the ResourceManager itself waits 15 minutes for an ApplicationMaster that has died.
	readTime = 20 * time.Second
	// changeTime limits other requests. To create a service, the ResourceManager may copy all of Hadoop's jars to HDFS.
	changeTime = 3 * time.Minute
)

// New reads Hadoop's settings in dir. Without a keytab, Kerberos uses the ticket of kinit.
func New(dir, keytab, principal string) (*Client, error) {
	s, err := loadSettings(dir)
	if err != nil {
		return nil, err
	}
	managers, err := s.resourceManagers()
	if err != nil {
		return nil, err
	}
	return &Client{
		settings: s, managers: managers, hdfs: hdfs.New(hdfs.Options{Keytab: keytab, Principal: principal}),
		http: &http.Transport{DialContext: (&net.Dialer{Timeout: connectTime}).DialContext, DisableKeepAlives: true},
	}, nil
}

// Kerberos reports whether Hadoop requires it.
func (c *Client) Kerberos() bool {
	return strings.EqualFold(c.settings.get("hadoop.security.authentication"), "kerberos")
}

// exitCode returns the exit code of an error of this package, or 0.
func exitCode(err error) int {
	if e, ok := errors.AsType[*exit.Error](err); ok {
		return e.Exit
	}
	return 0
}

// do sends a request to the active ResourceManager. body and into may be nil.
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
	return exit.New(exit.CodeUnavailable, "YARN_UNREACHABLE", "no active ResourceManager answers: "+strings.Join(causes, "; "),
		"check that YARN runs, and its addresses in $HADOOP_CONF_DIR/yarn-site.xml")
}

// send sends a request once. After an error without an exit code another ResourceManager may answer.
func (c *Client) send(ctx context.Context, method, url string, body []byte, into any) error {
	limit := changeTime
	if method == http.MethodGet {
		limit = readTime
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("no answer within %v", limit))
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
		return refusal(resp, text)
	case into != nil && json.Unmarshal(text, into) != nil: // a standby that knows no active one says so in plain text
		return fmt.Errorf("it answers %.100q", text)
	}
	return nil
}

// refusal returns the error in an answer.
func refusal(resp *http.Response, text []byte) error {
	var a struct {
		Diagnostics     string
		RemoteException struct{ Message string }
	}
	_ = json.Unmarshal(text, &a) // of an HTML page only the status is shown
	reason, _, _ := strings.Cut(cmp.Or(a.Diagnostics, a.RemoteException.Message, resp.Status), "\n")
	switch resp.StatusCode {
	case http.StatusNotFound:
		return exit.New(exit.CodeNotFound, "YARN_NOT_FOUND", fmt.Sprintf("YARN does not have %s: %s", resp.Request.URL.Path, reason))
	case http.StatusUnauthorized, http.StatusForbidden:
		return exit.New(exit.CodeFailed, "YARN_LOGIN", "YARN does not accept this user: "+reason,
			"with Kerberos, check hadoop.security.authentication in core-site.xml, and klist; without, HADOOP_USER_NAME")
	}
	return exit.New(exit.CodeFailed, "YARN_REFUSED", "YARN refuses: "+reason)
}
