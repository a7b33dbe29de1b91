package local

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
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
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/window"
)

// upgradeTestDuration is how long the input of TestBlueGreen lasts.
const upgradeTestDuration = 90 * time.Second

// TestBlueGreen runs a series of blue/green upgrades, each to another parallelism and with a fault
// in a random phase. Every record must be emitted exactly once by time, session and count windows,
// by event-time and processing-time timers, by watched files, and by sources that end meanwhile.
func TestBlueGreen(t *testing.T) {
	stats := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed += 2 { // the skipped seeds differ only in their backend
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			dir, p := t.TempDir(), &pipelines{watched: t.TempDir(), listed: t.TempDir()}
			synctest.Test(t, func(t *testing.T) {
				writeNumbers(t, p.listed, 0)
				go writeNumbers(t, p.watched, upgradeTestDuration)
				c := startUpgradable(t, dir, seed, stats, p.build)
				if u := c.blueGreen(func() {}); u.Phase != api.UpgradeCompleted {
					t.Errorf("without a fault: %+v", u)
				}
				for _, l := range []*ledger{&p.out[0], &p.out[5]} {
					if lost, _, _ := l.check(); lost == 2*records {
						t.Error("sessions or timers do not fire between the upgrades")
					}
				}
				for time.Since(c.start) < upgradeTestDuration {
					stats[c.blueGreen(c.injectFault).Phase]++
				}
				for end := time.Now().Add(5 * time.Minute); p.missing() && time.Now().Before(end); {
					c.sleep(5, 6)
				}
				c.stop(api.StopRequest{TriggerID: "last", Drain: true, TargetDirectory: dir})
				c.until("the job has finished", func() bool { return c.job(c.id).State == api.StateFinished })
				for i := range p.out {
					p.out[i].verify(t)
				}
			})
		})
	}
	t.Logf("%v", stats)
}

// TestBlueGreenStandby checks that a job has at most one standby, that a standby accepts no
// operation but a cancel, which does not affect the old job, and that no job can be started from a
// standby.
func TestBlueGreenStandby(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := &ledger{}
		c := startUpgradable(t, dir, 0, map[string]int{}, func(env *weir.Env) error {
			countInto(env.From("in", numbers(time.Minute)), "in", l)
			return nil
		})
		old, a, u := c.id, c.JobManager().API(), c.beginBlueGreen()
		standby := job.ID(c.awaitPhase(u, api.UpgradeStandby).NewJob)
		_, err := a.Upgrade(t.Context(), old, api.UpgradeRequest{BlueGreen: true})
		checkErrorContains(t, err, "is being upgraded")
		_, err = a.Savepoint(t.Context(), standby, api.SavepointRequest{TargetDirectory: dir})
		checkErrorContains(t, err, "can only be cancelled")
		if err := c.JobManager().Cancel(t.Context(), standby); err != nil {
			t.Fatal(err)
		}
		checkErrorContains(t, c.awaitPhase(u, api.UpgradeFailed).Error, "cancelled before the switch",
			"runs on with its old program")
		if j := c.job(standby); j.State != api.StateCanceled || j.Follows.Switched || c.job(old).Restarts > 0 {
			t.Errorf("the standby is %s, %+v", j.State, j.Follows)
		}
		_, err = a.StartAgain(t.Context(), standby, api.StartRequest{})
		checkErrorContains(t, err, "was only the standby")

		c.blueGreen(func() {})
		if s, err := a.StartAgain(t.Context(), old, api.StartRequest{}); err != nil || !s.Existing ||
			s.JobID != string(c.id) {
			t.Errorf("a start of the old job: %+v, %v", s, err)
		}
		c.until("the new job has finished", func() bool { return c.job(c.id).State == api.StateFinished })
		l.verify(t)
	})
}

// checkErrorContains checks that err is an error whose text contains each of words.
func checkErrorContains(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Errorf("error %v, want one with %q", err, w)
		}
	}
}

// delay emits each record, which is its own key, when its timer fires.
type delay struct{ clock weir.TimeDomain }

func (d delay) Process(c *weir.Ctx[uint64], v uint64, _ *weir.Collector[uint64]) error {
	if d.clock == weir.ProcessingTime {
		c.ProcessingTimerAt(c.ProcessingTime().Add(2 * time.Second))
	} else {
		c.TimerAt(time.UnixMilli(int64(v) + 500))
	}
	return nil
}

func (delay) OnTimer(c *weir.Ctx[uint64], out *weir.Collector[uint64]) error {
	out.Emit(c.Key())
	return nil
}

// pipelines is a job in which every record passes through six pipelines, each with its own ledger.
type pipelines struct {
	watched, listed string // folders
	out             [6]ledger
}

