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
	"github.com/weirstream/weir/internal/minicluster"
	"github.com/weirstream/weir/job"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/window"
)

// upgrading is how long the input of TestBlueGreen lasts.
const upgrading = 90 * time.Second

// TestBlueGreen: one blue/green upgrade follows the other, with faults before, during and after the switch. Each record comes out
// once: of windows, sessions and watched files, and of sources that end meanwhile.
func TestBlueGreen(t *testing.T) {
	sum := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed += 2 { // the others only differ by their backend
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			dir, p := t.TempDir(), &pipelines{watched: t.TempDir(), listed: t.TempDir()}
			synctest.Test(t, func(t *testing.T) {
				writeNumbers(t, p.listed, 0)
				go writeNumbers(t, p.watched, upgrading)
				c := startBeside(t, dir, seed, sum, p.build)
				for time.Since(c.start) < upgrading {
					c.blueGreen()
				}
				for end := time.Now().Add(5 * time.Minute); p.missing() && time.Now().Before(end); {
					c.sleep(5, 6)
				}
				c.stop(api.StopRequest{TriggerID: "last", Drain: true, TargetDirectory: dir})
				c.until("the job has finished", func() bool { return c.look(c.id).State == api.StateFinished })
				for i := range p.out {
					p.out[i].hold(t)
				}
			})
		})
	}
	t.Logf("%v", sum)
	if sum["switched"] == 0 {
		t.Error("no upgrade has come to the switch")
	}
}

// TestBlueGreenLoser: of two jobs that follow one, only that takes over for which it is stopped. The other is cancelled, and nothing
// can be started from it, or from the old one.
func TestBlueGreenLoser(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		l := &ledger{}
		c := startBeside(t, dir, 0, map[string]int{}, func(env *weir.Env) error {
			numbered(env.From("in", numbers(time.Minute)), "in", l)
			return nil
		})
		winner, loser, a := c.follow(), c.follow(), c.JobManager().API()
		c.until("both follow", func() bool { return c.look(winner).LastCheckpoint != nil && c.look(loser).LastCheckpoint != nil })
		_, err := a.Savepoint(t.Context(), loser, api.SavepointRequest{TargetDirectory: dir})
		says(t, err, "can only be cancelled")
		c.stopFor(winner)
		c.until("one has finished", func() bool { return c.look(winner).State == api.StateFinished })
		l.hold(t)
		if j := c.look(loser); j.State != api.StateCanceled || j.Follows.Switched {
			t.Errorf("the other is %s, %+v", j.State, j.Follows)
		}
		_, err = a.StartAgain(t.Context(), loser, api.StartRequest{})
		says(t, err, "has only followed")
		_, err = a.StartAgain(t.Context(), c.id, api.StartRequest{})
		says(t, err, "has taken its place")
	})
}

// TestBlueGreenRefusals: what can't be switched is named, and the old job runs on.
func TestBlueGreenRefusals(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := startBeside(t, filepath.Join(dir, "plan"), 0, nil, func(env *weir.Env) error {
			in := env.From("in", struct{ weir.Source[uint64] }{numbers(time.Hour)})
			in.KeyBy(ledgerKey).Process("count", newLedgerCounter).To("out", &ledger{})
			in.KeyBy(ledgerKey).Window(window.Count(3)).Process("threes", newSpill).
				To("files", file.Sink(filepath.Join(dir, "out"), func(b []byte, _ uint64) []byte { return b }, file.RollInterval(time.Hour)))
			return nil
		})
		_, err := c.JobManager().API().StartAgain(t.Context(), c.id, api.StartRequest{Follow: true})
		says(t, err, `source "in": its connector`, `sink "out": its connector`, `operator "threes": its windows`, `sink "files": with file.RollInterval`)

		c = startBeside(t, filepath.Join(dir, "timers"), 0, nil, func(env *weir.Env) error {
			env.From("in", numbers(time.Hour)).KeyBy(ledgerKey).Process("alarm", func(*weir.Setup) alarm { return alarm{} }).Print()
			return nil
		})
		next := c.follow()
		c.until("the new job has failed", func() bool { return c.look(next).State == api.StateFailed })
		says(t, fmt.Errorf("%+v", c.look(next).LastFailure), "alarm", "timers of processing time")
		if j := c.view(); j.State != api.StateRunning || j.Restarts > 0 {
			t.Errorf("the old job is %s, with %d restarts", j.State, j.Restarts)
		}
	})
}

