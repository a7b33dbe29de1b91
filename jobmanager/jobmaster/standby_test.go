package jobmaster_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/savepoint"
)

const keys = 60

// counted is an output record. It holds the input value, and the number of earlier records with the
// same key according to the keyed state.
type counted struct{ Record, Earlier uint64 }

// counting is a test program that counts the records of each key. It also acts as the sink of every
// job that runs the program.
type counting struct {
	opened atomic.Int64 // number of operators and writers opened

	mu  sync.Mutex
	out []counted
}

// as returns a function that builds the program, using the given uid for its keyed operator.
func (c *counting) as(uid string) func(*weir.Env) error {
	return func(env *weir.Env) error {
		env.From("in", generator.Range(1<<30, weir.Self[uint64], generator.Rate(20)), weir.Parallelism(1)).
			KeyBy(func(v uint64) uint64 { return v % keys }).
			Process(uid, func(s *weir.Setup) counter { return counter{c, s.Value[uint64]("n")} }).
			To("out", c)
		return nil
	}
}

type counter struct {
	c *counting
	n *weir.Value[uint64]
}

func (p counter) Open() error {
	p.c.opened.Add(1)
	return nil
}

func (p counter) Process(_ *weir.Ctx[uint64], v uint64, out *weir.Collector[counted]) error {
	n, _ := p.n.Get()
	p.n.Set(n + 1)
	out.Emit(counted{v, n})
	return nil
}

func (c *counting) NewWriter(*weir.Setup) (weir.Writer[counted], error) { return c, nil }

func (c *counting) Open() error {
	c.opened.Add(1)
	return nil
}

func (c *counting) Write(v counted) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out = append(c.out, v)
	return nil
}

func (c *counting) results() []counted {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.out)
}

// exact checks for exactly-once processing. It waits for another record of each key, and then
// verifies that every record so far was processed once and with the right state.
func (c *counting) exact(w *world) {
	w.t.Helper()
	n := len(c.results())
	w.until("results of all keys", func() bool { return len(c.results()) > n+keys })
	all := c.results()
	slices.SortFunc(all, func(a, b counted) int { return int(a.Record) - int(b.Record) })
	for i, got := range all[:n+keys/2] { // skip the newest results, which may still have gaps
		if want := (counted{uint64(i), uint64(i / keys)}); got != want {
			w.t.Fatalf("result %d is %+v, want %+v", i, got, want)
		}
	}
}

// withFiles returns job settings that store all keyed state in files instead of inlining it, and
// that retain enough checkpoints for a test to preload them. The arguments are further settings, as
// alternating keys and values.
func withFiles(more ...string) map[string]string {
	all := map[string]string{
		"execution.checkpointing.data-inline-threshold": "0", "execution.checkpointing.num-retained": "100",
	}
	for pair := range slices.Chunk(more, 2) {
		all[pair[0]] = pair[1]
	}
	return all
}

// standbyJobOf starts a standby for the job old, and waits until it is RUNNING. The standby's keyed
// operator has a different uid than that of the old job.
func standbyJobOf(old *testJob, c *counting, settings map[string]string) *testJob {
	j := old.w.submit(c.as("tally"), settings, func(r *metapb.JobRecord) {
		r.Follows, r.Standby, r.RestoreMode = string(old.ID()), true, metapb.RestoreMode_RESTORE_MODE_CLAIM
		r.UidMap = []*metapb.UIDMapping{{From: "count", To: "tally"}}
	})
	old.w.until("the standby runs", func() bool { return j.view().State == api.StateRunning })
	return j
}

func (j *testJob) preload(c *api.Checkpoint) {
	j.w.t.Helper()
	if err := j.Preload(j.w.t.Context(), c.Path); err != nil {
		j.w.t.Fatalf("preload: %v", err)
	}
	if f := j.view().Follows; f.Checkpoint != c.ID || f.Switched {
		j.w.t.Fatalf("after the preloading of checkpoint %d, follows is %+v", c.ID, f)
	}
}

const adopted = "restored from the preloaded entries"