func (p *pipelines) build(env *weir.Env) error {
	millis := func(v uint64) int64 { return int64(v) }
	timed := env.From("timed", numbers(upgradeTestDuration, generator.Interleaved())).
		Watermarks("time", millis, weir.Monotonous[uint64]())
	// After a restore, event time stands still until each split has emitted a record. This source
	// has only one split, so its event time advances between the upgrades.
	ordered := env.From("ordered", numbers(upgradeTestDuration), weir.Parallelism(1)).
		Watermarks("order", millis, weir.Monotonous[uint64]())
	countInto(ordered.KeyBy(ledgerKey).Window(window.Tumbling(70*time.Millisecond)).Process("windows", newEmitAll).
		KeyBy(func(v uint64) uint64 { return v / 50 }).Window(window.Session(100*time.Millisecond)).
		Process("sessions", newEmitAll), "windows", &p.out[0])
	countInto(timed.KeyBy(weir.Self[uint64]).Window(window.Tumbling(300*time.Millisecond)).
		Reduce("sums", func(a, b uint64) uint64 { return a + b }), "sums", &p.out[1])
	countInto(ordered.KeyBy(weir.Self[uint64]).
		Process("timers", func(*weir.Setup) delay { return delay{weir.EventTimeDomain} }), "timers", &p.out[5])
	countInto(env.From("short", numbers(upgradeTestDuration/3)), "short", &p.out[2])
	parse := func(line string) uint64 { v, _ := strconv.ParseUint(line, 10, 64); return v }
	countInto(env.From("watched", file.Lines(p.watched, file.Watch(2*time.Second))).Map("", parse).
		KeyBy(weir.Self[uint64]).Process("alarms", func(*weir.Setup) delay { return delay{weir.ProcessingTime} }).
		KeyBy(func(v uint64) uint64 { return v / 3 }).Window(window.Count(3)).
		Process("threes", newEmitAll), "watched", &p.out[3])
	countInto(env.From("listed", file.Lines(p.listed)).Map("", parse), "listed", &p.out[4])
	return nil
}

// missing reports whether any ledger still lacks results.
func (p *pipelines) missing() bool {
	for i := range p.out {
		if lost, _, _ := p.out[i].check(); lost > 0 {
			return true
		}
	}
	return false
}

func ledgerKey(v uint64) uint64 { return v % ledgerKeys }

// numbers returns a source that emits all records, spread evenly over the given time.
func numbers(within time.Duration, opts ...generator.Option) weir.Source[uint64] {
	return bursts{generator.Range(records, weir.Self[uint64], append(opts, generator.Rate(records/within.Seconds()))...)}
}

// bursts is a generator that is polled ten times a second, which takes far less CPU time than
// emitting records one by one.
type bursts struct{ *generator.Source[uint64] }

type burstReader struct {
	operator.Reader[uint64]
	operator.SplitReader
}

func (s bursts) NewReader(c *operator.SourceContext) (operator.Reader[uint64], error) {
	r, err := s.Source.NewReader(c)
	return burstReader{r, r.(operator.SplitReader)}, err
}

func (r burstReader) Poll(b *stream.Batch[uint64]) (operator.Polled, error) {
	p, err := r.Reader.Poll(b)
	p.Wake = 100 * time.Millisecond
	return p, err
}

// writeNumbers writes all records to 100 files in dir, spread evenly over the given time.
func writeNumbers(t *testing.T, dir string, within time.Duration) {
	const files = 100
	for n := range files {
		var text []byte
		for v := n; v < records; v += files {
			text = fmt.Appendln(text, v)
		}
		hidden := filepath.Join(dir, ".new")
		if err := os.WriteFile(hidden, text, 0o600); err != nil {
			t.Error(err)
		}
		if err := os.Rename(hidden, filepath.Join(dir, strconv.Itoa(n))); err != nil {
			t.Error(err)
		}
		select {
		case <-time.After(within / files):
		case <-t.Context().Done():
			return
		}
	}
}

// countInto numbers the records of s by key and writes them to l.
func countInto(s *weir.Stream[uint64], name string, l *ledger) {
	s.KeyBy(ledgerKey).Process(name+"-count", newLedgerCounter).To(name+"-out", slowLedger{l})
}

// emitAll emits all records of a window.
type emitAll struct{}

func newEmitAll(*weir.Setup) emitAll { return emitAll{} }

func (emitAll) Process(_ *weir.Ctx[uint64], _ window.Span, all []window.Element[uint64], out *weir.Collector[uint64]) error {
	for _, e := range all {
		out.Emit(e.Value)
	}
	return nil
}

// slowLedger delays checkpoints and commits, by a different time in each subtask, so that faults
// can hit while they are in progress.
type slowLedger struct{ *ledger }

func (l slowLedger) NewWriter(s *weir.Setup) (weir.Writer[row], error) {
	w, err := l.ledger.NewWriter(s)
	return slowWriter{w.(*writer), time.Duration(s.Subtask()) * 100 * time.Millisecond}, err
}

type slowWriter struct {
	*writer
	takes time.Duration
}

func (w slowWriter) Prepare(id stream.CheckpointID) error {
	<-time.After(w.takes)
	return w.writer.Prepare(id)
}

