//go:build cluster && servers

package robustness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/coordinator/ha/etcdha"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/proto/metapb"
)

// submitBeatJob submits a job that writes a line for each record, and returns the job's id and an
// output file. The file shows the job's progress even when no JobManager responds.
func (c *cluster) submitBeatJob() (id, out string) {
	c.T.Helper()
	out = filepath.Join(c.Dir, "beats")
	id = c.Must("run", "-d", "-p", "2", "-D", "execution.checkpointing.interval=200ms", harness.Trouble(c.T), "--",
		"--mode", "beat", "--rate", "2000", "--n", "100000000", "--output", out).LastLine()
	c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(2))
	return id, out + "-0"
}

func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// awaitOutputGrowth waits until the job has appended more than 10,000 bytes to the file out.
func (c *cluster) awaitOutputGrowth(out string) {
	c.T.Helper()
	before := fileSize(out)
	harness.Until(c.T, "the job writes more output", func() bool { return fileSize(out) > before+10_000 })
}

// checkNoRestartAndCancel checks that a job is running and has never restarted, and then cancels
// it.
func (c *cluster) checkNoRestartAndCancel(id string) {
	c.T.Helper()
	if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Restarts != 0 {
		c.T.Errorf("%d restarts: %+v", j.Restarts, j.Failures)
	}
	c.Must("cancel", id)
}

// TestEtcdMember checks that a job keeps running and completing checkpoints when one of three etcd
// members is killed: first etcd's leader, and later a follower.
func TestEtcdMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{members: 3})
	id, out := c.submitBeatJob()
	for i := range 2 {
		n := c.etcd.leader()
		if i == 1 {
			n = (n + 1) % 3
		}
		c.etcd.members[n].Kill(t)
		c.AwaitCheckpoints(id, 3)
		c.awaitOutputGrowth(out)
		c.etcd.members[n].Start(t)
		c.etcd.leader()
	}
	c.checkNoRestartAndCancel(id)
	c.checkHistory()
}

// TestEtcdMemberHangs checks that a takeover succeeds while one member hangs behind a proxy, which
// keeps its connections alive.
func TestEtcdMemberHangs(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{members: 3})
	id, _ := c.submitBeatJob()
	leader, _ := c.Leader()
	member := c.etcd.members[(c.etcd.leader()+1)%3]
	member.Signal(t, syscall.SIGSTOP)
	defer member.Signal(t, syscall.SIGCONT)
	c.JobManagers[leader].Kill(t)
	c.AwaitCheckpoints(id, 2)
}

// TestEtcdQuorum takes etcd's quorum away for longer than the leader's lease. The JobManager must
// lose its leadership, so no checkpoint can complete, but the job must keep processing records.
// When etcd is back, a new leader must adopt the job and complete checkpoints again.
func TestEtcdQuorum(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{members: 3})
	id, out := c.submitBeatJob()
	old, epoch := c.Leader()
	for _, p := range c.etcd.members[:2] {
		p.Kill(t)
	}
	c.JobManagers[old].AwaitLog(t, "the leadership is lost: the lease was not renewed")
	c.awaitOutputGrowth(out)
	for _, p := range c.etcd.members[:2] {
		p.Start(t)
	}
	if r := c.AwaitTakeover(epoch); r.Restarted != 0 || r.Adopted == 0 {
		t.Errorf("unexpected takeover: %+v", r)
	}
	c.AwaitCheckpoints(id, 2)
	c.checkNoRestartAndCancel(id)
	c.checkHistory()
}

// TestEtcdCompacted checks that a standby JobManager can still take over after etcd has compacted
// the revisions that the standby missed while it was disconnected.
func TestEtcdCompacted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{jobManagers: 2})
	id, _ := c.submitBeatJob()
	old, epoch := c.Leader()
	c.etcdProxies[1-old][0].Cut(true)
	c.AwaitCheckpoints(id, 2)
	now, err := c.etcd.cli().Get(t.Context(), "/", clientv3.WithCountOnly())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.etcd.cli().Compact(t.Context(), now.Header.Revision); err != nil {
		t.Fatal(err)
	}
	c.etcdProxies[1-old][0].Heal()
	c.awaitStandby(1 - old)
	c.JobManagers[old].Kill(t)
	if r := c.AwaitTakeover(epoch); r.Restarted != 0 || r.Adopted == 0 {
		t.Errorf("unexpected takeover: %+v", r)
	}
	c.checkNoRestartAndCancel(id)
}

