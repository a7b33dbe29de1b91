//go:build cluster && servers

package cluster

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

var (
	transactionsSeed     = flag.Uint64("transactions-seed", 1, "the first seed of TestTransactions")
	transactionsSeeds    = flag.Uint64("transactions-seeds", 1, "number of seeds of TestTransactions")
	transactionsMiB      = flag.Int("transactions-mib", 0, "run TestLargeTransaction with a transaction of this `size`")
	transactionsRate     = flag.Int("transactions-rate", 0, "run TestCommitLatency with this `number` of transactions a second")
	transactionsPartners = flag.Int("transactions-partners", 0, "run TestManyPartners with this `number` of partners")
)

// TestTransactions lets pgbench move money between two tables, while a reader checks their copy and
// views of them, one through a link table. After each fault, the target must reach a later state of the source.
//
// A seed fixes the settings and the order of the faults, but not the timing. For a long run, use:
//
//	make transactions SEEDS=20
func TestTransactions(t *testing.T) {
	t.Parallel()
	for seed := *transactionsSeed; seed < *transactionsSeed+*transactionsSeeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			b := newBank(t, seed, harness.Layout{JobManagers: 2, TaskManagers: 2, Slots: bankSlots, Etcd: true, Settings: []string{
				"restart-strategy.exponential-delay.max-backoff=1s", "jobmanager.blocklist.failures=1000",
			}})
			b.startPgbench(100)
			settings := []string{"-p", fmt.Sprint(2 + b.rand.IntN(2)), "-D", "state.backend.type=" + []string{"heap", "pebble"}[seed%2]}
			b.submit(append(settings, harness.FastRecovery...)...)
			b.AwaitJob(b.id, "has a checkpoint", harness.HasCheckpoint(1))
			b.interrupt() // this tends to hit the load
			b.awaitVersion(1)
			faults := slices.Concat(bankInterruptions, bankEpisodes)
			for _, i := range b.rand.Perm(len(faults)) {
				b.inject(faults[i])
				b.awaitVersion(1)
			}
			b.finish()
		})
	}
}

// TestLargeTransaction publishes one transaction that exceeds the memory of the only worker.
func TestLargeTransaction(t *testing.T) {
	if *transactionsMiB == 0 {
		t.Skip("make transactions MIB=512 runs it")
	}
	const memoryMiB = 256
	b := newBank(t, 1, harness.Layout{TaskManagers: 1, Slots: 2, Memory: fmt.Sprint(memoryMiB, "m")})
	b.startPgbench(20)
	b.submit("-p", "2", "-D", "execution.checkpointing.interval=1s")
	b.awaitVersion(1)
	before := b.Describe(b.id)
	b.exec(fmt.Sprintf("CALL long_transfer(%d, 1024)", *transactionsMiB*1024))
	committed := time.Now()
	b.awaitVersion(1)
	b.CheckUnharmed(before, "the large transaction")
	peak := memoryPeak(t, harness.WorkerPID(t, before)) >> 20
	t.Logf("%d MiB were published after %v; the worker has %d MiB, and its peak RSS is %d MiB",
		*transactionsMiB, time.Since(committed).Round(time.Second), memoryMiB, peak)
	if peak > 2*memoryMiB {
		t.Error("the worker has taken more than twice its memory")
	}
	b.finish()
}

