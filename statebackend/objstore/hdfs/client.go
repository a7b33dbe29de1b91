package hdfs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/statebackend/objstore"
)

// Options are used for all file systems of a process.
type Options struct {
	// Keytab and Principal are the credentials for Kerberos. Without them the user's ticket cache
	// is used (KRB5CCNAME). With only a Principal, the keytab is KRB5_CLIENT_KTNAME if that is set.
	Keytab, Principal string
}

// Client has a connection to each file system that was opened.
type Client struct {
	o Options
	// retryTimeout is how long an operation is retried after a temporary failure. Only tests change it
	// and limit.
	retryTimeout time.Duration
	limit        limits

	mu      sync.Mutex
	systems map[string]files // guarded by mu; by the host in locations
}

// New returns a client. It does not connect yet.
func New(o Options) *Client {
	return &Client{o: o, retryTimeout: 30 * time.Second, limit: usual, systems: map[string]files{}}
}

// Open returns the store at a location hdfs://host:port/path. host may also be the name of a
// cluster with several NameNodes.
func (c *Client) Open(location string) (objstore.Store, error) { return c.store(location), nil }

func (c *Client) store(location string) *Store {
	host, below, _ := strings.Cut(strings.TrimPrefix(location, "hdfs://"), "/")
	return &Store{c: c, at: location, host: host, root: path.Clean("/" + below), check: objstore.Begin}
}

// retry calls f until it succeeds, its error is definite, or the client's retryTimeout has passed.
func (c *Client) retry(ctx context.Context, f func() error) error {
	return retry(ctx, c.retryTimeout, f)
}

// system returns the file system at host. The first call for a host chooses between WebHDFS and
// RPC.
func (c *Client) system(ctx context.Context, host string) (files, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.systems[host]; s != nil {
		return s, nil
	}
	s, err := c.reach(ctx, host)
	if err == nil {
		c.systems[host] = s
	}
	return s, err
}

// reach connects by WebHDFS, or by RPC if WebHDFS can't be reached.
func (c *Client) reach(ctx context.Context, host string) (files, error) {
	conf, err := loadSettings()
	if err != nil {
		return nil, given{err}
	}
	nodes, err := conf.nodes(host)
	if err != nil {
		return nil, given{err}
	}
	name, l, err := c.identity(conf)
	if err != nil {
		return nil, err
	}
	w, werr := c.findWeb(ctx, conf, nodes, name, l)
	if werr == nil {
		slog.Debug("HDFS is reached by WebHDFS", "filesystem", host, "namenodes", strings.Join(w.nodes, ","))
		return w, nil
	}
	var r *refusal
	if cause := context.Cause(ctx); cause != nil || errors.As(werr, &r) && r.passes() {
		return nil, passing{fmt.Errorf("HDFS at %s is not ready: %w", host, werr)}
	}
	way := newRPC(conf, nodes, name, l, c.limit)
	s, err := way.use()
	if err != nil {
		return nil, passing{fmt.Errorf("HDFS at %s can't be reached: %w; nor by WebHDFS: %w", strings.Join(way.o.Addresses, ", "), err, werr)}
	}
	slog.Warn("HDFS is reached by RPC, because WebHDFS can't be reached: writes fail if their DataNode dies, and erasure coding and encryption zones are not supported",
		"filesystem", host, "namenodes", strings.Join(way.o.Addresses, ","), "webhdfs", werr)
	return way, way.done(s, nil)
}

// identity returns the user's name, and the login if the file system requires Kerberos.
func (c *Client) identity(conf settings) (name string, l *login, err error) {
	if !conf.kerberos() {
		if name, err = plainUser(); err != nil {
			err = given{err}
		}
		return name, nil, err
	}
	l = c.login()
	k, err := l.ticket()
	if err != nil {
		return "", nil, err
	}
	defer k.Destroy()
	return k.Credentials.UserName(), l, nil
}

// findWeb returns a connection to the first entrance through which the file system's data can be
// reached.
func (c *Client) findWeb(ctx context.Context, conf settings, nodes []node, name string, l *login) (*web, error) {
	if conf.get("dfs.webhdfs.enabled") == "false" {
		return nil, errors.New("dfs.webhdfs.enabled is false in hdfs-site.xml")
	}
	all := conf.entrances(nodes)
	found, errs := make([]*web, len(all)), make([]error, len(all))
	var wg sync.WaitGroup
	for i, e := range all {
		wg.Go(func() {
			found[i] = newWeb(e.nodes, name, l, c.limit)
			port := ""
			if !e.named {
				_, port, _ = net.SplitHostPort(nodes[0].rpc)
			}
			errs[i] = found[i].greet(ctx, port)
		})
	}
	wg.Wait()
	for i, err := range errs {
		if err == nil {
			return found[i], nil
		}
	}
	err := errs[0]
	for _, e := range errs[1:] {
		err = fmt.Errorf("%w; %w", err, e)
	}
	return nil, err
}

// greet returns an error if the file system can't be used by WebHDFS. It checks that a NameNode
// responds, and that the DataNode which it names can be reached. If rpcPort is not "", the NameNode
// must have that port, because several may run on a host.
func (w *web) greet(ctx context.Context, rpcPort string) error {
	var lost error
	for range 3 {
		to, err := w.dataNode(ctx, http.MethodPut, "CREATE", "/weir-probe") // creates nothing: that would need a request to the DataNode
		if err != nil {
			return cmp.Or(lost, err)
		}
		if _, port, err := net.SplitHostPort(to.Query().Get("namenoderpcaddress")); err == nil && rpcPort != "" && port != rpcPort {
			return fmt.Errorf("%s is a NameNode with the port %s, not %s", strings.Join(w.nodes, ", "), port, rpcPort)
		}
		if err = w.touch(ctx, to); err == nil {
			return nil
		}
		w.lose(to.Hostname())
		lost = fmt.Errorf("DataNode %s can't be reached: %w", to.Host, err)
	}
	return lost
}

// touch checks that a DataNode accepts connections.
func (w *web) touch(ctx context.Context, to *url.URL) error {
	conn, err := w.http.DialContext(ctx, "tcp", to.Host)
	if err != nil {
		return err
	}
	return conn.Close()
}
