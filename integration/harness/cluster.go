package harness

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha/etcdha"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/app/localcluster"
)

// Layout describes the processes of a Cluster. If neither Etcd nor InStorage is set, the JobManager
// keeps the HA metadata in its embedded etcd.
type Layout struct {
	JobManagers  int // number of JobManagers; 0 means 1
	TaskManagers int
	Slots        int      // slots per TaskManager; 0 means 1
	Memory       string   // memory per TaskManager, including its workers; "" means 512m
	OwnHosts     bool     // each TaskManager has a loopback address of its own, and so counts as a host
	Etcd         bool     // keep HA metadata in an etcd that runs in the test's process
	InStorage    bool     // keep HA metadata in the storage folder
	Storage      string   // location of the storage folder with InStorage; "" means Cluster.Storage
	Settings     []string // key=value settings for all daemons
	Env          []string // extra environment variables for all daemons and commands
	Late         bool     // if set, NewCluster leaves it to the test to start the processes
}

// LongTimeouts are the default settings of a Cluster. The timeouts are so long that an overloaded
// machine does not cause a job to restart.
var LongTimeouts = []string{"heartbeat.timeout=1min", "high-availability.adoption-timeout=2min"}

// longStallTimeout belongs to LongTimeouts. The daemons of earlier releases refuse it, so it is an
// environment variable that Process.Start leaves out for them. Layout.Settings overrides it.
const longStallTimeout = "WEIR_JOBMANAGER_STALL_TIMEOUT=2min"

// ShortTimeouts is a value for Layout.Settings, for a test that waits until a timeout has expired.
var ShortTimeouts = []string{"heartbeat.timeout=5s", "high-availability.adoption-timeout=6s"}

// Cluster is a set of daemons that belongs to one test.
type Cluster struct {
	T            testing.TB
	Dir          string // contains the logs and data folders of the daemons
	JobManagers  []*Process
	TaskManagers []*Process
	REST, RPC    []string // the JobManagers' addresses, indexed like JobManagers
	Client       *client.Client
	CLI          string   // weir binary for Begin, Run and Must; "" means this checkout's
	Env          []string // extra environment variables for commands and NewProcess

	// holds maps the id of a count job to its hold file. The job does not finish while that file
	// exists.
	holds map[string]string
}

// NewEmptyCluster returns a cluster without processes, for tests that write the command lines of
// the daemons themselves. Processes that they add to the cluster are killed at the end of the test.
func NewEmptyCluster(t testing.TB) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: Folder(t), holds: map[string]string{}}
	t.Cleanup(c.Close)
	return c
}

// NewCluster starts a cluster and waits until all its slots are registered, unless l.Late is set.
func NewCluster(t testing.TB, l Layout) *Cluster {
	t.Helper()
	c := NewEmptyCluster(t)
	n := max(1, l.JobManagers)
	addresses := servers.Addresses(t, 2*n)
	c.REST, c.RPC, c.Env = addresses[:n:n], addresses[n:], l.Env
	c.Client = c.NewClient(c.REST...)
	defaults := slices.DeleteFunc(slices.Clone(LongTimeouts), func(d string) bool {
		key, _, _ := strings.Cut(d, "=")
		return slices.ContainsFunc(l.Settings, func(s string) bool { return strings.HasPrefix(s, key+"=") })
	})
	daemons := localcluster.Layout{
		Dir: c.Dir, REST: c.REST, RPC: c.RPC, Slots: max(1, l.Slots), Memory: l.Memory,
		Settings: append(defaults, l.Settings...),
	}
	if l.OwnHosts {
		var err error
		if daemons.Hosts, err = localcluster.LoopbackHosts(l.TaskManagers); err != nil {
			t.Fatal(err)
		}
	}
	switch {
	case l.Etcd:
		daemons.Etcd, daemons.Storage = StartEtcd(t, filepath.Join(c.Dir, "etcd")), c.Storage()
		t.Cleanup(c.Close) // the daemons must end before etcd
	case l.InStorage:
		daemons.Storage = cmp.Or(l.Storage, c.Storage())
	}
	for i := range n {
		c.JobManagers = append(c.JobManagers, &Process{Process: daemons.JobManager(i)})
	}
	for i := range l.TaskManagers {
		c.TaskManagers = append(c.TaskManagers, &Process{Process: daemons.TaskManager(i)})
	}
	for _, p := range slices.Concat(c.JobManagers, c.TaskManagers) {
		p.Env = append([]string{longStallTimeout}, c.Env...)
	}
	if !l.Late {
		c.Start()
		c.awaitStandbys()
	}
	return c
}