func says(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, w := range words {
		if err == nil || !strings.Contains(err.Error(), w) {
			t.Errorf("error %v, want one with %q", err, w)
		}
	}
}

type alarm struct{}

func (alarm) Process(c *weir.Ctx[uint64], _ uint64, _ *weir.Collector[uint64]) error {
	c.ProcessingTimerAt(c.ProcessingTime().Add(time.Minute))
	return nil
}

func (alarm) OnTimer(*weir.Ctx[uint64], *weir.Collector[uint64]) error { return nil }

// pipelines is a job in which all records take each of several ways to a ledger.
type pipelines struct {
	watched, listed string // folders
	out             [5]ledger
}

func (p *pipelines) build(env *weir.Env) error {
	millis := func(v uint64) int64 { return int64(v) }
	timed := env.From("timed", numbers(upgrading, generator.Interleaved())).Watermarks("time", millis, weir.Monotonous[uint64]())
	numbered(timed.KeyBy(ledgerKey).Window(window.Tumbling(70*time.Millisecond)).Process("windows", newSpill).
		KeyBy(func(v uint64) uint64 { return v / 50 }).Window(window.Session(100*time.Millisecond)).Process("sessions", newSpill), "windows", &p.out[0])
	numbered(timed.KeyBy(weir.Self[uint64]).Window(window.Tumbling(300*time.Millisecond)).
		Reduce("sums", func(a, b uint64) uint64 { return a + b }), "sums", &p.out[1])
	numbered(env.From("short", numbers(upgrading/3)), "short", &p.out[2])
	parse := func(line string) uint64 { v, _ := strconv.ParseUint(line, 10, 64); return v }
	numbered(env.From("watched", file.Lines(p.watched, file.Watch(2*time.Second))).Map("", parse), "watched", &p.out[3])
	numbered(env.From("listed", file.Lines(p.listed)).Map("", parse), "listed", &p.out[4])
	return nil
}

func (p *pipelines) missing() bool {
	for i := range p.out {
		if lost, _, _ := p.out[i].check(); lost > 0 {
			return true
		}
	}
	return false
}

func ledgerKey(v uint64) uint64 { return v % ledgerKeys }

// numbers is a source of all records within a time.
func numbers(within time.Duration, opts ...generator.Option) weir.Source[uint64] {
	return bursts{generator.Range(records, weir.Self[uint64], append(opts, generator.Rate(records/within.Seconds()))...)}
}

// bursts is a generator that is polled ten times a second, which takes far less processor time than single records.
type bursts struct{ *generator.Source[uint64] }

type burstReader struct {
	operator.Reader[uint64]
	operator.SplitReader
	operator.Follower
}

func (s bursts) NewReader(c *operator.SourceContext) (operator.Reader[uint64], error) {
	r, err := s.Source.NewReader(c)
	return burstReader{r, r.(operator.SplitReader), r.(operator.Follower)}, err
}

func (r burstReader) Poll(b *stream.Batch[uint64]) (operator.Polled, error) {
	p, err := r.Reader.Poll(b)
	p.Wake = 100 * time.Millisecond
	return p, err
}

// writeNumbers writes all records to files within a time.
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

func numbered(s *weir.Stream[uint64], name string, l *ledger) {
	s.KeyBy(ledgerKey).Process(name+"-count", newLedgerCounter).To(name+"-out", slowLedger{l})
}

// spill emits the records of a window.
type spill struct{}

func newSpill(*weir.Setup) spill { return spill{} }

func (spill) Process(_ *weir.Ctx[uint64], _ window.Span, all []window.Element[uint64], out *weir.Collector[uint64]) error {
	for _, e := range all {
		out.Emit(e.Value)
	}
	return nil
}

// slowLedger takes time for checkpoints and commits, so that faults can come in between.
type slowLedger struct{ *ledger }

func (slowLedger) CheckSwitch() error { return nil }