func (w slowWriter) Commit(id stream.CheckpointID) error {
	<-time.After(w.takes)
	return w.writer.Commit(id)
}

// startUpgradable starts a job in a cluster with enough slots for its standby, and waits for its
// first checkpoint.
func startUpgradable(t *testing.T, dir string, seed uint64, stats map[string]int, build func(*weir.Env) error) *bubble {
	plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, build)
	if err != nil {
		t.Fatal(err)
	}
	c := &bubble{t: t, r: rand.New(rand.NewPCG(seed, 0xb9)), store: ha.NewMemory(), stats: stats,
		members: []int{0, 1, 2}, added: taskManagers, start: time.Now()}
	if c.Cluster, err = minicluster.Start(minicluster.Options{TaskManagers: taskManagers, Slots: 2, Dir: dir,
		HA: c.store, NewProgram: program, Memory: 128 << 20}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	with := map[string]string{"parallelism.default": "2", "execution.checkpointing.interval": "4 s"}
	maps.Copy(with, seedSettings[seed%uint64(len(seedSettings))])
	// After a restore on pebble, subtasks wait for their turn to verify runs. They wait on a
	// channel from outside the bubble, which stops the bubble's clock.
	with["state.backend.type"] = "heap"
	if c.id, err = c.Submit(t.Context(), plan, with); err != nil {
		t.Fatal(err)
	}
	c.until("the job has a checkpoint", func() bool { return c.job(c.id).LastCheckpoint != nil })
	return c
}

// blueGreen upgrades the job, calls fault in a random phase, and returns the upgrade when it has ended.
func (c *bubble) blueGreen(fault func()) *api.Upgrade {
	u := c.beginBlueGreen()
	c.awaitPhase(u, []string{api.UpgradeCheck, api.UpgradeStandby, api.UpgradeStop, api.UpgradeStart}[c.r.IntN(4)])
	<-time.After(time.Duration(c.r.IntN(300)) * time.Millisecond)
	fault()
	u = c.awaitPhase(u, api.UpgradeCompleted)
	c.t.Logf("%v: %s %v", time.Since(c.start), u.Phase, u.Error)
	c.id = job.ID(u.Job)
	return u
}

// beginBlueGreen requests an upgrade of the job to another parallelism.
func (c *bubble) beginBlueGreen() (u *api.Upgrade) {
	c.until("the job has a checkpoint", func() bool { return c.job(c.id).LastCheckpoint != nil })
	r := api.UpgradeRequest{
		TriggerID: fmt.Sprintf("%016x", c.r.Uint64()), BlueGreen: true,
		Settings: map[string]string{"parallelism.default": fmt.Sprint(1 + (c.job(c.id).Parallelism+c.r.IntN(2))%3)},
	}
	c.retry(func() (err error) { u, err = c.JobManager().API().Upgrade(c.t.Context(), c.id, r); return err })
	return u
}

// awaitPhase waits until an upgrade is in a phase, or has ended. It polls often, because phases are short.
func (c *bubble) awaitPhase(u *api.Upgrade, phase string) *api.Upgrade {
	c.t.Helper()
	for end := time.Now().Add(20 * time.Minute); time.Now().Before(end); <-time.After(20 * time.Millisecond) {
		if now, err := c.JobManager().API().UpgradeStatus(c.t.Context(), u.ID); err == nil {
			if u = now; u.Phase == phase || u.Ended() {
				return u
			}
		}
	}
	c.t.Fatalf("the upgrade does not end: %+v", u)
	return nil
}

func (c *bubble) stop(r api.StopRequest) {
	c.retry(func() error { _, err := c.JobManager().API().Stop(c.t.Context(), c.id, r); return err })
}

// job returns the status of a job. It retries while there is no leader.
func (c *bubble) job(id job.ID) (j *api.Job) {
	c.retry(func() (err error) { j, err = c.JobManager().API().Job(c.t.Context(), id); return err })
	return j
}

func (c *bubble) until(what string, done func() bool) {
	c.t.Helper()
	c.retry(func() error {
		if !done() {
			return fmt.Errorf("still waiting for this: %s", what)
		}
		return nil
	})
}

// retry calls f until it succeeds, for five minutes at most.
func (c *bubble) retry(f func() error) {
	c.t.Helper()
	for end := time.Now().Add(5 * time.Minute); ; <-time.After(200 * time.Millisecond) {
		if err := f(); err == nil {
			return
		} else if time.Now().After(end) {
			all, _ := c.JobManager().API().Jobs(c.t.Context())
			for _, j := range all[:min(2, len(all))] {
				c.t.Logf("job %s is %s, follows %+v, failure %+v, checkpoints %+v", j.ID, j.State, j.Follows,
					j.LastFailure, j.Checkpoints.History[:min(2, len(j.Checkpoints.History))])
			}
			c.t.Fatal(err)
		}
	}
}