// TestManyPartners changes rows that have more partners than fit into the memory of the only worker.
func TestManyPartners(t *testing.T) {
	if *transactionsPartners == 0 {
		t.Skip("make transactions PARTNERS=1000000 runs it")
	}
	const memoryMiB = 256
	b := newBank(t, 1, harness.Layout{TaskManagers: 1, Slots: 2, Memory: fmt.Sprint(memoryMiB, "m")})
	b.exec(fmt.Sprintf("INSERT INTO accounts VALUES (101, 1, 0); INSERT INTO deposits SELECT 1000 + i, 101, 0 FROM generate_series(1, %d) i", *transactionsPartners))
	awaitPublished := func() (checkpoints []int64) { // it may take longer than a test waits for one event
		for want := b.number("SELECT count(*) FROM history"); b.version.Load() <= want && !t.Failed(); {
			history := b.AwaitCheckpoints(b.id, 1).Checkpoints.History // the newest first
			last := slices.IndexFunc(history, func(c api.Checkpoint) bool { return c.Status == api.CheckpointCompleted })
			checkpoints = append(checkpoints, history[last].DurationMS)
		}
		slices.Sort(checkpoints)
		return checkpoints
	}
	b.startPgbench(20)
	b.submit("-p", "2", "-D", "execution.checkpointing.interval=1s")
	awaitPublished()
	for _, statement := range []string{"UPDATE accounts SET branch = 2 WHERE id = 101", "INSERT INTO owners VALUES (101, 1)"} {
		before := b.Describe(b.id)
		b.exec(statement)
		committed := time.Now()
		took := awaitPublished()
		b.CheckUnharmed(before, statement)
		peak := memoryPeak(t, harness.WorkerPID(t, before)) >> 20
		t.Logf("%s: published after %v, with %d checkpoints of %d ms (median) to %d ms; the worker has %d MiB, and its peak RSS is %d MiB",
			statement, time.Since(committed).Round(time.Second), len(took), took[len(took)/2], took[len(took)-1], memoryMiB, peak)
		if peak > 2*memoryMiB {
			t.Error("the worker has taken more than twice its memory")
		}
	}
	b.finish()
}

// TestCommitLatency logs the time from a commit of the source to that of the target, by the server's
// timestamps of both, for 30 checkpoints without faults.
func TestCommitLatency(t *testing.T) {
	if *transactionsRate == 0 {
		t.Skip("make transactions RATE=1000 runs it")
	}
	b := newBank(t, 1, harness.Layout{TaskManagers: 1, Slots: 2})
	b.submit("-p", "2", "-D", "execution.checkpointing.interval=1s")
	b.awaitVersion(0)
	b.startPgbench(*transactionsRate)
	b.AwaitCheckpoints(b.id, 30)
	b.finish()
	const query = `WITH commits AS (
			SELECT extract(epoch FROM pg_xact_commit_timestamp(s.xmin)) AS at,
				extract(epoch FROM pg_xact_commit_timestamp(t.xmin) - pg_xact_commit_timestamp(s.xmin)) AS delay
			FROM history s JOIN target.history t USING (id) WHERE id > 1)
		SELECT count(*) / (max(at) - min(at)), percentile_disc(0.5) WITHIN GROUP (ORDER BY delay),
			percentile_disc(0.99) WITHIN GROUP (ORDER BY delay), max(delay) FROM commits`
	var rate, median, p99, longest float64
	if err := b.db.QueryRow(query).Scan(&rate, &median, &p99, &longest); err != nil {
		t.Fatal(err)
	}
	t.Logf("%.0f transactions a second, in checkpoint intervals of 1 s: median %.2f, p99 %.2f, max %.2f", rate, median, p99, longest)
}

// bankFault is something that happens to the job. inject returns when it has taken effect.
type bankFault struct {
	name   string
	inject func(*bank)
}

// bankInterruptions also happen during a load, a reload and a long transaction.
var bankInterruptions = []bankFault{
	{"kill a worker", (*bank).killWorker},
	{"kill a TaskManager", (*bank).killTaskManager},
	{"rescale", (*bank).rescale},
	{"upgrade", func(b *bank) { b.upgrade() }},
	{"stop and start", func(b *bank) { b.stopAndStart() }},
}

var bankEpisodes = []bankFault{
	{"kill the leader", (*bank).killLeader},
	{"cut the source's connections", func(b *bank) { b.cut(0) }},
	{"cut the sink's connections", func(b *bank) { b.cut(1) }},
	{"drain and start", (*bank).drain},
	{"reload", (*bank).reload},
	{"back pressure", (*bank).backPressure},
	{"a transaction that spans checkpoints", (*bank).longTransaction},
}

func (b *bank) inject(f bankFault) {
	b.AwaitJob(b.id, "runs", harness.IsRunning)
	b.T.Logf("%s version %d: %s", time.Now().Format("15:04:05.000"), b.version.Load(), f.name)
	f.inject(b)
}