// TestSwitch checks that the workers of a standby preload state without opening any operator. After
// its promotion, the standby must continue from the old job's final checkpoint and use the
// preloaded state.
func TestSwitch(t *testing.T) {
	for _, c := range []struct {
		from, to    string
		parallelism int
	}{{"heap", "heap", 2}, {"pebble", "pebble", 2}, {"heap", "pebble", 3}, {"pebble", "heap", 1}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			inWorld(t, func(w *world) {
				program := &counting{}
				old := w.submit(program.as("count"), withFiles("state.backend.type", c.from), nil)
				old.nextCheckpoint()
				opened := program.opened.Load()
				next := standbyJobOf(old, program,
					withFiles("state.backend.type", c.to, "parallelism.default", fmt.Sprint(c.parallelism)))
				for range 3 {
					next.preload(old.nextCheckpoint())
				}
				err := next.Operate(w.t.Context(), &metapb.Operation{
					TriggerId: "c", Kind: metapb.Operation_KIND_CHECKPOINT,
				})
				if e := new(api.Error); !errors.As(err, &e) || e.Code != "UPGRADE_RUNS" {
					t.Errorf("a checkpoint of the standby: %v", err)
				}
				<-time.After(500 * time.Millisecond) // virtual time
				path := old.handOver()
				if s := next.metadata(); program.opened.Load() != opened || s.Incarnation != nil ||
					len(s.Pointers) > 0 || !s.Following() {
					t.Fatalf("the standby has opened %d operators, and has the HA metadata %+v",
						program.opened.Load()-opened, s)
				}

				w.check(next.Promote(w.t.Context(), path, next.Accepted()))
				if s := next.metadata(); s.Following() || s.Switched() || s.Record.RestoreFrom != path {
					t.Errorf("after the promotion the HA metadata is %+v", s)
				}
				first, last := next.nextCheckpoint(), old.metadata()
				if n := w.logged(adopted); n != c.parallelism {
					t.Errorf("%d subtasks have used their preloaded state", n)
				}
				if v := next.view(); !v.Follows.Switched ||
					first.ID <= last.Pointers[len(last.Pointers)-1].CheckpointId ||
					v.Incarnation <= last.Incarnation.Number {
					t.Errorf("follows is %+v after checkpoint %d of incarnation %d", v.Follows, first.ID, v.Incarnation)
				}
				if !refersTo(w, first.Path, string(old.ID())) {
					t.Error("the first checkpoint lists no run of the old job")
				}
				program.exact(w)
			})
		})
	}
}

// refersTo reports whether the checkpoint at path references a state file in the folder of the
// given job.
func refersTo(w *world, path, job string) (found bool) {
	s, err := savepoint.Open(w.t.Context(), path)
	w.check(err)
	for _, op := range s.Metadata().Operators {
		for _, subtask := range op.Subtasks {
			found = found || slices.ContainsFunc(subtask.Runs, func(r *metapb.Run) bool {
				return strings.Contains(r.BasePath, job)
			})
		}
	}
	w.check(s.Close())
	return found
}

// TestStandbyUnderFaults checks that Preload fails if a worker or its connection is lost, and that
// the standby survives this even without a restart strategy.
func TestStandbyUnderFaults(t *testing.T) {
	inWorld(t, func(w *world) {
		ctx, program := w.t.Context(), &counting{}
		old := w.submit(program.as("count"), withFiles(), nil)
		next := standbyJobOf(old, program, withFiles("restart-strategy.type", "none"))
		for want, fault := range map[string]func(){
			"has ended":  func() { next.killWorker("t1") },
			"connection": func() { next.killAfterReconnect("t1") },
		} {
			next.preload(old.nextCheckpoint())
			next.setDropCommands(true)
			failed, path := make(chan error), old.nextCheckpoint().Path
			go func() { failed <- next.Preload(ctx, path) }()
			synctest.Wait()
			fault()
			if err := <-failed; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("preload: %v, want an error with %q", err, want)
			}
			next.setDropCommands(false)
		}
		if err := next.Preload(ctx, w.dir+"/missing"); err == nil {
			t.Error("a checkpoint that does not exist was preloaded")
		}
		next.preload(old.nextCheckpoint())
		path := old.handOver()
		next.killWorker("t0")
		synctest.Wait()
		w.check(next.Promote(ctx, path, next.Accepted()))
		program.exact(w)
		if n := w.logged(adopted); n != 1 {
			t.Errorf("%d subtasks have used their preloaded state, want the one whose worker was not lost", n)
		}
	})
}

