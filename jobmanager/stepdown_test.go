package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/loop"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// pair is a cluster of two JobManagers that runs testJob. Its TaskManager can use all stores.
type pair struct {
	first, second *member
	tm            *scriptedTM
	network       *world   // connects tm to the leader
	waiting       sync.Map // the LeaderRecords of the standbys
	elections     atomic.Int64
	healed        chan struct{} // closed to end the calls that hang
}

// member is a JobManager of a pair, and its view of the HA store.
type member struct {
	*world
	*ha.Memory
	pair   *pair
	broken sync.Map // errors by operation
}

// errHang makes an operation hang whatever its context says, as in a mount.
var errHang = errors.New("hang")

func (m *member) inject(op string) error {
	v, _ := m.broken.Load(op)
	if v == errHang {
		<-m.pair.healed
	}
	err, _ := v.(error)
	return err
}

// sicken makes an operation of this JobManager return err from now on.
func (m *member) sicken(op string, err error) {
	m.broken.Store(op, err)
	if op == "storage" {
		synctest.Wait()
		m.manager.probes.Join(m.dir, func() error { return m.inject(op) })
	}
}

func (m *member) Campaign(ctx context.Context, self *metapb.LeaderRecord) (ha.Leadership, error) {
	m.pair.waiting.Store(self, true)
	defer m.pair.waiting.Delete(self)
	lead, err := m.Memory.Campaign(ctx, self)
	if err == nil {
		m.pair.elections.Add(1)
		m.pair.network.rpc.Store(m.rpc.Load())
	}
	return lead, err
}

func (m *member) Candidates(ctx context.Context) ([]*metapb.LeaderRecord, error) {
	all, err := m.Memory.Candidates(ctx)
	for r := range m.pair.waiting.Range {
		all = append(all, r.(*metapb.LeaderRecord))
	}
	return all, err
}

func (m *member) List(ctx context.Context, prefix string) ([]ha.Entry, error) {
	if err := m.inject("takeover"); err != nil {
		return nil, err
	}
	return m.Memory.List(ctx, prefix)
}

func (m *member) Commit(ctx context.Context, lead ha.Leadership, t ha.Txn) error {
	if err := m.inject("transaction"); err != nil {
		return err
	}
	return m.Memory.Commit(ctx, lead, t)
}

// memberStore is a member's view of a checkpoint folder.
type memberStore struct {
	objstore.Store
	m *member
}

func (s memberStore) Create(ctx context.Context, name string) (objstore.Writer, error) {
	if err := s.m.inject("write"); err != nil {
		return nil, err
	}
	return s.Store.Create(ctx, name)
}

func (p *pair) start(w *world, name string) *member {
	m := &member{world: w, Memory: w.store, pair: p}
	w.prepare = func(jm *JobManager) {
		jm.timedStore.HA, jm.cfg.WatchStorage, jm.cfg.HAAddress = m, true, "etcd:2379"
		jm.cfg.Self.Process, jm.cfg.Self.RpcAddress, jm.cfg.Self.RestAddress = name, name+":6123", name+":8081"
		jm.stores = func(folder string) (objstore.Store, error) {
			if err := m.inject("open"); err != nil {
				return nil, err
			}
			s, err := objstore.Parse(folder)
			return memberStore{s, m}, err
		}
	}
	w.startManager()
	return m
}

// inPair runs test in a pair whose first member leads. Both members must stop while their calls hang.
func inPair(t *testing.T, test func(t *testing.T, p *pair)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		store, network := ha.NewMemory(), &world{t: t}
		p := &pair{healed: make(chan struct{}), network: network}
		defer close(p.healed)
		p.first = p.start(&world{t: t, dir: dir, store: store}, "first")
		defer p.first.stopManager()
		p.second = p.start(&world{t: t, dir: dir, store: store}, "second")
		defer p.second.stopManager()
		p.tm = network.joinReporting("tm1")
		defer p.tm.leave()
		p.first.mustSubmit("execution.checkpointing.interval=10 s")
		p.first.checkpoints(1)
		test(t, p)
	})
}

// mustAdopt checks that m leads and completes a checkpoint within a minute, and that nothing restarts.
func (m *member) mustAdopt() {
	m.t.Helper()
	began := time.Now()
	m.until("the healthy JobManager leads", m.manager.Leads)
	m.checkpoints(m.view().Checkpoints.Completed + 1)
	if took := time.Since(began); took < 30*time.Second || took > time.Minute { // virtual time
		m.t.Errorf("the next checkpoint has completed after %v", took)
	}
	if tm := m.pair.tm; tm.saw("deploy") != 1 {
		m.t.Errorf("the TaskManager received %q", tm.commands())
	}
}

func (m *member) waitOf(kind string) api.Wait {
	m.t.Helper()
	waits := m.view().Waits
	i := slices.IndexFunc(waits, func(w api.Wait) bool { return w.Kind == kind })
	if i < 0 {
		m.t.Fatalf("the job waits for %+v, not for the %s", waits, kind)
	}
	return waits[i]
}

