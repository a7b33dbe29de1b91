package minicluster_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/file"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/minicluster"
)

const inputs, bad = 400, 250

// check calls a function for each record behind a KeyBy.
type check func(v uint64) error

func (f check) Process(_ *weir.Ctx[uint64], v uint64, out *weir.Collector[uint64]) error {
	if err := f(v); err != nil {
		return err
	}
	out.Emit(v)
	return nil
}

func checked(f check) func(*weir.Env) error {
	return func(env *weir.Env) error {
		env.From("in", generator.Range(inputs, func(i uint64) uint64 { return i }, generator.Rate(100))).
			KeyBy(func(v uint64) uint64 { return v % 7 }).
			Process("check", func(*weir.Setup) check { return f }).
			To("out", sums{})
		return nil
	}
}

func panicsAtBad(v uint64) error {
	if v == bad {
		panic("bad")
	}
	return nil
}

// withJob runs a job on two TaskManagers in virtual time.
func withJob(t *testing.T, build func(*weir.Env) error, settings map[string]string, test func(c *cluster)) {
	withSlots(t, 1, build, settings, test)
}

// withSlots is withJob with that many slots in each TaskManager.
func withSlots(t *testing.T, slots int, build func(*weir.Env) error, settings map[string]string, test func(c *cluster)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, build)
		c := &cluster{t: t, store: ha.NewMemory(), dir: dir}
		c.must(err)
		c.Cluster, err = minicluster.Start(minicluster.Options{
			TaskManagers: 2, Slots: slots, Dir: dir, HA: c.store, NewProgram: program, Memory: 64 << 20,
		})
		c.must(err)
		defer func() { c.must(c.Close()) }()
		all := map[string]string{
			"parallelism.default": "2", "execution.checkpointing.interval": "1 s", "state.backend.type": "heap",
		}
		maps.Copy(all, settings)
		c.id, err = c.Submit(t.Context(), plan, all)
		c.must(err)
		test(c)
	})
}