func (l slowLedger) NewWriter(s *weir.Setup) (weir.Writer[row], error) {
	w, err := l.ledger.NewWriter(s)
	return slowWriter{w.(*writer), time.Duration(s.Subtask()) * 400 * time.Millisecond}, err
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

// startBeside runs a job up to its first checkpoint, in a cluster with room for others.
func startBeside(t *testing.T, dir string, seed uint64, sum map[string]int, build func(*weir.Env) error) *run {
	plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, build)
	if err != nil {
		t.Fatal(err)
	}
	c := &run{t: t, r: rand.New(rand.NewPCG(seed, 0xb9)), store: ha.NewMemory(), sum: sum, members: []int{0, 1, 2}, added: taskManagers, start: time.Now()}
	if c.Cluster, err = minicluster.Start(minicluster.Options{TaskManagers: taskManagers, Slots: 2, Dir: dir, HA: c.store, NewProgram: program, Memory: 128 << 20}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	with := map[string]string{"parallelism.default": "2", "execution.checkpointing.interval": "4 s"}
	maps.Copy(with, settings[seed%uint64(len(settings))])
	// After a restore on pebble, subtasks wait for their turn to verify runs, on a channel from outside the bubble. That stops its clock.
	with["state.backend.type"] = "heap"
	if c.id, err = c.Submit(t.Context(), plan, with); err != nil {
		t.Fatal(err)
	}
	c.until("the job has a checkpoint", func() bool { return c.look(c.id).LastCheckpoint != nil })
	return c
}

// blueGreen replaces the job by one that has followed it. The old one is stopped whether the new one has caught up or not.
func (c *run) blueGreen() {
	faultWithin := func(ms int) {
		<-time.After(time.Duration(c.r.IntN(ms)) * time.Millisecond)
		if c.r.IntN(3) > 0 {
			c.fault()
		}
	}
	next := c.follow()
	faultWithin(6000)
	c.sleep(0, 6)
	trigger := c.stopFor(next)
	faultWithin(1500)
	var j *api.Job
	c.until("the switch", func() bool {
		if o, err := c.JobManager().API().Operation(c.t.Context(), c.id, trigger); err == nil {
			if _, _, failure := o.Ended(); failure != nil {
				c.t.Logf("the stop has failed: %v", failure)
				trigger = c.stopFor(next)
			}
		}
		j = c.look(next)
		return j.Follows.Switched || api.Terminal(j.State) && api.Terminal(c.look(c.id).State)
	})
	if j.Follows.Switched {
		c.id = next
		c.sum["switched"]++
		faultWithin(500)
		return
	}
	c.t.Logf("back to the old job: %+v", j.LastFailure)
	c.sum["back"]++
	c.id = c.startAgain(api.StartRequest{})
}

func (c *run) follow() job.ID { return c.startAgain(api.StartRequest{Follow: true}) }

func (c *run) startAgain(r api.StartRequest) job.ID {
	r.ID = fmt.Sprintf("%016x%016x", c.r.Uint64(), c.r.Uint64())
	c.retry(func() error { _, err := c.JobManager().API().StartAgain(c.t.Context(), c.id, r); return err })
	return job.ID(r.ID)
}

// stopFor has the job stopped for the one that follows it.
func (c *run) stopFor(next job.ID) (trigger string) {
	trigger = fmt.Sprint(api.UpgradeTrigger(string(next)), time.Now().UnixMilli())
	c.stop(api.StopRequest{TriggerID: trigger, FormatType: api.FormatCheckpoint})
	return trigger
}

func (c *run) stop(r api.StopRequest) {
	c.retry(func() error { _, err := c.JobManager().API().Stop(c.t.Context(), c.id, r); return err })
}

func (c *run) look(id job.ID) (j *api.Job) {
	c.retry(func() (err error) { j, err = c.JobManager().API().Job(c.t.Context(), id); return err })
	return j
}

func (c *run) until(what string, so func() bool) {
	c.t.Helper()
	c.retry(func() error {
		if !so() {
			return fmt.Errorf("still waiting for this: %s", what)
		}
		return nil
	})
}

// retry calls f until it succeeds, for five minutes at most.
func (c *run) retry(f func() error) {
	c.t.Helper()
	for end := time.Now().Add(5 * time.Minute); ; <-time.After(200 * time.Millisecond) {
		if err := f(); err == nil {
			return
		} else if time.Now().After(end) {
			all, _ := c.JobManager().API().Jobs(c.t.Context())
			for _, j := range all[:min(2, len(all))] {
				c.t.Logf("job %s is %s, follows %+v, failure %+v, checkpoints %+v", j.ID, j.State, j.Follows, j.LastFailure, j.Checkpoints.History[:min(2, len(j.Checkpoints.History))])
			}
			c.t.Fatal(err)
		}
	}
}