func TestSickLeaderStepsDown(t *testing.T) {
	for _, c := range []struct {
		op      string
		err     error
		elected bool // the fault begins on a standby, which then is elected
	}{
		{"write", errHang, false}, {"write", syscall.EROFS, false},
		{"transaction", errHang, false}, {"transaction", ha.ErrUnknown, false},
		{"storage", errHang, false},
		{"open", errHang, true}, {"open", syscall.ESTALE, true}, {"takeover", errHang, true},
	} {
		t.Run(fmt.Sprint(c.op, " ", c.err), func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				sick, healthy := p.first, p.second
				if c.elected {
					sick, healthy = healthy, sick
				}
				sick.sicken(c.op, c.err)
				if c.elected {
					healthy.stopManager()
					synctest.Wait()
					healthy.startManager()
				}
				healthy.mustAdopt()
				if n := sick.logged("stepping down"); n != 1 || sick.manager.Leads() {
					t.Errorf("the sick JobManager has stepped down %d times", n)
				}
			})
		})
	}
}

// TestFaultOfAllJobManagers checks that the lead does not go in circles.
func TestFaultOfAllJobManagers(t *testing.T) {
	for op, changes := range map[string]int64{"write": 2, "transaction": 2, "storage": 0} {
		t.Run(op, func(t *testing.T) {
			inPair(t, func(t *testing.T, p *pair) {
				p.first.sicken(op, errHang)
				p.second.sicken(op, errHang)
				loop.Pause(t.Context(), 20*time.Second)
				if op == "transaction" {
					p.first.waitOf(api.KindHAStore)
					p.tm.leave() // it would dial thousands of times while nobody leads
				}
				loop.Pause(t.Context(), 4*time.Minute)
				if n := p.elections.Load() - 1; n != changes {
					t.Errorf("the leader has changed %d times, want %d", n, changes)
				}
			})
		})
	}
}

// TestLeaderWithoutStandby checks that a leader whose mount hangs keeps leading and responding.
func TestLeaderWithoutStandby(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		p.second.cancel()
		p.first.sicken("write", errHang)
		p.first.sicken("storage", errHang)
		loop.Pause(t.Context(), 90*time.Second)
		if w := p.first.waitOf(api.KindCheckpointStore); w.Host != "first" || p.elections.Load() != 1 {
			t.Errorf("after %d elections the job waits for %+v", p.elections.Load(), w)
		}
		if _, err := p.first.manager.API().Recoveries(t.Context(), testJob); !errors.Is(err, errNoResponse) {
			t.Errorf("a read of the job's log returned %v", err)
		}
	})
}

func TestFullHAStore(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		full := ha.FullError("make room")
		p.first.sicken("transaction", errors.Join(ha.ErrUnknown, full))
		loop.Pause(t.Context(), 70*time.Second)
		w := p.first.waitOf(api.KindHAStore)
		if w.Host != "first" || w.Server != "etcd:2379" || w.Error != full.Error() || w.DurationMS < 59_000 {
			t.Errorf("the job waits for %+v", w)
		}
		p.first.broken.Clear()
		p.first.checkpoints(2)
		forStore := func(w api.Wait) bool { return w.Kind == api.KindHAStore } // the workers of the test send no reports
		if j := p.first.view(); slices.ContainsFunc(j.Waits, forStore) || j.Restarts > 0 || p.elections.Load() != 1 {
			t.Errorf("%d elections, %d restarts, waits %+v", p.elections.Load(), j.Restarts, j.Waits)
		}
	})
}

// TestProbeOfMissingFolder checks that probes report a missing folder, and do not create it.
func TestProbeOfMissingFolder(t *testing.T) {
	inPair(t, func(t *testing.T, p *pair) {
		folder := filepath.Join(p.first.dir, "checkpoints")
		if err := os.RemoveAll(folder); err != nil {
			t.Fatal(err)
		}
		loop.Pause(t.Context(), 25*time.Second)
		w := p.first.waitOf(api.KindCheckpointStore)
		if _, err := os.Stat(folder); err == nil || !strings.Contains(w.Error, "has no folder") {
			t.Errorf("stat returned %v, and the job waits for %+v", err, w)
		}
	})
}

func TestPauseBetweenStepDowns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s stepDowns
		check := func(when string, want bool) {
			t.Helper()
			if got := s.allowed(30 * time.Second); got != want {
				t.Errorf("%s: allowed is %v", when, got)
			}
		}
		check("without a standby", false)
		s.setStandbys([]string{"b"})
		for _, pause := range []time.Duration{10 * time.Minute, 20 * time.Minute} {
			s.record("job")
			loop.Pause(t.Context(), pause-time.Second)
			check("during the pause", false)
			loop.Pause(t.Context(), time.Second)
			check("after the pause", true)
		}
		s.record("job")
		s.setStandbys([]string{"b", "c"})
		check("with a new standby", true)
		s.record("job")
		s.succeeded("another job")
		check("after another job's checkpoint", false)
		s.succeeded("job")
		check("after the job's checkpoint", true)
	})
}