func (c *cluster) must(err error) {
	if c.t.Helper(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) named() *api.PoisonRecord {
	c.t.Helper()
	c.until("a record is named", func() bool { return c.view().Poison != nil })
	return c.view().Poison
}

func (c *cluster) skip(id string) (api.SkippedRecord, error) {
	return c.JobManager().API().Skip(c.t.Context(), c.id, api.SkipRequest{ID: id, Reason: "ticket 1"}, "ann")
}

func (c *cluster) refused(id, code string) {
	c.t.Helper()
	_, err := c.skip(id)
	if e := (*api.Error)(nil); !errors.As(err, &e) || e.Code != code {
		c.t.Errorf("skip: %v, want %s", err, code)
	}
}

func (c *cluster) skips() []api.SkippedRecord {
	c.t.Helper()
	all, err := c.JobManager().API().Skips(c.t.Context(), c.id)
	c.must(err)
	return all
}

func (c *cluster) ends(state string) {
	c.t.Helper()
	c.until("the job ends", func() bool { return c.view().EndedAt != nil })
	if r, err := c.Wait(c.t.Context(), c.id); err != nil || r.State != state {
		c.t.Fatalf("result %v, %v; want %s", r, err, state)
	}
}

// finishesWithout checks that the job finishes with all inputs but the given ones.
func (c *cluster) finishesWithout(skipped ...uint64) {
	c.t.Helper()
	c.ends(api.StateFinished)
	n, sum := uint64(inputs-len(skipped)), uint64(inputs*(inputs-1)/2)
	for _, v := range skipped {
		sum -= v
	}
	j := c.view()
	if got := j.Result.Sums; got["results"] != n || got["checksum"] != sum {
		c.t.Errorf("sums %v, want %d results with checksum %d", got, n, sum)
	}
	if j.Skipped != len(skipped) || j.Poison != nil || j.Careful {
		c.t.Errorf("%d skipped, named %+v, careful %v", j.Skipped, j.Poison, j.Careful)
	}
}

func (c *cluster) startAgain() {
	c.t.Helper()
	c.startAgainFrom("")
}

// startAgainFrom continues the job from a snapshot, or from its last state if path is "".
func (c *cluster) startAgainFrom(path string) {
	c.t.Helper()
	s, err := c.JobManager().API().StartAgain(c.t.Context(), c.id, api.StartRequest{Restore: api.Restore{Path: path}})
	c.must(err)
	c.id = job.ID(s.JobID)
}

// TestSkipRecordThatCannotBeSent names a record that its codec refuses on the way to another worker.
func TestSkipRecordThatCannotBeSent(t *testing.T) {
	type visit struct {
		N     uint64
		Hours map[time.Time]int
	}
	withJob(t, func(env *weir.Env) error {
		visits := env.From("in", generator.Range(inputs, weir.Self[uint64], generator.Rate(100)), weir.Parallelism(1)).
			Map("visit", func(n uint64) visit {
				if n == bad {
					return visit{n, map[time.Time]int{time.Unix(0, 0).In(time.FixedZone("", 3600)): 1}}
				}
				return visit{N: n}
			}, weir.Parallelism(1))
		for to := range 2 { // one of the two consumers is in the other worker
			visits.Filter(fmt.Sprint("for-", to), func(v visit) bool { return to == 0 || v.N == bad }, weir.Parallelism(1)).
				Partition(func(visit, int) int { return to }).
				Map(fmt.Sprint("number-", to), func(v visit) uint64 { return v.N }).To(fmt.Sprint("out-", to), sums{})
		}
		return nil
	}, nil, func(c *cluster) {
		c.ends(api.StateFailed)
		p := c.named()
		if p.Source.Offset != bad || !strings.Contains(c.view().LastFailure.Cause, "t.UTC()") {
			t.Errorf("named %+v, after %s", p, c.view().LastFailure.Cause)
		}
		_, err := c.skip(p.ID)
		c.must(err)
		c.startAgain()
		c.finishesWithout(bad)
	})
}

// TestSkip names a record, and skips it under another leader.
func TestSkip(t *testing.T) {
	withJob(t, checked(panicsAtBad), nil, func(c *cluster) {
		c.refused("", "NO_POISON_RECORD")
		p := c.named()
		if p.Kind != "panic" || p.Operator != "check" || p.Source.Offset != bad || p.Restarts > 3 || p.Key+p.Value != "" {
			t.Errorf("named %+v", p)
		}
		c.depose()
		c.until("the job is taken over", func() bool { return c.view().State != "RECONCILING" })
		if whole, err := c.JobManager().API().Poison(c.t.Context(), c.id); err != nil || whole.Value != strconv.Itoa(bad) {
			t.Errorf("with users' data: %+v, %v", whole, err)
		}
		c.refused("0123456789abcdef", "OTHER_POISON_RECORD")
		for range 2 {
			_, err := c.skip(p.ID)
			c.must(err)
		}
		c.depose()
		c.finishesWithout(bad)
		if all := c.skips(); len(all) != 1 || !all[0].Stored || all[0].By != "ann" || all[0].Value != "" {
			t.Errorf("skips %+v", all)
		}
		r, err := c.JobManager().API().SkippedRecord(c.t.Context(), c.id, p.ID)
		if err != nil || r.Value != strconv.Itoa(bad) || r.Reason != "ticket 1" {
			t.Errorf("skipped record %+v, %v", r, err)
		}
	})
}

// TestSkipOfFailedJob has a job without restarts. The one that continues it names the record, and
// the third drops it.
func TestSkipOfFailedJob(t *testing.T) {
	withJob(t, checked(panicsAtBad), map[string]string{"restart-strategy.type": "none"}, func(c *cluster) {
		c.ends(api.StateFailed)
		c.refused("", "NO_POISON_RECORD")
		c.startAgain()
		c.ends(api.StateFailed)
		c.depose()
		_, err := c.skip(c.named().ID)
		c.must(err)
		if all := c.skips(); len(all) != 1 || all[0].Stored || c.view().Poison != nil {
			t.Errorf("skips %+v, named %+v", all, c.view().Poison)
		}
		c.depose()
		c.startAgain()
		c.finishesWithout(bad)
	})
}

// TestSkipOfUnwritableRecord checks that a record that a buffering sink refuses is named and can be
// skipped.
func TestSkipOfUnwritableRecord(t *testing.T) {
	dir := t.TempDir()
	withJob(t, func(env *weir.Env) error {
		in := env.From("in", generator.Range(inputs, func(i uint64) uint64 { return i }, generator.Rate(100)))
		in.To("out", sums{})
		in.Map("folder", func(v uint64) string {
			if v == bad {
				return "../outside"
			}
			return "inside"
		}).To("files", file.LineSink(dir).In(func(folder string) string { return folder }))
		return nil
	}, nil, func(c *cluster) {
		c.ends(api.StateFailed)
		c.startAgain()
		c.ends(api.StateFailed)
		_, err := c.skip(c.named().ID)
		c.must(err)
		c.startAgain()
		c.finishesWithout(bad)
	})
}

// TestNoSkipWithoutAFolder checks that a record is not dropped if it could not be kept.
func TestNoSkipWithoutAFolder(t *testing.T) {
	withJob(t, checked(panicsAtBad), nil, func(c *cluster) {
		id := c.named().ID
		c.must(os.WriteFile(filepath.Join(c.dir, "ha", "checkpoints", "skipped"), nil, 0o600))
		if c.refused(id, "SKIP_NOT_STORED"); c.view().Skipped != 0 {
			t.Error("the record is skipped")
		}
	})
}

// TestOutageIsNoPoison lets a function fail until a record is named. The name must be withdrawn
// when the job has passed the record.
func TestOutageIsNoPoison(t *testing.T) {
	var over atomic.Bool
	withJob(t, checked(func(v uint64) error {
		if v >= 50 && !over.Load() {
			return errors.New("connection refused")
		}
		return nil
	}), map[string]string{"restart-strategy.skip-records.max-per-hour": "9"}, func(c *cluster) {
		id := c.named().ID
		over.Store(true)
		c.until("the careful replay ends", func() bool { return !c.view().Careful })
		if j := c.view(); j.State != api.StateRunning || j.Poison != nil {
			t.Errorf("the job is %s, named %+v", j.State, j.Poison)
		}
		c.refused(id, "NO_POISON_RECORD")
		c.finishesWithout()
	})
}

func TestPanicIsSkippedAutomatically(t *testing.T) {
	withJob(t, checked(panicsAtBad), map[string]string{
		"restart-strategy.type": "none", "restart-strategy.skip-records.max-per-hour": "1",
	}, func(c *cluster) {
		c.finishesWithout(bad)
		events, err := c.JobManager().API().Events(c.t.Context(), c.id, 0, 1000)
		c.must(err)
		if !slices.ContainsFunc(events.Events, func(e api.Event) bool { return e.Type == api.EventSkip }) {
			t.Errorf("no skip in %+v", events.Events)
		}
	})
}

// TestBadStateCostsOneRecord has a function that fails for what an earlier record has left in the
// state of its key, so that each later record of the key is named.
func TestBadStateCostsOneRecord(t *testing.T) {
	t.Run("quick store", func(t *testing.T) { testBadState(t, 0) })
	// The job fails while its skip is being written. The cause mentions the skip, so the job must show it.
	t.Run("slow store", func(t *testing.T) { testBadState(t, 10*time.Second) })
}

// testBadState runs a job whose state makes all further records of a key fail. The HA store takes the
// given time to accept the skip.
func testBadState(t *testing.T, delay time.Duration) {
	withJob(t, func(env *weir.Env) error {
		env.From("in", generator.Range(inputs, func(i uint64) uint64 { return i }, generator.Rate(100)), weir.Parallelism(1)).
			KeyBy(func(v uint64) uint64 { return v % 7 }).
			Reduce("keep", func(kept, v uint64) uint64 {
				if kept == bad {
					return kept + inputs
				}
				return max(kept, v)
			}).
			Map("check", func(v uint64) uint64 {
				if v >= inputs {
					panic("bad")
				}
				return v
			}).To("out", sums{})
		return nil
	}, map[string]string{"restart-strategy.type": "none", "restart-strategy.skip-records.max-per-hour": "9"},
		func(c *cluster) {
			acceptsAt := sync.OnceValue(func() time.Time { return time.Now().Add(delay) })
			c.store.SetFault(func(txn ha.Txn) (bool, error) {
				isSkip := slices.ContainsFunc(txn.Puts, func(e ha.Entry) bool { return strings.Contains(e.Key, "skips/") })
				if isSkip && acceptsAt().After(time.Now()) {
					return false, ha.ErrUnknown
				}
				return false, nil
			})
			c.ends(api.StateFailed)
			j := c.view()
			if j.Skipped != 1 || !c.named().Stateful || !strings.Contains(j.LastFailure.Cause, "the key's state") {
				t.Errorf("%d skipped, named %+v after %s", j.Skipped, j.Poison, j.LastFailure.Cause)
			}
		})
}

type row struct{ N uint64 }

// csvWithBadRows returns a job that reads a file in which the given rows are not numbers.
func csvWithBadRows(t *testing.T, rows ...int) func(*weir.Env) error {
	path, text := filepath.Join(t.TempDir(), "in.csv"), "N\n"
	for i := range inputs {
		if slices.Contains(rows, i) {
			text += "x"
		}
		text += fmt.Sprintln(i)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return func(env *weir.Env) error {
		env.From("in", file.CSV[row](path)).Map("n", func(r row) uint64 { return r.N }).To("out", sums{})
		return nil
	}
}

// TestLimitOfAutomaticSkips has one bad row more than the job may skip by itself.
func TestLimitOfAutomaticSkips(t *testing.T) {
	withJob(t, csvWithBadRows(t, 3, 5, 8), map[string]string{"restart-strategy.skip-records.max-per-hour": "2"},
		func(c *cluster) {
			c.ends(api.StateFailed)
			p := c.named()
			if cause := c.view().LastFailure.Cause; p.Kind != "decode" || !strings.Contains(cause, "the limit of 2") ||
				!strings.Contains(*c.view().Poison.NotSkipped, "the limit of 2") {
				t.Errorf("named %+v after %s", p, cause)
			}
			_, err := c.skip(p.ID)
			c.must(err)
			c.startAgain()
			c.finishesWithout(3, 5, 8)
			r, err := c.JobManager().API().SkippedRecord(c.t.Context(), c.id, c.skips()[0].ID)
			if err != nil || !r.Automatic || strings.TrimSpace(string(r.Source.Content)) != "x3" {
				t.Errorf("first skip: %+v, %v", r, err)
			}
		})
}

// TestLocalModeKeepsSkippedRecords checks that they outlive the temporary folder of a job.
func TestLocalModeKeepsSkippedRecords(t *testing.T) {
	plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, csvWithBadRows(t, 3))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", t.TempDir())
	causes := make(chan string, 1)
	r, err := minicluster.Run(t.Context(), minicluster.Options{
		NewProgram: program, Memory: 64 << 20, OnRestart: func(r minicluster.Restart) { causes <- r.Cause },
	}, plan, map[string]string{"parallelism.default": "1", "restart-strategy.skip-records.max-per-hour": "1"})
	if err != nil || r.State != api.StateFinished {
		t.Fatal(r, err)
	}
	_, folder, _ := strings.Cut(<-causes, "skipped automatically, and kept in ")
	if kept, _ := filepath.Glob(filepath.Join(folder, "*.record")); len(kept) != 1 {
		t.Errorf("%q has %v", folder, kept)
	}
}