// TestPromotion checks that Promote works without preloaded state and is idempotent. That must also
// hold if the leader changes before the promoted job has taken a checkpoint.
func TestPromotion(t *testing.T) {
	for _, persisted := range []bool{false, true} {
		inWorld(t, func(w *world) {
			ctx, program := w.t.Context(), &counting{}
			old := w.submit(program.as("count"), withFiles(), nil)
			next := standbyJobOf(old, program, withFiles())
			earlier := old.nextCheckpoint()
			next.preload(earlier)
			path := old.handOver()
			if persisted {
				next.setDropCommands(true)
				w.check(next.Promote(ctx, path, next.Accepted()))
				synctest.Wait()
				next.setDropCommands(false)
			}
			next.newLeader()
			second := make(chan error)
			go func() { second <- next.Promote(ctx, path, next.Accepted()) }()
			w.check(errors.Join(next.Promote(ctx, path, next.Accepted()), <-second))
			if err := next.Promote(ctx, earlier.Path, next.Accepted()); !errors.Is(err, jobcore.ErrNoStandby) {
				t.Errorf("promote with another checkpoint: %v", err)
			}
			if err := next.Preload(ctx, path); !errors.Is(err, jobcore.ErrNoStandby) {
				t.Errorf("preload after the promotion: %v", err)
			}
			program.exact(w)
		})
	}
}

// TestCancelStandby checks that a cancelled standby ends without affecting the old job, and can no
// longer be promoted.
func TestCancelStandby(t *testing.T) {
	inWorld(t, func(w *world) {
		program := &counting{}
		old := w.submit(program.as("count"), withFiles(), nil)
		next := standbyJobOf(old, program, withFiles())
		c := old.nextCheckpoint()
		next.preload(c)
		w.check(next.Cancel(w.t.Context(), false))
		if err := next.Promote(w.t.Context(), c.Path, next.Accepted()); !errors.Is(err, operations.ErrEnded) &&
			!errors.Is(err, jobmaster.ErrStopped) {
			t.Errorf("promote after a cancel: %v", err)
		}
		<-next.Done()
		if s := next.metadata(); s.Result.State != api.StateCanceled || !s.Result.Following ||
			s.Record.RestoreFrom != "" {
			t.Errorf("the HA metadata is %+v", s)
		}
		_, err := os.Stat(c.Path)
		w.check(err)
		program.exact(w)
	})
}

// TestFollowerOfRelease checks how a leader treats a follower, the new job of a blue/green upgrade
// that was begun under release 0.1. If the follower has not replaced the old job yet, it is
// cancelled and its checkpoints are deleted. Otherwise it keeps running.
func TestFollowerOfRelease(t *testing.T) {
	for _, switched := range []bool{false, true} {
		inWorld(t, func(w *world) {
			ctx, program := w.t.Context(), &counting{}
			j := w.submit(program.as("count"), withFiles(), nil)
			j.nextCheckpoint()
			j.nextCheckpoint()
			j.stop()
			s := j.metadata()
			s.Record.Follows = strings.Repeat("0", 32)
			w.check(w.jobs.PutRecord(ctx, j.ID(), s.Record))
			for i, p := range s.Pointers {
				p.Following = !switched || i == 0
				w.check(w.jobs.UpdatePointer(ctx, j.ID(), p))
			}
			opened := program.opened.Load()
			j.newLeader()
			if switched {
				if j.nextCheckpoint(); !j.view().Follows.Switched {
					t.Error("the job has not switched")
				}
				return
			}
			w.until("the job is cleaned up", func() bool { return j.metadata().Result.GetCleaned() })
			_, err := os.Stat(s.Pointers[0].Path)
			if s = j.metadata(); s.Result.State != api.StateCanceled || !s.Result.Following || len(s.Pointers) > 0 ||
				!errors.Is(err, os.ErrNotExist) {
				t.Errorf("the HA metadata is %+v; its checkpoint: %v", s, err)
			}
			if program.opened.Load() != opened {
				t.Error("it was deployed")
			}
		})
	}
}
