//go:build cluster && servers

package robustness

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// mirrorFault is something that happens to the job. inject returns when it has taken effect.
type mirrorFault struct {
	name   string
	inject func(*mirror)
}

var mirrorFaults = []mirrorFault{
	{"kill a TaskManager or a worker", (*mirror).killExecutor},
	{"kill the leader", (*mirror).killLeader},
	{"kill PostgreSQL", (*mirror).killPostgres},
	{"rescale", (*mirror).rescale},
	{"upgrade", func(m *mirror) { m.id = m.Must(m.upgrade()...).LastLine() }},
	{"upgrade blue/green", func(m *mirror) { m.id = m.Must(m.upgrade("--blue-green")...).LastLine() }},
	{"roll back an upgrade", (*mirror).rollBack},
	{"create a partition", (*mirror).createPartition},
	{"attach a partition", (*mirror).attachPartition},
}

// faultsPerSeed is how many of mirrorFaults a seed takes, so that many seeds fit into a run.
const faultsPerSeed = 4

// planFaults returns the faults during the load and those after it. Both have harmless migrations and,
// if the servers can, a switchover. They share a few of mirrorFaults, or with all both have each.
func (m *mirror) planFaults(all bool) (load, log []mirrorFault) {
	both := []mirrorFault{{"migrate harmlessly", (*mirror).migrateHarmlessly}}
	if m.pair.SyncsSlots {
		both = append(both, mirrorFault{"switch over", (*mirror).switchOver})
	}
	either := []mirrorFault{{"add a table", (*mirror).addTable}}
	if all {
		both = append(both, mirrorFaults...)
	} else {
		either = append(either, m.shuffled(mirrorFaults)[:faultsPerSeed]...)
	}
	either = m.shuffled(either)
	half := len(either) / 2
	breaking := []mirrorFault{{m.breaking.name + " and reload", (*mirror).migrateAndReload}}
	return m.shuffled(both, either[:half]), m.shuffled(both, either[half:], breaking)
}

// shuffled returns the faults of all lists in a random order.
func (m *mirror) shuffled(lists ...[]mirrorFault) []mirrorFault {
	all := slices.Concat(lists...)
	m.rand.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	return all
}

// inject injects a fault, and waits until the job completes checkpoints again.
func (m *mirror) inject(phase string, f mirrorFault) {
	m.T.Logf("%s %s, after %s changes: %s", time.Now().Format("15:04:05.000"), phase, m.value(m.target, publishedChanges), f.name)
	f.inject(m)
	m.app.awaitCommits()
	m.AwaitJob(m.id, "runs", harness.IsRunning)
	m.AwaitCheckpoints(m.id, 1)
	m.AwaitJob(m.id, "leaves all other slots free", m.hasSpareSlots)
}

// hasSpareSlots reports whether the TaskManagers that run now are registered, and only j takes their
// slots. A blue/green upgrade would be refused before that.
func (m *mirror) hasSpareSlots(j *api.Job) bool {
	all, _ := m.Client.TaskManagers(m.T.Context()) // the list is empty while there is no leader
	free := 0
	for _, registered := range all {
		if slices.ContainsFunc(m.TaskManagers, func(p *harness.Process) bool { return p.PID() == registered.PID }) {
			free += registered.SlotsFree
		}
	}
	return free == len(m.TaskManagers)*mirrorSlots-j.Parallelism
}

// killExecutor kills a TaskManager of the job, or the job's worker there.
func (m *mirror) killExecutor() {
	j := m.AwaitJob(m.id, "runs", harness.IsRunning)
	if p := m.TaskManagerOf(j); m.rand.IntN(2) == 0 {
		m.KillWorker(j, p)
	} else {
		m.T.Logf("%s is killed", p.Name)
		p.Kill(m.T)
		p.Start(m.T)
	}
	m.AwaitJob(m.id, "has restarted", hasRestarts(j.Restarts+1))
}

// killLeader kills the leading JobManager, and starts it again as the standby.
func (m *mirror) killLeader() {
	old, _ := m.Leader()
	m.AwaitStandby(1-old, old)
	m.KillLeader()
	m.JobManagers[old].Start(m.T)
}

// killPostgres kills the primary, which has both databases, and starts it again.
func (m *mirror) killPostgres() {
	m.outage(func() {
		m.pair.Primary.Kill()
		m.pair.Primary.Start()
		m.pair.AwaitStandby()
	})
}

// switchOver exchanges the roles of the servers as soon as the standby has the slot.
func (m *mirror) switchOver() {
	m.pair.AwaitSynced(mirrorSlot)
	m.outage(m.pair.SwitchOver)
}

// outage takes the primary away in the middle of the application's transactions, and connects the
// test and the application to the next one.
func (m *mirror) outage(cause func()) {
	m.app.burst()
	m.await("has a writer beside it", m.source, "EXISTS (SELECT FROM pg_stat_activity WHERE datname = 'weir' AND usename = 'weir' AND backend_xid IS NOT NULL)")
	m.app.outage.Store(true)
	cause()
	m.app.stop()
	m.source.Close()
	m.target.Close()
	m.connect()
	m.startApplication()
}

// addTable upgrades to a program that reads one more table. The next fault tends to hit its load.
func (m *mirror) addTable() {
	m.read++
	var flags []string
	if m.rand.IntN(2) == 0 {
		flags = append(flags, "--blue-green")
	}
	m.id = m.Must(m.upgrade(flags...)...).LastLine()
}

func (m *mirror) rescale() {
	p := 1 + (m.Describe(m.id).Parallelism+m.rand.IntN(mirrorSlots-1))%mirrorSlots
	m.Must("rescale", m.id, "-p", fmt.Sprint(p))
	m.AwaitJob(m.id, fmt.Sprint("has the parallelism ", p), func(j *api.Job) bool { return j.Parallelism == p })
}

// upgrade returns the command that upgrades the job to its next release.
func (m *mirror) upgrade(flags ...string) []string {
	m.release++
	return slices.Concat([]string{"upgrade", m.id}, flags, m.program(), []string{"--release", fmt.Sprint(m.release)})
}

// rollBack upgrades to a program that reads a few changes and fails, so that the old program has to
// read them again. The longer interval gives it the time for that.
func (m *mirror) rollBack() {
	flags := []string{"-D", "execution.checkpointing.interval=2s"}
	if m.rand.IntN(2) == 0 {
		flags = append(flags, "--blue-green")
	}
	r := m.Run(append(m.upgrade(flags...), "--broken")...)
	harness.CheckError(m.T, r, 7, "this release is broken", "continues with the old program")
	old := m.id
	if m.id = m.RunningJob(m.T); m.id == "" || m.id == old {
		m.T.Fatalf("job %q runs after the rollback of job %s: %v", m.id, old, r)
	}
}