// awaitStandbys waits until each JobManager accepts REST connections. A standby may start after the
// leader has registered all TaskManagers.
func (c *Cluster) awaitStandbys() {
	c.T.Helper()
	if len(c.REST) == 1 {
		return
	}
	for _, address := range c.REST {
		Until(c.T, "a JobManager listens at "+address, func() bool {
			return localcluster.Listens("tcp", address) == nil
		})
	}
}

// StartEtcd runs an etcd in this process until the end of the test, and returns its endpoint.
func StartEtcd(t testing.TB, dir string) string {
	t.Helper()
	address := servers.Addresses(t, 1)[0]
	e, err := etcdha.StartEmbedded(context.Background(), dir, "http://"+address, etcdha.Options{ClusterID: "test"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Errorf("stop etcd: %v", err)
		}
	})
	return address
}

// Storage returns the folder that the JobManagers use as high-availability.storageDir if
// Layout.Etcd or Layout.InStorage is set.
func (c *Cluster) Storage() string { return filepath.Join(c.Dir, "ha") }

// NewProcess returns a weir process that logs to the cluster's folder. It neither starts the
// process nor adds it to the cluster.
func (c *Cluster) NewProcess(name string, args []string) *Process {
	return &Process{Name: name, Log: filepath.Join(c.Dir, name+".log"), Args: args, Env: c.Env}
}

// NewClient returns a REST client for the JobManagers at the given addresses.
func (c *Cluster) NewClient(addresses ...string) *client.Client {
	c.T.Helper()
	cl, err := client.New(client.Options{Address: strings.Join(addresses, ","), Wait: Patience})
	if err != nil {
		c.T.Fatal(err)
	}
	return cl
}

// Without returns a copy of c whose client and commands are not given the address of the JobManager
// with the given index. The copy shares its processes with c.
func (c *Cluster) Without(jobManager int) *Cluster {
	view := *c
	view.REST = slices.Delete(slices.Clone(c.REST), jobManager, jobManager+1)
	view.Client = c.NewClient(view.REST...)
	return &view
}

// Start starts all daemons and waits until a leader has registered all TaskManagers.
func (c *Cluster) Start() {
	c.T.Helper()
	for _, p := range slices.Concat(c.JobManagers, c.TaskManagers) {
		p.Start(c.T)
	}
	c.AwaitTaskManagers(len(c.TaskManagers))
}

// Close kills all daemons. Workers die with their TaskManager.
func (c *Cluster) Close() {
	for _, p := range slices.Concat(c.TaskManagers, c.JobManagers) {
		p.Close()
	}
}

// AwaitSlots waits until a leader has at least n slots.
func (c *Cluster) AwaitSlots(n int) {
	c.T.Helper()
	c.awaitOverview(fmt.Sprintf("a leader has %d slots", n), func(o api.Overview) bool { return o.SlotsTotal >= n })
}

// AwaitTaskManagers waits until a leader has at least n TaskManagers.
func (c *Cluster) AwaitTaskManagers(n int) {
	c.T.Helper()
	c.awaitOverview(fmt.Sprintf("a leader has %d TaskManagers", n), func(o api.Overview) bool { return o.TaskManagers >= n })
}

// awaitOverview polls the leader's cluster overview until holds returns true. It fails the test
// early if the cluster has a single JobManager and that process has exited.
func (c *Cluster) awaitOverview(description string, holds func(api.Overview) bool) {
	c.T.Helper()
	Until(c.T, description, func() bool {
		if p := c.JobManagers[0]; len(c.JobManagers) == 1 && !p.Running() {
			c.T.Fatalf("%s has ended:\n%s", p.Name, p.Output())
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		o, err := c.Client.Overview(ctx)
		return err == nil && holds(o)
	})
}

// Begin starts a weir command in the background and passes it the addresses of all JobManagers.
func (c *Cluster) Begin(args ...string) *Command {
	c.T.Helper()
	program := c.CLI
	if program == "" {
		program = Weir(c.T)
	}
	cmd := exec.Command(program, append([]string{"-m", strings.Join(c.REST, ",")}, args...)...)
	cmd.Env = c.Env
	return BeginProgram(c.T, Root, cmd, append([]string{"weir"}, args...)...)
}

// Run is like Begin, but waits for the command to exit and returns its result.
func (c *Cluster) Run(args ...string) Result {
	c.T.Helper()
	return c.Begin(args...).Await()
}

// Must is like Run, but fails the test unless the exit code is 0.
func (c *Cluster) Must(args ...string) Result {
	c.T.Helper()
	r := c.Run(args...)
	if r.Code != 0 {
		c.T.Fatalf("weir %s: %v", strings.Join(args, " "), r)
	}
	return r
}