// TestEtcdNoSpace checks that a job keeps running while etcd is over its quota. Checkpoints must
// wait instead of failing, and must complete under the same leader once space has been freed.
func TestEtcdNoSpace(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{member: func(m *member) { m.Quota = 16 << 20 }})
	id, out := c.submitBeatJob()
	_, epoch := c.Leader()
	cli, junk := c.etcd.cli(), strings.Repeat("x", 1<<20)
	var err error
	for i := 0; err == nil; i++ {
		_, err = cli.Put(t.Context(), fmt.Sprintf("junk/%d", i), junk)
	}
	if !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Fatal(err)
	}
	harness.Until(t, "a checkpoint cannot be persisted", func() bool {
		for _, x := range c.journal.transactions() {
			if x.completesCheckpoint() && x.err != nil && strings.Contains(x.err.Error(), "database space exceeded") {
				return true
			}
		}
		return false
	})
	harness.Until(t, "/readyz says that etcd is full, and names the command to run", func() bool {
		r, err := http.Get("http://" + c.REST[0] + "/readyz?verbose")
		if err != nil {
			return false
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		return err == nil && r.StatusCode == http.StatusServiceUnavailable && strings.Contains(string(b), "etcdctl compaction")
	})
	c.AwaitJob(id, "waits for room in etcd", func(j *api.Job) bool {
		return slices.ContainsFunc(j.Waits, func(w api.Wait) bool {
			return w.Kind == api.KindHAStore && strings.Contains(w.Error, "etcdctl compaction")
		})
	})
	if r := harness.Begin(t, "-m", c.REST[0], "describe", id).Await(); r.Code != 0 || !strings.Contains(r.Stdout, "NOSPACE") {
		t.Errorf("describe does not say that etcd is full: %v", r)
	}
	c.awaitOutputGrowth(out)
	if j := c.AwaitJob(id, "runs", harness.IsRunning); j.Restarts != 0 || j.Checkpoints.Failed != 0 {
		t.Errorf("%d restarts, %d failed checkpoints: %+v", j.Restarts, j.Checkpoints.Failed, j.Failures)
	}
	gone, err := cli.Delete(t.Context(), "junk/", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cli.Compact(t.Context(), gone.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	if _, err := cli.Defragment(t.Context(), c.etcd.clients[0]); err != nil {
		t.Fatal(err)
	}
	if _, err := cli.AlarmDisarm(t.Context(), &clientv3.AlarmMember{}); err != nil {
		t.Fatal(err)
	}
	c.AwaitCheckpoints(id, 2)
	if _, now := c.Leader(); now != epoch {
		t.Errorf("the leader's epoch is %d, want %d", now, epoch)
	}
	c.checkNoRestartAndCancel(id)
}

// copyFolder copies the files of a folder.
func copyFolder(t *testing.T, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

// TestEtcdWentBack replaces etcd's data folder with an older copy. It checks that every JobManager
// refuses to lead and exits with STORE_WENT_BACK, until the user accepts the rollback by moving the
// restore guard file away.
func TestEtcdWentBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{jobManagers: 2})
	id, out := c.submitBeatJob()
	backup := filepath.Join(c.Dir, "backup")
	etcd := c.etcd.members[0]
	etcd.Kill(t)
	copyFolder(t, c.etcd.dirs[0], backup)
	etcd.Start(t)
	c.AwaitCheckpoints(id, 3)
	etcd.Kill(t)
	if err := os.RemoveAll(c.etcd.dirs[0]); err != nil {
		t.Fatal(err)
	}
	copyFolder(t, backup, c.etcd.dirs[0])
	etcd.Start(t)
	old := -1
	harness.Until(t, "the leader exits", func() bool {
		for i, p := range c.JobManagers {
			if !p.Running() {
				old = i
			}
		}
		return old >= 0
	})
	refused := func(p *harness.Process) {
		t.Helper()
		if code := p.Await(t); code != 4 || !strings.Contains(p.Output(), "STORE_WENT_BACK") ||
			!strings.Contains(p.Output(), "mv ") {
			t.Errorf("%s exited with code %d:\n%s", p.Name, code, p.Output())
		}
	}
	refused(c.JobManagers[old])
	refused(c.JobManagers[1-old]) // the standby exits when it wins the election
	c.JobManagers[old].Start(t)
	refused(c.JobManagers[old])
	c.awaitOutputGrowth(out) // the job keeps running, which gives the user time to react
	guard := filepath.Join(c.Dir, "ha", "mark-weir.json")
	if err := os.Rename(guard, guard+".forgotten"); err != nil {
		t.Fatal(err)
	}
	c.JobManagers[old].Start(t)
	c.AwaitTaskManagers(len(c.TaskManagers)) // they register, and drop the tasks of another incarnation
}

// TestEtcdRestored backs up etcd, cancels a job, and restores the backup with a revision bump, as
// etcd's manual recommends. It checks that the JobManager detects the rollback and that the
// cancelled job does not run again. In one case the JobManager runs during the restore, and in the
// other it starts afterwards.
func TestEtcdRestored(t *testing.T) {
	t.Parallel()
	for name, lives := range map[string]bool{"the JobManager lives": true, "the JobManager was killed": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, layout{jobManagers: 1, directEtcd: true})
			id, out := c.submitBeatJob()
			backup := c.etcd.save()
			c.Must("cancel", id)
			c.AwaitJob(id, "is CANCELED", func(j *api.Job) bool { return j.State == api.StateCanceled })
			manager := c.JobManagers[0]
			if !lives {
				c.awaitRestoreGuard()
				manager.Kill(t)
			}
			before := fileSize(out)
			c.etcd.restore(backup)
			if !lives {
				manager.Start(t)
			}
			if code := manager.Await(t); code != 4 || !strings.Contains(manager.Output(), "STORE_WENT_BACK") {
				t.Errorf("the JobManager exited with code %d:\n%s", code, manager.Output())
			}
			if now := fileSize(out); now != before {
				t.Errorf("the cancelled job has written %d more bytes", now-before)
			}
		})
	}
}

