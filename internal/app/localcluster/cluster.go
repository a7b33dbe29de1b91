package localcluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha/etcdha"
	"github.com/weirstream/weir/internal/base/network"
)

// The size of the cluster that Start starts.
const (
	JobManagers  = 2
	TaskManagers = 3
)

// EtcdCommand is the hidden subcommand of weir that calls ServeEtcd with its two arguments.
const EtcdCommand = "embedded-etcd"

const (
	pollInterval = 50 * time.Millisecond
	readyTimeout = time.Minute
	// stopTimeout is how long TaskManagers may take to end their workers.
	stopTimeout = 3 * time.Second
)

// Cluster is a running cluster whose processes are all started from this program, the weir command.
type Cluster struct {
	Layout       Layout
	Etcd         *Process
	JobManagers  []*Process
	TaskManagers []*Process
	Client       *client.Client

	etcdSocket string // the path in Layout.Etcd
}

// Options configures the cluster of Start. The fields are those of Layout.
type Options struct {
	Slots    int
	Memory   string
	Hosts    []string // see LoopbackHosts
	Settings []string
}

// Start starts etcd and the daemons with their files in dir, and waits until the cluster is ready.
//
// Only the user of this process can reach the cluster. The daemons demand certificates or a token,
// and etcd listens on a unix socket. All of these are in folders that other users can't enter.
func Start(ctx context.Context, dir string, o Options) (*Cluster, error) {
	addresses, err := network.FreeAddresses(2 * JobManagers)
	if err != nil {
		return nil, err
	}
	c := &Cluster{Layout: Layout{
		Dir: dir, REST: addresses[:JobManagers], RPC: addresses[JobManagers:],
		Storage: filepath.Join(dir, "ha"), TLS: filepath.Join(dir, "tls"), Slots: o.Slots, Memory: o.Memory, Hosts: o.Hosts,
		// No host must be blocked for losing its processes.
		Settings: append([]string{"jobmanager.blocklist.failures=0", "taskmanager.metrics.port=0"}, o.Settings...),
	}}
	if err := c.makeCredentials(); err != nil {
		return nil, err
	}
	c.Client, err = client.New(client.Options{
		Address: strings.Join(c.Layout.REST, ","), TokenFile: c.TokenFile(), Wait: readyTimeout,
	})
	if err != nil {
		return nil, err
	}
	// Each start of etcd empties the folder for its own sockets, and may move it. The endpoint must
	// stay the same, so it has another folder.
	sockets, err := network.OpenSocketFolder(filepath.Join(dir, "etcd-endpoint"))
	if err != nil {
		return nil, err
	}
	c.etcdSocket = filepath.Join(sockets.Path, "client")
	endpoint := url.URL{Scheme: "unix", Path: c.etcdSocket}
	c.Layout.Etcd = endpoint.String()
	data := filepath.Join(dir, "etcd")
	c.Etcd = &Process{Name: "etcd", Log: data + ".log", Args: []string{EtcdCommand, data, c.Layout.Etcd}}
	for i := range JobManagers {
		c.JobManagers = append(c.JobManagers, new(c.Layout.JobManager(i)))
	}
	for i := range TaskManagers {
		c.TaskManagers = append(c.TaskManagers, new(c.Layout.TaskManager(i)))
	}
	if err := c.launch(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *Cluster) launch(ctx context.Context) error {
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	command := []string{program}
	env := slices.DeleteFunc(os.Environ(), ofAnotherCluster)
	if err := c.Etcd.Launch(command, env); err != nil {
		return err
	}
	if err := c.await(ctx, func(context.Context) error { return Listens("unix", c.etcdSocket) }); err != nil {
		return err
	}
	for _, p := range slices.Concat(c.JobManagers, c.TaskManagers) {
		if err := p.Launch(command, env); err != nil {
			return err
		}
	}
	return c.AwaitReady(ctx)
}

// ofAnotherCluster reports whether an environment variable may lead daemons to the addresses or the
// folders of the user's real cluster. Those that a job needs to reach its input do not count.
func ofAnotherCluster(variable string) bool {
	name, ours := strings.CutPrefix(variable, "WEIR_")
	needed := []string{"S3_", "GS_", "AZURE_", "SECURITY_KERBEROS_", "TASKMANAGER_SECRETS_DIR=", "LOG_LEVEL="}
	return ours && !slices.ContainsFunc(needed, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// Listens returns an error unless a process accepts connections at the address.
func Listens(protocol, address string) error {
	conn, err := net.Dial(protocol, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// AwaitReady waits until each JobManager listens, and a leader has registered all TaskManagers.
func (c *Cluster) AwaitReady(ctx context.Context) error {
	return c.await(ctx, func(ctx context.Context) error {
		for _, address := range c.Layout.REST {
			if err := Listens("tcp", address); err != nil {
				return err
			}
		}
		o, err := c.Client.Overview(ctx)
		if err == nil && o.TaskManagers < TaskManagers {
			return fmt.Errorf("%d of %d TaskManagers have registered", o.TaskManagers, TaskManagers)
		}
		return err
	})
}

// await calls ready until it returns nil.
func (c *Cluster) await(ctx context.Context, ready func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	for {
		reason := ready(ctx)
		if err := c.Err(); err != nil || reason == nil {
			return err
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return fmt.Errorf("the local cluster is not ready: %w: %w", reason, context.Cause(ctx))
		}
	}
}

func (c *Cluster) processes() []*Process {
	return slices.Concat(c.TaskManagers, c.JobManagers, []*Process{c.Etcd})
}

// Err returns an error with the end of its log if a process has ended without an injury.
func (c *Cluster) Err() error {
	for _, p := range c.processes() {
		if last := p.current.Load(); last.hasEnded() && !last.killed.Load() {
			lines := strings.Split(strings.TrimSpace(p.Output()), "\n")
			tail := strings.Join(lines[max(0, len(lines)-3):], "\n")
			return fmt.Errorf("%s has ended unexpectedly: %v\n%s", p.Name, last.cmd.ProcessState, tail)
		}
	}
	return nil
}

// Leader returns the leading JobManager and its epoch.
func (c *Cluster) Leader(ctx context.Context) (*Process, uint64, error) {
	l, err := c.Client.Takeover(ctx) // only the leader responds to this
	if err != nil {
		return nil, 0, fmt.Errorf("find the leader: %w", err)
	}
	i := slices.Index(c.Layout.REST, l.RESTAddress)
	if i < 0 {
		return nil, 0, fmt.Errorf("the leader at %s is not a JobManager of the local cluster", l.RESTAddress)
	}
	return c.JobManagers[i], l.Epoch, nil
}

// TaskManager returns the TaskManager with this process id.
func (c *Cluster) TaskManager(pid int) (*Process, error) {
	for _, p := range c.TaskManagers {
		if p.PID() == pid {
			return p, nil
		}
	}
	return nil, fmt.Errorf("process %d is not a TaskManager of the local cluster", pid)
}

// Close ends all processes, and deletes the files that they have outside the cluster's folder.
func (c *Cluster) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	// A killed TaskManager would not wait for its workers, so they could still write files.
	running := slices.DeleteFunc(slices.Clone(c.TaskManagers), func(p *Process) bool { return !p.Running() })
	for _, p := range running {
		_ = p.Send(syscall.SIGTERM) // it may just have ended
	}
	for _, p := range running {
		select {
		case <-p.Ended():
		case <-ctx.Done():
		}
	}
	for _, p := range c.processes() {
		p.Close()
	}
	return RemoveSockets(c.Layout.Dir)
}

// RemoveSockets removes the temporary folders for sockets that killed daemons have left, which only
// their data folders link to. All daemons with a data folder below dir must have ended.
func RemoveSockets(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != "sockets" || e.Type() != fs.ModeSymlink {
			return nil // a folder that can't be read is no data folder
		}
		sockets, err := network.OpenSocketFolder(filepath.Dir(path))
		if err != nil {
			return err
		}
		return sockets.Close()
	})
}

// ServeEtcd runs an etcd with its data in dir until ctx is done. Its clients connect to the URL endpoint.
func ServeEtcd(ctx context.Context, dir, endpoint string) error {
	// StartEmbedded deposes the leader of the cluster with this id, so it is not that of the daemons.
	etcd, err := etcdha.StartEmbedded(ctx, dir, endpoint, etcdha.Options{ClusterID: EtcdCommand})
	if err != nil {
		return err
	}
	<-ctx.Done()
	return etcd.Close()
}

// AllRunning reports whether a job and all its vertices are RUNNING.
func AllRunning(j *api.Job) bool {
	waits := func(v api.Vertex) bool { return v.State != api.StateRunning }
	return j.State == api.StateRunning && !slices.ContainsFunc(j.Vertices, waits)
}
