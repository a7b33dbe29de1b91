//go:build cluster && servers

package robustness

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
)

// layout describes the cluster that newCluster creates.
type layout struct {
	jobManagers, taskManagers, slots int // the defaults are 3, 2 and 1
	members                          int // the number of etcd members; the default is 1
	settings                         []string
	member                           func(*member)
	directEtcd                       bool // JobManagers connect to etcd without proxies and recorders
	env                              []string
	late                             bool // the test starts the JobManagers and TaskManagers itself
	disk                             int  // if not 0, high-availability.storageDir gets a file system of this many MiB
	local                            int  // if not 0, each TaskManager's data folder gets a file system of this many MiB
	separateHosts                    bool // each TaskManager runs in its own network namespace
	copies                           bool // jobs keep standby copies; this needs separateHosts
	shortTimeouts                    bool // the test waits until a heartbeat or an adoption times out
	// mounted is a folder, relative to high-availability.storageDir, of which each daemon gets its own
	// mount. With "" there is none.
	mounted string
	// ha is the value of high-availability.type. If it is empty, the test starts an etcd cluster
	// and the JobManagers use that.
	ha string
}

// cluster is a Weir cluster into which a test can inject faults. Its connections pass through
// proxies. For TaskManager t, JobManager j and etcd member m, the path is:
//
//	TaskManager t ── rpcProxies[t][j] ── JobManager j ── etcdProxies[j][m] ── recorder ── etcd member m
type cluster struct {
	*harness.Cluster
	etcd        *etcdCluster
	journal     *journal
	etcdProxies [][]*servers.Proxy
	rpcProxies  [][]*servers.Proxy
	disk        *disk                       // holds high-availability.storageDir; nil if that is an ordinary folder
	local       []*disk                     // hold the TaskManagers' data folders; an element is nil if mounting failed
	hosts       *hosts                      // the TaskManagers' network namespaces; nil if they have none
	mounts      map[*harness.Process]*mount // by daemon; nil without layout.mounted
}

// newCluster creates a harness.Cluster and adds the disks, etcd members, proxies and hosts that l
// describes. It starts the cluster unless l.late is set.
func newCluster(t testing.TB, l layout) *cluster {
	t.Helper()
	if l.shortTimeouts {
		l.settings = slices.Concat(harness.ShortTimeouts, l.settings)
	}
	c := &cluster{journal: &journal{}, Cluster: harness.NewCluster(t, harness.Layout{
		JobManagers: cmp.Or(l.jobManagers, 3), TaskManagers: cmp.Or(l.taskManagers, 2), Slots: l.slots,
		Settings: l.settings, Env: l.env, Late: true,
	})}
	if l.disk > 0 {
		c.disk = newDisk(t, c.Storage(), l.disk)
	}
	if l.ha == "" {
		c.etcd = startEtcd(t, c.Dir, cmp.Or(l.members, 1), l.member)
	}
	recorded := l.ha == "" && !l.directEtcd
	// checkHistory needs the whole history. JobManagers do not compact an etcd that contains keys
	// of other applications, so add such a key.
	if recorded {
		if _, err := c.etcd.cli().Put(t.Context(), "/of-others", ""); err != nil {
			t.Fatal(err)
		}
	}
	for i, p := range c.JobManagers {
		store := "-Dhigh-availability.type=" + l.ha
		if recorded {
			store = "--etcd=" + c.recordEtcd(i)
		} else if l.ha == "" {
			store = "--etcd=" + strings.Join(c.etcd.clients, ",")
		}
		p.Args = append(p.Args, store, "-D", "high-availability.storageDir="+c.Storage())
	}
	if l.separateHosts {
		c.hosts = newHosts(t, len(c.TaskManagers))
	}
	for i, p := range c.TaskManagers {
		p.Args[slices.Index(p.Args, "--jobmanager")+1] = c.proxyJobManagers()
		if l.local > 0 {
			c.local = append(c.local, newDisk(t, filepath.Join(c.Dir, p.Name), l.local))
		}
		if c.hosts != nil {
			p.Under, p.Args = c.hosts.wrapper(i), append(p.Args, "--host", c.hosts.address(i), "--insecure-no-auth")
		}
	}
	t.Cleanup(c.Close)   // the daemons must end before their disks, hosts and proxies
	if l.mounted != "" { // mounts end before the daemons, which can't be killed while they wait for one
		c.mounts = map[*harness.Process]*mount{}
		for _, p := range slices.Concat(c.JobManagers, c.TaskManagers) {
			c.mounts[p] = c.newMount(p, filepath.Join(c.Storage(), l.mounted))
		}
	}
	if !l.late {
		c.Start()
	}
	return c
}

// recordEtcd puts a proxy and a recorder between a JobManager and each etcd member. It returns the
// endpoints for that JobManager.
func (c *cluster) recordEtcd(jobManager int) string {
	var endpoints []string
	var row []*servers.Proxy
	for _, target := range c.etcd.clients {
		p := servers.NewProxy(c.T, newRecorder(c.T, c.journal, jobManager, target).listen)
		row, endpoints = append(row, p), append(endpoints, p.Address())
	}
	c.etcdProxies = append(c.etcdProxies, row)
	return strings.Join(endpoints, ",")
}

// proxyJobManagers puts a proxy between the next TaskManager and each JobManager. It returns the
// addresses for that TaskManager.
func (c *cluster) proxyJobManagers() string {
	host := "127.0.0.1"
	if c.hosts != nil {
		host = c.hosts.outsideAddress()
	}
	var addresses []string
	var row []*servers.Proxy
	for _, target := range c.RPC {
		p := servers.NewProxyOn(c.T, host, target)
		row, addresses = append(row, p), append(addresses, p.Address())
	}
	c.rpcProxies = append(c.rpcProxies, row)
	return strings.Join(addresses, ",")
}

// hasRestarts returns the condition that a job is running and has restarted at least n times.
func hasRestarts(n int) func(*api.Job) bool {
	return func(j *api.Job) bool { return harness.IsRunning(j) && j.Restarts >= n }
}

// awaitNewLeader waits until there is a leader with a later epoch than the given one, and returns
// the new epoch. It sends no requests to the JobManager with index old.
func (c *cluster) awaitNewLeader(old int, epoch uint64) (next uint64) {
	c.T.Helper()
	rest := c.Without(old)
	harness.Until(c.T, "another JobManager leads", func() bool {
		l, err := rest.Client.Leader(context.Background())
		next = l.Epoch
		return err == nil && l.Epoch > epoch
	})
	return next
}

// awaitStandby waits until the given JobManager reports that another JobManager is the leader.
func (c *cluster) awaitStandby(manager int) {
	c.T.Helper()
	harness.Until(c.T, fmt.Sprintf("JobManager %d is a standby", manager), func() bool {
		return servers.LeaderNamedBy(c.REST[manager]) != ""
	})
}