// awaitRestoreGuard waits until the restore guard, a file in the storage folder that is used to
// detect a rollback of etcd, covers the latest change of the HA metadata.
func (c *cluster) awaitRestoreGuard() {
	c.T.Helper()
	r, err := c.etcd.cli().Get(c.T.Context(), "/weir/weir/changes")
	if err != nil || len(r.Kvs) != 1 {
		c.T.Fatal(r, err)
	}
	harness.Until(c.T, "the restore guard covers the latest change", func() bool {
		m, err := ha.OpenGuard(filepath.Join(c.Dir, "ha"), "weir").Read()
		return err == nil && m != nil && m.Changed >= uint64(r.Kvs[0].ModRevision)
	})
}

// TestEtcdFrozen checks that a JobManager's leadership survives while each etcd member in turn is
// suspended for longer than the lease.
func TestEtcdFrozen(t *testing.T) {
	t.Parallel()
	s := startEtcd(t, harness.Folder(t), 3, nil)
	s.leader()
	// Two thirds of the lease must cover an election in etcd, which takes up to 4 s after a split vote.
	const lease = 9 * time.Second
	o, err := etcdha.Open(etcdha.Options{Endpoints: s.clients, ClusterID: "test", LeaseTTL: lease})
	if err != nil {
		t.Fatal(err)
	}
	defer o.Close()
	for i, m := range s.members {
		var lead ha.Leadership
		harness.Until(t, "the campaign is won", func() bool {
			lead, err = o.Campaign(t.Context(), &metapb.LeaderRecord{Process: "p"})
			return err == nil
		})
		m.Signal(t, syscall.SIGSTOP)
		select {
		case <-lead.Lost():
			t.Errorf("with member %d frozen the leadership is lost", i)
		case <-time.After(lease + 2*time.Second):
		}
		m.Signal(t, syscall.SIGCONT)
		// A member that led etcd may revoke the lease when it wakes up, before it notices that it was
		// replaced. So each round has its own lease, and this one may not exist any more.
		_ = lead.Resign(t.Context())
		s.leader()
	}
}

// TestEtcdSecondCluster starts a JobManager of a second cluster with the same cluster id and the
// same etcd. That JobManager must exit with OTHER_CLUSTER, without disturbing the first cluster.
func TestEtcdSecondCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{jobManagers: 1})
	id, _ := c.submitBeatJob()
	ports := servers.Addresses(t, 2)
	other := c.NewProcess("other",
		[]string{"jobmanager", "--rest", ports[0], "--rpc", ports[1], "--data", filepath.Join(c.Dir, "other"), "--etcd",
			c.etcd.clients[0]})
	other.Start(t)
	if code := other.Await(t); code != 4 || !strings.Contains(other.Output(), "OTHER_CLUSTER") ||
		!strings.Contains(other.Output(), "--cluster-id") {
		t.Errorf("the second cluster's JobManager exited with code %d:\n%s", code, other.Output())
	}
	c.AwaitCheckpoints(id, 1)
	c.checkNoRestartAndCancel(id)
	c.checkHistory()
}