func (b *bank) interrupt() { b.inject(bankInterruptions[b.rand.IntN(len(bankInterruptions))]) }

func (b *bank) killWorker() {
	j := b.AwaitJob(b.id, "runs", harness.IsRunning)
	b.KillWorker(j, b.TaskManagerOf(j))
	b.awaitRestart(j)
}

func (b *bank) killTaskManager() {
	j := b.AwaitJob(b.id, "runs", harness.IsRunning)
	p := b.TaskManagerOf(j)
	p.Kill(b.T)
	p.Start(b.T)
	b.awaitRestart(j)
}

func (b *bank) awaitRestart(before *api.Job) {
	b.AwaitJob(b.id, "has restarted", func(j *api.Job) bool { return j.Restarts > before.Restarts })
}

func (b *bank) killLeader() {
	old, _ := b.Leader()
	b.AwaitStandby(1-old, old)
	b.KillLeader()
	b.JobManagers[old].Start(b.T)
}

func (b *bank) cut(proxy int) {
	b.await("a connection is cut", func() bool {
		defer b.proxies[proxy].Heal()
		return b.proxies[proxy].Cut(true) > 0
	})
}

func (b *bank) rescale() {
	p := 1 + (b.Describe(b.id).Parallelism+b.rand.IntN(bankSlots-1))%bankSlots
	b.Must("rescale", b.id, "-p", fmt.Sprint(p))
	b.AwaitJob(b.id, fmt.Sprint("has the parallelism ", p), func(j *api.Job) bool { return j.Parallelism == p })
}

func (b *bank) upgrade(flags ...string) {
	b.release++
	command := slices.Concat([]string{"upgrade", b.id}, flags, b.program, []string{"--release", fmt.Sprint(b.release)})
	b.id = b.Must(command...).LastLine()
}

func (b *bank) stopAndStart(flags ...string) {
	b.Must("stop", b.id, "-p", filepath.Join(b.Dir, "savepoints"))
	b.id = b.Must(append([]string{"start", b.id, "-d"}, flags...)...).LastLine()
}

func (b *bank) drain() {
	savepoint := b.Must("stop", b.id, "--drain", "-p", filepath.Join(b.Dir, "savepoints")).LastLine()
	b.id = b.Must("start", b.id, "-d", "-s", savepoint).LastLine()
}

// reload loads tables again. The deposits that are closed while the job is down need a sweep.
func (b *bank) reload() {
	setting := "execution.state-recovery.reload=" + []string{"deposits", "accounts", "accounts,deposits"}[b.rand.IntN(3)]
	if b.rand.IntN(2) == 0 {
		b.upgrade("-D", setting)
	} else {
		b.stopAndStart("-D", setting)
	}
	b.interrupt()
}

// backPressure checks that the target advances while an operator after a shuffle has a backlog.
func (b *bank) backPressure() {
	b.whileSlow("slow-view", "DO $$ BEGIN FOR i IN 1..100 LOOP CALL long_transfer(70, 1000); COMMIT; END LOOP; END $$", func() {
		want := b.states.Load() + 4 // the first may be from before the backlog
		b.await("the target advances under back pressure", func() bool { return b.states.Load() >= want })
	})
}

// longTransaction restores the job from a checkpoint at which money has left an account, and has not
// reached its deposit.
func (b *bank) longTransaction() {
	b.whileSlow("slow-source", "CALL long_transfer(10000, 1)", func() {
		b.AwaitCheckpoints(b.id, 2)
		b.interrupt()
	})
}

// whileSlow slows an operator of jobs/bank down, and calls f when that has got to the rows of a statement.
func (b *bank) whileSlow(operator, statement string, f func()) {
	path := filepath.Join(b.Dir, operator)
	delayed := func() int64 {
		info, err := os.Stat(path)
		if err != nil {
			b.T.Fatal(err)
		}
		return info.Size()
	}
	b.write(path, "")
	b.exec(statement)
	b.await(operator+" delays a row", func() bool { return delayed() > 0 })
	f()
	b.T.Logf("%s has delayed %d rows, and the target has version %d", operator, delayed(), b.version.Load())
	if err := os.Remove(path); err != nil {
		b.T.Fatal(err)
	}
}
