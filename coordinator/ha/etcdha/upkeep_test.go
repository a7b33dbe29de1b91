package etcdha

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/proto/metapb"
)

// securedEtcd is an etcd with the users root, wide, who may use all keys, and narrow, who may use
// those of the cluster.
type securedEtcd struct {
	t       *testing.T
	address string
	root    *clientv3.Client
	// refusesStatus makes it refuse requests for its status, as etcd 3.6.0 to 3.6.11 do without the role root.
	refusesStatus atomic.Bool
	failsReads    atomic.Bool
}

func (e *securedEtcd) must(_ any, err error) {
	e.t.Helper()
	if err != nil {
		e.t.Fatal(err)
	}
}

func startSecured(t *testing.T) *securedEtcd {
	e, dir, ctx := &securedEtcd{t: t, address: servers.Addresses(t, 1)[0]}, t.TempDir(), t.Context()
	cfg, err := embeddedConfig(dir, "http://"+e.address, dir)
	e.must(cfg, err)
	cfg.BcryptCost, cfg.UnsafeNoFsync, cfg.AutoCompactionRetention = 4, true, "0"
	cfg.GRPCAdditionalServerOptions = []grpc.ServerOption{grpc.ChainUnaryInterceptor(
		func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
			if _, ok := request.(*etcdserverpb.StatusRequest); ok && e.refusesStatus.Load() {
				return nil, rpctypes.ErrGRPCPermissionDenied
			}
			if _, ok := request.(*etcdserverpb.RangeRequest); ok && e.failsReads.Load() {
				return nil, rpctypes.ErrGRPCCorrupt
			}
			return handle(ctx, request)
		})}
	server, err := embed.StartEtcd(cfg)
	e.must(server, err)
	t.Cleanup(server.Close)
	<-server.Server.ReadyNotify()
	admin := open(t, e.address).client
	for name, keys := range map[string][2]string{"root": {"\x00", "\x00"}, "wide": {"\x00", "\x00"}, "narrow": {"/weir/test/", "/weir/test0"}} {
		e.must(admin.RoleAdd(ctx, name))
		e.must(admin.RoleGrantPermission(ctx, name, keys[0], keys[1], clientv3.PermissionType(clientv3.PermReadWrite)))
		e.must(admin.UserAdd(ctx, name, "secret"))
		e.must(admin.UserGrantRole(ctx, name, name))
	}
	e.must(admin.AuthEnable(ctx))
	e.root = e.login("root").client
	return e
}

func (e *securedEtcd) login(user string) *Store {
	s, err := Open(Options{Endpoints: []string{e.address}, ClusterID: "test", Username: user, Password: "secret", DialTimeout: time.Minute, LeaseTTL: time.Hour})
	e.must(s, err)
	e.t.Cleanup(func() { s.Close() })
	return s
}

// lead returns a store of the user, and a function that writes and runs its upkeep twice. The second
// result must contain want, or be nil if want is empty.
func (e *securedEtcd) lead(user string) (s *Store, expect func(want string)) {
	s = e.login(user)
	lead, err := s.Campaign(e.t.Context(), &metapb.LeaderRecord{})
	e.must(lead, err)
	return s, func(want string) {
		e.t.Helper()
		for range 2 {
			e.must(nil, s.Commit(e.t.Context(), lead, ha.Txn{Puts: []ha.Entry{{Key: "k"}}}))
			err = s.Upkeep(e.t.Context())
		}
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			e.t.Errorf("the upkeep returns %v, want %q", err, want)
		}
	}
}

// TestRefusedCompaction checks that a refusal is reported for as long as nothing compacts the history.
func TestRefusedCompaction(t *testing.T) {
	for user, cause := range map[string]string{"wide": "refuses Weir's compaction", "narrow": "refuses to list them"} {
		t.Run(user, func(t *testing.T) {
			e, ctx := startSecured(t), t.Context()
			s, expect := e.lead(user)
			expect(cause)
			expect("etcdctl user grant-role " + user + " root")
			e.must(e.root.UserGrantRole(ctx, user, "root"))
			expect("")
			e.must(e.root.UserRevokeRole(ctx, user, "root"))
			expect(cause) // Weir's own compactions do not count

			e.must(e.root.Compact(ctx, s.revision.Load()))
			expect("")
			s.history.others.since = s.history.others.since.Add(-maxCompactionGap)
			expect(cause)
			e.must(e.root.Compact(ctx, s.revision.Load()))
			expect("")
		})
	}
}

// TestRefusedStatus checks that a refused status is reported, also beside a refused compaction.
func TestRefusedStatus(t *testing.T) {
	e := startSecured(t)
	e.refusesStatus.Store(true)
	s, expect := e.lead("wide")
	expect("refuses Weir's compaction")
	expect("refuses to report its size")
	e.must(e.root.Compact(t.Context(), s.revision.Load()))
	expect("refuses to report its size")
	e.refusesStatus.Store(false)
	expect("")
}

// A campaign that fails gives up its lease, which must not appear as the cause.
func TestCampaignReportsItsCause(t *testing.T) {
	e := startSecured(t)
	s := e.login("root")
	e.failsReads.Store(true)
	if _, err := s.Campaign(t.Context(), &metapb.LeaderRecord{}); !errors.Is(err, rpctypes.ErrCorrupt) {
		t.Errorf("the campaign returns %v", err)
	}
}

// TestKeptRevisions compacts at each revision in turn.
func TestKeptRevisions(t *testing.T) {
	e, ctx := startSecured(t), t.Context()
	s := e.login("narrow")
	const last = 20
	for range last - 1 {
		e.must(e.root.Put(ctx, "k", ""))
	}
	for want := int64(1); want <= last; want++ {
		e.must(e.root.Compact(ctx, want))
		for _, from := range []int64{0, want / 2, want} {
			if oldest, newest, err := s.keptRevisions(ctx, from); oldest != want || newest != last || err != nil {
				t.Errorf("from %d: revisions %d to %d, %v; want %d to %d", from, oldest, newest, err, want, last)
			}
		}
	}
}

// An etcd that compacts itself has nothing to compact while nobody writes.
func TestIdleEtcdIsNotReported(t *testing.T) {
	var c otherCompactions
	for _, step := range []struct {
		hour           time.Duration
		oldest, newest int64
		want           bool
	}{{0, 5, 5, true}, {24, 5, 5, true}, {25, 5, 9, true}, {26, 9, 12, true}, {28, 9, 20, true}, {30, 9, 30, false}} {
		if got := c.continueAt(time.Time{}.Add(step.hour*time.Hour), step.oldest, step.newest); got != step.want {
			t.Errorf("%+v: got %v", step, got)
		}
	}
}

func TestGrantRootQuotesTheUser(t *testing.T) {
	s := &Store{client: &clientv3.Client{Username: "it's $me"}}
	if got, want := s.grantRoot(), `run etcdctl user grant-role -- 'it'\''s $me' root`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// TestLoginAtSeveralMembers checks the errors of a login that goes to a member and to a closed port.
func TestLoginAtSeveralMembers(t *testing.T) {
	e := startSecured(t)
	o := Options{Endpoints: append(servers.Addresses(t, 1), e.address), ClusterID: "test", Username: "wide", Password: "wrong", DialTimeout: time.Hour}
	if _, err := Open(o); !refused(err) {
		t.Errorf("with a wrong password: %v", err)
	}
	o.Password = "secret"
	s, err := Open(o)
	e.must(s, err)
	defer s.Close()
	e.must(s.Changed(t.Context()))
}
