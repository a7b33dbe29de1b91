package local

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/minicluster"
)

var (
	seeds     = flag.Uint64("seeds", 4, "number of seeds for the randomized tests; they cycle through four sets of settings")
	firstSeed = flag.Uint64("seed", 0, "first seed")
)

// seedSettings are the job settings, of which each seed uses one set in turn.
var seedSettings = []map[string]string{
	{"state.backend.type": "heap"},
	{"state.backend.type": "pebble"},
	{"state.backend.type": "heap", "execution.checkpointing.aligned-checkpoint-timeout": "0 s"},
	{"state.backend.type": "pebble", "execution.checkpointing.unaligned.enabled": "false"},
}

const taskManagers = 3

// TestBubble injects a fault every 20 to 90 s into a job that runs for 30 minutes of virtual time,
// and then checks that each result was committed exactly once.
func TestBubble(t *testing.T) {
	stats := map[string]int{}
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				l := &ledger{}
				runWithFaults(t, dir, seed, stats, l.build, 28*time.Minute, (*bubble).finish)
				l.verify(t)
				stats["repeated commits"] += l.repeated
			})
		})
	}
	t.Logf("%v", stats)
	if *seeds < 4 || t.Failed() {
		return
	}
	for _, path := range []string{"worker", "taskmanager", "leader", "deposed", "disconnected", "silent", "unknown",
		"unknown in storage", "restarts", "adopted"} {
		if stats[path] == 0 {
			t.Errorf("no seed had a case of %q: %v", path, stats)
		}
	}
}

// bubble is a cluster in a synctest bubble, with the job under test.
type bubble struct {
	*minicluster.Cluster
	t       *testing.T
	r       *rand.Rand
	store   flakyHA
	id      job.ID
	start   time.Time
	stats   map[string]int
	members []int // indexes of the running TaskManagers
	added   int
}

// runWithFaults starts a job and injects faults for the given time, and then calls end. It counts
// what happened in stats.
func runWithFaults(t *testing.T, dir string, seed uint64, stats map[string]int, build func(*weir.Env) error, faults time.Duration, end func(*bubble)) {
	plan, program, err := weir.ProgramFor(nil, func(string) string { return "" }, build)
	if err != nil {
		t.Fatal(err)
	}
	c := &bubble{t: t, r: rand.New(rand.NewPCG(seed, 0xb0bb1e)), store: ha.NewMemory(), stats: stats,
		members: []int{0, 1, 2}, added: taskManagers}
	if seed%2 == 0 {
		c.store = newStorageHA(t)
	}
	c.Cluster, err = minicluster.Start(minicluster.Options{
		TaskManagers: taskManagers, Dir: dir, HA: c.store, NewProgram: program, Memory: 32 << 20,
		OnRestart: func(r minicluster.Restart) { t.Logf("%v: restart: %s", time.Now().Format(time.TimeOnly), r.Cause) },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}()
	with := map[string]string{"parallelism.default": "2", "execution.checkpointing.interval": "10 s"}
	for k, v := range seedSettings[seed%uint64(len(seedSettings))] {
		with[k] = v
	}
	c.start = time.Now()
	if c.id, err = c.Submit(t.Context(), plan, with); err != nil {
		t.Fatal(err)
	}
	for time.Since(c.start) < faults {
		c.sleep(20, 90)
		c.injectFault()
	}
	c.store.SetFault(nil)
	end(c)
}

// finish waits for the job to finish. Its input is nearly exhausted by then.
func (c *bubble) finish() {
	ctx, cancel := context.WithTimeout(c.t.Context(), 15*time.Minute)
	defer cancel()
	r, err := c.Wait(ctx, c.id)
	j := c.view()
	if err != nil || r.State != api.StateFinished {
		c.t.Fatalf("the job has not finished: %v, %v; it is %s, failures %+v, checkpoints %+v", r, err, j.State,
			j.Failures, j.Checkpoints)
	}
	if d := time.Since(c.start); d < 25*time.Minute {
		c.t.Errorf("it took only %v", d)
	}
	c.stats["restarts"] += j.Restarts
	c.stats["checkpoints"] += int(j.Checkpoints.Completed)
}

func (c *bubble) view() *api.Job {
	j, err := c.JobManager().API().Job(context.Background(), c.id)
	if err != nil {
		c.t.Fatal(err)
	}
	return j
}

// sleep waits for a random virtual time between from and to seconds.
func (c *bubble) sleep(from, to int) {
	<-time.After(time.Duration(from+c.r.IntN(to-from)) * time.Second)
}

// injectFault injects one random fault.
func (c *bubble) injectFault() {
	n := c.r.IntN(len(c.members))
	on := c.members[n]
	kind, happened := "", true
	switch c.r.IntN(8) {
	case 0, 1:
		kind, happened = "worker", c.KillWorker(on)
	case 2:
		kind = "taskmanager"
		if err := c.StopTaskManager(on); err != nil {
			c.t.Errorf("end of TaskManager %d: %v", on, err)
		}
		if err := c.AddTaskManager(); err != nil {
			c.t.Fatal(err)
		}
		c.members[n] = c.added
		c.added++
	case 3:
		kind = "leader"
		if err := c.ReplaceJobManager(); err != nil {
			c.t.Fatal(err)
		}
		c.awaitTakeover()
	case 4:
		kind = "deposed"
		c.store.Depose()
		c.awaitTakeover()
	case 5:
		kind, happened = "disconnected", c.Disconnect(on)
	case 6:
		kind, happened = "silent", c.Silence(on, time.Duration(1+c.r.IntN(20))*time.Second)
	case 7:
		c.failTransactions()
		return
	}
	if happened {
		c.stats[kind]++
	}
}

// awaitTakeover waits until a leader has taken over the job.
func (c *bubble) awaitTakeover() {
	for range 600 {
		l, err := c.JobManager().API().Leader(context.Background())
		if err == nil && l.Takeover != nil && l.Takeover.Open == 0 && c.JobManager().Leads() {
			c.stats["adopted"] += l.Takeover.Adopted
			return
		}
		<-time.After(100 * time.Millisecond)
	}
	c.t.Fatal("no leader has taken the job over in a minute")
}

// failTransactions makes HA transactions fail with an unknown outcome for a while. Some of them are
// applied and some are not.
func (c *bubble) failTransactions() {
	r := rand.New(rand.NewPCG(c.r.Uint64(), 0)) // called under the store's lock
	if s, ok := c.store.(*storageHA); ok {
		c.stats["unknown in storage"] += s.failWrites(r, c.sleep)
		return
	}
	c.store.SetFault(func(ha.Txn) (bool, error) {
		switch r.IntN(6) {
		case 0:
			c.stats["unknown"]++
			return true, ha.ErrUnknown
		case 1:
			return false, ha.ErrUnknown
		}
		return false, nil
	})
	c.sleep(5, 40)
	c.store.SetFault(nil)
}
