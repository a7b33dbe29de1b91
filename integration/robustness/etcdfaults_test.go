//go:build cluster && servers

package robustness

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha/etcdha"
	"github.com/weirstream/weir/integration/harness"
)

const etcdPassword = "secret of etcd"

// newClusterWithLogin returns a cluster that is not started, and a client of etcd's user root. The
// JobManagers log in as the user weir, who may read and write all keys but lacks the role root.
func newClusterWithLogin(t *testing.T, l layout) (*cluster, *clientv3.Client) {
	password := filepath.Join(harness.Folder(t), "password")
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(nil, os.WriteFile(password, []byte(etcdPassword), 0o600))
	l.directEtcd, l.late = true, true
	l.settings = []string{"high-availability.etcd.username=weir", "high-availability.etcd.password-file=" + password}
	c := newCluster(t, l)
	cli, ctx := c.etcd.cli(), t.Context()
	for _, name := range []string{"root", "weir"} {
		must(cli.RoleAdd(ctx, name))
		must(cli.RoleGrantPermission(ctx, name, "\x00", "\x00", clientv3.PermissionType(clientv3.PermReadWrite)))
		must(cli.UserAdd(ctx, name, etcdPassword))
		must(cli.UserGrantRole(ctx, name, name))
	}
	must(cli.AuthEnable(ctx))
	c.etcd.client = c.etcd.connect(clientv3.Config{Username: "root", Password: etcdPassword})
	return c, c.etcd.client
}

// TestEtcdDiskHangs lets the writes to one member's log hang. That member still responds to a request
// for its status. A store that is open, one that is opened then, and a takeover must use the others.
func TestEtcdDiskHangs(t *testing.T) {
	t.Parallel()
	for role, next := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c, root := newClusterWithLogin(t, layout{jobManagers: 2, members: 3})
			const sick = 0
			c.etcd.members[sick].Kill(t)
			disk := c.newMount(c.etcd.members[sick], filepath.Join(c.etcd.dirs[sick], "member", "wal"))
			c.etcd.members[sick].Start(t)
			c.etcd.moveLeader((sick + next) % 3)
			c.Start()
			id, _ := c.submitBeatJob()
			open := func() *etcdha.Store {
				s, err := etcdha.Open(etcdha.Options{Endpoints: c.etcd.clients, ClusterID: "test", Username: "root", Password: etcdPassword})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { s.Close() })
				return s
			}
			running := open()
			leader, _ := c.Leader()

			disk.hang()
			defer disk.heal()
			harness.Until(t, "only the member with the hanging disk serves no reads", func() bool {
				return !c.etcd.serves(sick) && c.etcd.serves(1) && c.etcd.serves(2)
			})
			if r, err := root.Status(t.Context(), c.etcd.clients[sick]); err != nil || r.Leader == 0 {
				t.Fatalf("the member does not look healthy: %v, %v", r, err)
			}
			if err := running.Upkeep(t.Context()); err != nil {
				t.Error(err)
			}
			for name, s := range map[string]*etcdha.Store{"open": running, "new": open()} {
				for i := range 9 {
					if _, err := s.Changed(t.Context()); err != nil {
						t.Fatalf("read %d of the %s store: %v", i, name, err)
					}
				}
			}
			c.JobManagers[leader].Kill(t)
			c.AwaitCheckpoints(id, 2)
		})
	}
}

// serves reports whether a member responds to a linearizable read.
func (s *etcdCluster) serves(member int) bool {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
	defer cancel()
	var err error
	s.through(member, func(cli *clientv3.Client) { _, err = cli.Get(ctx, "/") })
	return err == nil
}

// through calls f with the shared client, which uses only one member meanwhile.
func (s *etcdCluster) through(member int, f func(*clientv3.Client)) {
	s.client.SetEndpoints(s.clients[member])
	defer s.client.SetEndpoints(s.clients...)
	f(s.client)
}

// moveLeader makes a member etcd's leader.
func (s *etcdCluster) moveLeader(to int) {
	s.t.Helper()
	harness.Until(s.t, fmt.Sprintf("member %d leads", to), func() bool {
		from := s.leader()
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		defer cancel()
		target, err := s.client.Status(ctx, s.clients[to])
		if err == nil && from != to {
			s.through(from, func(cli *clientv3.Client) { _, _ = cli.MoveLeader(ctx, target.Header.MemberId) }) // the next round checks it
		}
		return err == nil && from == to
	})
}

// TestEtcdRefusesCompaction checks that describe, /readyz and a metric report that etcd refuses to
// compact its history, until the user has the role that the report names.
func TestEtcdRefusesCompaction(t *testing.T) {
	t.Parallel()
	c, root := newClusterWithLogin(t, layout{jobManagers: 1})
	c.Start()
	id, _ := c.submitBeatJob()
	const command = "etcdctl user grant-role weir root"
	reported := func(j *api.Job) bool {
		return slices.ContainsFunc(j.Warnings, func(e api.Event) bool { return strings.Contains(e.Text, command) })
	}
	get := func(path string) string {
		r, err := http.Get("http://" + c.REST[0] + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != http.StatusOK {
			t.Fatalf("%s: status %d, %v", path, r.StatusCode, err)
		}
		return string(b)
	}
	check := func(want bool, metric string) {
		t.Helper()
		for _, text := range []string{c.Must("describe", id).Stdout, get("/readyz?verbose")} {
			if strings.Contains(text, command) != want {
				t.Errorf("want the report: %v, got:\n%s", want, text)
			}
		}
		if !strings.Contains(get("/metrics"), "\n"+metric+"\n") {
			t.Errorf("the metrics lack %s", metric)
		}
	}
	c.AwaitJob(id, "reports the refusal", reported)
	check(true, "weir_ha_store_upkeep_failed 1")
	if _, err := root.UserGrantRole(t.Context(), "weir", "root"); err != nil {
		t.Fatal(err)
	}
	c.AwaitJob(id, "no longer reports the refusal", func(j *api.Job) bool { return !reported(j) })
	check(false, "weir_ha_store_upkeep_failed 0")
	if _, err := root.Get(t.Context(), "/", clientv3.WithRev(1)); err == nil {
		t.Error("the history is not compacted")
	}
}