// TestEtcdEdited corrupts a job's metadata in etcd, adds unknown keys, and kills the leader. It
// checks that the next leader reports which entry it cannot read, and adopts the other job.
func TestEtcdEdited(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{jobManagers: 2, slots: 2})
	good, out := c.submitBeatJob()
	broken := c.SubmitCount(20_000)
	c.AwaitJob(broken, "has checkpoints", harness.HasCheckpoint(2))
	old, epoch := c.Leader()
	for key, value := range map[string]string{
		"jobs/" + broken + "/incarnation": "\xff\xff", "jobs/nonsense": "x", "jobs/" + broken + "/unheard-of": "y",
		"disposals/z": "\x01", "jobs//graph": "",
	} {
		if _, err := c.etcd.cli().Put(t.Context(), "/weir/weir/"+key, value); err != nil {
			t.Fatal(err)
		}
	}
	c.JobManagers[old].Kill(t)
	r := c.AwaitTakeover(epoch)
	if r.Jobs != 1 || r.Restarted != 0 || r.Adopted == 0 {
		t.Errorf("unexpected takeover: %+v", r)
	}
	c.awaitOutputGrowth(out)
	if s := c.Run("describe", broken); s.Code != 4 || !strings.Contains(s.Stderr, "JOB_UNREADABLE") ||
		!strings.Contains(s.Stderr, "incarnation") {
		t.Errorf("describe: %v", s)
	}
	// Corrupt the cluster's own entry. A JobManager that starts now must report the damage, and
	// become a standby once the entry is repaired.
	was, err := c.etcd.cli().Get(t.Context(), "/weir/weir/cluster")
	if err != nil || len(was.Kvs) != 1 {
		t.Fatal(was, err)
	}
	if _, err := c.etcd.cli().Put(t.Context(), "/weir/weir/cluster", "\xff"); err != nil {
		t.Fatal(err)
	}
	c.JobManagers[old].Start(t)
	c.JobManagers[old].AwaitLog(t, "decode cluster metadata")
	if _, err := c.etcd.cli().Put(t.Context(), "/weir/weir/cluster", string(was.Kvs[0].Value)); err != nil {
		t.Fatal(err)
	}
	c.awaitStandby(old)
	c.AwaitCheckpoints(good, 1)
	c.checkNoRestartAndCancel(good)
}

// TestEtcdSecured checks that a failover works with an etcd that requires client certificates and
// passwords.
func TestEtcdSecured(t *testing.T) {
	t.Parallel()
	dir := harness.Folder(t)
	cert, key := harness.Certificate(t, dir)
	password := filepath.Join(dir, "password")
	if err := os.WriteFile(password, []byte("secret of etcd\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	access := []string{"high-availability.etcd.tls.ca-file=" + cert, "high-availability.etcd.tls.cert-file=" + cert,
		"high-availability.etcd.tls.key-file=" + key,
		"high-availability.etcd.username=weir", "high-availability.etcd.password-file=" + password}
	c := newCluster(t, layout{jobManagers: 2, directEtcd: true, late: true, settings: access,
		member: func(m *member) { m.Cert, m.Key, m.CA = cert, key, cert }})
	cli := c.etcd.connect(clientv3.Config{TLS: clientTLS(t, cert, key)})
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	role := func(name, user, pw, from, to string) {
		t.Helper()
		_, err := cli.RoleAdd(ctx, name)
		must(err)
		_, err = cli.RoleGrantPermission(ctx, name, from, to, clientv3.PermissionType(clientv3.PermReadWrite))
		must(err)
		_, err = cli.UserAdd(ctx, user, pw)
		must(err)
		_, err = cli.UserGrantRole(ctx, user, name)
		must(err)
	}
	role("root", "root", "root of etcd", "\x00", "\x00")
	role("weir", "weir", "secret of etcd", "/weir/weir/", clientv3.GetPrefixRangeEnd("/weir/weir/"))
	_, err := cli.AuthEnable(ctx)
	must(err)
	c.Start()
	id := c.SubmitCount(50_000)
	_, epoch := c.Leader()
	c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	old, _ := c.Leader()
	c.JobManagers[old].Kill(t)
	if r := c.AwaitTakeover(epoch); r.Restarted != 0 || r.Adopted == 0 {
		t.Errorf("unexpected takeover: %+v", r)
	}
	c.FinishCountAfter(id, 0)
	// A JobManager with a wrong password or without a certificate must report the problem.
	ports := servers.Addresses(t, 2)
	stranger := func(name string, settings ...string) *harness.Process {
		args := []string{"jobmanager", "--rest", ports[0], "--rpc", ports[1], "--data", filepath.Join(c.Dir, name),
			"--etcd", c.etcd.clients[0]}
		for _, s := range settings {
			args = append(args, "-D", s)
		}
		p := c.NewProcess(name, args)
		p.Start(t)
		t.Cleanup(p.Close)
		return p
	}
	if err := os.WriteFile(password, []byte("of somebody else"), 0o600); err != nil {
		t.Fatal(err)
	}
	p := stranger("wrong", access...)
	if code := p.Await(t); code != 1 || !strings.Contains(p.Output(), "authentication failed") {
		t.Errorf("with a wrong password, the JobManager exited with code %d:\n%s", code, p.Output())
	}
	p = stranger("plain")
	p.AwaitLog(t, "cannot campaign for the leadership")
}
