//go:build cluster && servers

package robustness

import (
	"flag"
	"math/rand/v2"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// rounds is the number of partitions in TestPartitions. Use 20 for a long manual run.
var rounds = flag.Int("rounds", 1, "partitions of the leader in TestPartitions")

// partition describes which connections of a JobManager are blocked.
type partition struct {
	name string
	// toStore blocks traffic from the JobManager to etcd, and fromStore blocks the opposite
	// direction. agents blocks both directions between the JobManager and all TaskManagers.
	toStore, fromStore, agents bool
}

var partitions = []partition{
	{"etcd, both ways", true, true, false},
	{"to etcd", true, false, false},
	{"from etcd", false, true, false},
	{"etcd and TaskManagers", true, true, true},
}

// applyPartition blocks the connections of a JobManager as p describes. The zero partition unblocks
// them all.
func (c *cluster) applyPartition(p partition, manager int) {
	for _, s := range c.etcdProxies[manager] {
		s.Silence(p.toStore, p.fromStore)
	}
	for _, row := range c.rpcProxies {
		row[manager].Silence(p.agents, p.agents)
	}
}

// heldTraffic returns how much traffic the proxies between a JobManager and etcd have held back so
// far.
func (c *cluster) heldTraffic(manager int) (n int64) {
	for _, s := range c.etcdProxies[manager] {
		n += s.Held()
	}
	return n
}

// TestPartitions isolates the leader, and heals the partition after another JobManager has taken
// over. It checks that no delayed transaction of the old leader is applied, and that no task
// restarts.
func TestPartitions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{shortTimeouts: true})
	rng := rand.New(rand.NewPCG(uint64(*rounds), 6))
	id := ""
	for i := range *rounds {
		if i%3 == 0 { // a job has enough input for a little more than three rounds
			if id != "" {
				c.Must("cancel", id)
			}
			id = c.SubmitCount(20_000)
		}
		j := c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(2))
		p := partitions[(i+rng.IntN(2)*2)%len(partitions)]
		old, epoch := c.Leader()
		before := c.heldTraffic(old)
		c.applyPartition(p, old)
		rest := c.Without(old)
		r := rest.AwaitTakeover(epoch)
		if r.Restarted != 0 || r.Adopted == 0 {
			t.Errorf("round %d, %s: unexpected takeover: %+v", i, p.name, r)
		}
		rest.AwaitCheckpoints(id, 2)
		if c.heldTraffic(old) == before {
			t.Errorf("round %d, %s: the partition blocked no traffic", i, p.name)
		}
		c.JobManagers[old].AwaitLog(t, "the lease was not renewed")
		c.applyPartition(partition{}, old)
		c.awaitStandby(old)
		c.AwaitTaskManagers(len(c.TaskManagers))
		rest.AwaitCheckpoints(id, 2)
		if k := c.AwaitJob(id, "runs", harness.IsRunning); k.Restarts != j.Restarts {
			t.Errorf("round %d, %s: %d restarts, %d before: %+v", i, p.name, k.Restarts, j.Restarts, k.Failures)
		}
		t.Logf("round %d: %s; %d adopted after %d ms without a leader", i, p.name, r.Adopted, r.LeaderlessMS)
	}
	refused := c.checkHistory()
	t.Logf("%d partitions, %d transactions of former leaders refused, 0 accepted", *rounds, refused)
	c.Must("cancel", id)
	c.AwaitJob(id, "is CANCELED", func(j *api.Job) bool { return j.State == api.StateCanceled })
}

// TestPartitionExact checks that a job's result is exact after the leader was cut off from etcd.
func TestPartitionExact(t *testing.T) {
	t.Parallel()
	c := newCluster(t, layout{shortTimeouts: true})
	id := c.SubmitCount(50_000)
	c.AwaitJob(id, "has checkpoints", harness.HasCheckpoint(2))
	old, epoch := c.Leader()
	c.applyPartition(partitions[0], old)
	rest := c.Without(old)
	rest.AwaitTakeover(epoch)
	c.applyPartition(partition{}, old)
	c.awaitStandby(old) // the old leader's delayed transactions have now reached etcd
	rest.AwaitCheckpoints(id, 2)
	c.FinishCountAfter(id, 0)
	c.checkHistory()
}
