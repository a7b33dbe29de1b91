//go:build cluster

package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirstream/weir/integration/harness"
)

// envKills names the environment variable that sets the number of rounds of TestKillsAtAnyTime.
const envKills = "WEIR_TEST_KILLS"

// TestKillsAtAnyTime kills processes at random times, so a job may be deploying, running or
// finishing at that moment. It checks that each job still has the correct result.
func TestKillsAtAnyTime(t *testing.T) {
	t.Parallel()
	kills := 4
	if s := os.Getenv(envKills); s != "" {
		var err error
		if kills, err = strconv.Atoi(s); err != nil {
			t.Fatal(err)
		}
	}
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 3})
	random := rand.New(rand.NewPCG(harness.Seed(t), 0))
	disturbed := 0
	// By chance, no kill may restart a job. In that case, run additional rounds.
	for i := 0; i < kills || disturbed == 0 && i < 5*kills; i++ {
		id := c.Submit("-D", "restart-strategy.exponential-delay.initial-backoff=50ms",
			"-D", "state.backend.type="+[]string{"heap", "pebble"}[i%2], harness.Bench(t), "--",
			"--n", fmt.Sprint(harness.CountRecords), "--keys", fmt.Sprint(harness.CountKeys), "--parallelism", "2", "--checkpoint-ms", "50", "--rate", "700000")
		victim := c.TaskManagers[random.IntN(len(c.TaskManagers))]
		what := []string{"TaskManager", "JobManager", "two TaskManagers"}[random.IntN(3)]
		pause := time.Duration(random.Int64N(int64(2500 * time.Millisecond)))
		<-time.After(pause)
		switch what {
		case "JobManager":
			victim = c.JobManagers[0]
		case "two TaskManagers":
			for _, p := range c.TaskManagers {
				if p != victim {
					p.Kill(t)
					p.Start(t)
					break
				}
			}
		}
		victim.Kill(t)
		victim.Start(t)
		j := c.AwaitFinished(id)
		if j.Incarnation > 1 {
			disturbed++
		}
		if j.Result == nil || !strings.HasSuffix(j.Result.ClosingLine, harness.CountResult) {
			t.Errorf("%d: %s killed after %v: incarnation %d, result %+v", i, what, pause, j.Incarnation, j.Result)
		}
		c.AwaitSlots(3)
	}
	t.Logf("%d of %d kills restarted the job", disturbed, kills)
	if disturbed == 0 && kills > 0 {
		t.Error("no kill restarted a job")
	}
}

// TestCleanStop stops a TaskManager with SIGTERM. It checks that the worker exits too, and that the
// job is restored from a checkpoint on the remaining TaskManagers.
func TestCleanStop(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Layout{TaskManagers: 3})
	id := c.SubmitCount(100_000)
	j := c.AwaitJob(id, "has a checkpoint", harness.HasCheckpoint(1))
	p := c.TaskManagerOf(j)
	pid := harness.WorkerPIDOn(t, j, p)
	p.Terminate(t)
	if syscall.Kill(pid, 0) == nil {
		t.Error("the worker is still running after its TaskManager has stopped")
	}
	c.FinishRestoredCount(j)
}
