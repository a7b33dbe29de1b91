//go:build servers

package cdc

import (
	"fmt"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/weirtest"
)

// TestFailover runs each test on a primary and a standby of its own.
func TestFailover(t *testing.T) {
	t.Parallel()
	start := servers.InstallPostgres(t, "18")
	for name, test := range map[string]func(*replicated){
		"switchover":              (*replicated).testSwitchover,
		"switchover during load":  (*replicated).testSwitchoverDuringLoad,
		"lost commit":             (*replicated).testLostCommit,
		"lost commit during load": (*replicated).testLostCommitDuringLoad,
		"lost unread commits":     (*replicated).testLostUnreadCommits,
		"warning":                 (*replicated).testWarning,
		"awaited slots":           (*replicated).testAwaitedAfterFailover,
		"slot without failover":   (*replicated).testSlotWithoutFailover,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newReplicated(t, start(t)))
		})
	}
}

const (
	replicatedRows = 100
	lostCommits    = "has lost commits that the job has read"
)

// replicated is a table on a primary with a standby. Its source knows both hosts.
type replicated struct {
	*table
	pair   *servers.Pair
	source *valve[change]
}

func newReplicated(t *testing.T, primary *servers.SQL) *replicated {
	r := &replicated{pair: servers.NewPair(t, primary)}
	r.table = &table{server: connect(t, primary), t: t, name: "replicated", login: servers.SQLLogin}
	r.do(plain, fmt.Sprintf("INSERT INTO @ SELECT generate_series(1, %d), 0", replicatedRows))
	both := postgres.Database(r.pair.Address(r.login))
	r.source = &valve[change]{Source: cdc.Table[int64, row](both, r.name, r.name, cdc.ChunkRows(10))}
	return r
}

// loadAnd returns the inserts of the load, followed by changes.
func (*replicated) loadAnd(changes ...string) (all []string) {
	for id := 1; id <= replicatedRows; id++ {
		all = append(all, fmt.Sprintf("insert %d {%[1]d 0}", id))
	}
	return append(all, changes...)
}

// loading starts a job that halts within its first chunk, and whose slot the standby has.
func (r *replicated) loading() (j *job[int64, row]) {
	r.pair.SyncNewSlot(r.name, func() { j = runSource(r.table, weir.Source[change](r.source)) })
	r.source.pass(r.t, j.Job, 5)
	return j
}

// following starts a job that reads the log, and whose slot the standby has.
func (r *replicated) following(opts ...weirtest.Option) *job[int64, row] {
	r.source.allow(unlimited)
	j := runSource(r.table, weir.Source[change](r.source), opts...)
	r.catchUp(j.Job)
	r.pair.AwaitSynced(r.name)
	return j
}

func (r *replicated) switchOver() {
	r.pair.AwaitSynced(r.name)
	r.pair.SwitchOver()
	r.server = connect(r.t, r.pair.Primary)
}

func (r *replicated) failOver() {
	r.pair.FailOver()
	r.server = connect(r.t, r.pair.Primary)
}

// testSwitchover: the job follows the primary to the other host and back, and emits each change once.
// The first switchover falls within a transaction.
func (r *replicated) testSwitchover() {
	j := r.following()
	r.source.allow(0)
	r.do("DELETE FROM @ WHERE id <= 2")
	r.source.pass(r.t, j.Job, 1)
	r.switchOver()
	r.source.allow(unlimited)
	r.do("DELETE FROM @ WHERE id = 3")
	r.catchUp(j.Job)
	r.switchOver()
	r.do("DELETE FROM @ WHERE id = 4")
	savepoint := j.stop(r.loadAnd("delete 1", "delete 2", "delete 3", "delete 4")...)

	r.do("DELETE FROM @ WHERE id = 5")
	r.run(weirtest.From(savepoint)).stop("delete 5")
}

// testSwitchoverDuringLoad: the load continues on the new primary, whose log has the changes of both.
func (r *replicated) testSwitchoverDuringLoad() {
	j := r.loading()
	r.do("DELETE FROM @ WHERE id = 1")
	r.switchOver()
	r.do("DELETE FROM @ WHERE id = 2")
	r.source.allow(unlimited)
	j.stop(r.loadAnd("delete 1", "delete 2")...)
}

// testLostCommit: the job refuses a primary that lacks a change which it has emitted. So does a restored
// job, when the new log has grown beyond its position.
func (r *replicated) testLostCommit() {
	j := r.following()
	r.pair.Disconnect()
	r.do("DELETE FROM @ WHERE id = 1")
	r.catchUp(j.Job)
	savepoint := j.Savepoint()
	r.failOver()
	j.refused(lostCommits)

	r.do("CREATE TABLE unread AS SELECT generate_series(1, 50000)")
	r.run(weirtest.From(savepoint)).refused(lostCommits)
}

// testLostCommitDuringLoad: the job has the lost commit from its chunks, and has not read the log yet.
func (r *replicated) testLostCommitDuringLoad() {
	j := r.loading()
	r.pair.Disconnect()
	r.do("UPDATE @ SET n = 1")
	r.source.pass(r.t, j.Job, replicatedRows/2)
	j.AwaitCheckpoint(2)
	r.failOver()
	r.source.allow(unlimited)
	j.refused(lostCommits)
}

// testLostUnreadCommits: the job has passed the fork, but has emitted nothing from beyond it. It must
// not skip the commits of the new primary that lie before its old position.
func (r *replicated) testLostUnreadCommits() {
	j := r.following()
	r.do("DELETE FROM @ WHERE id = 1")
	r.pair.Disconnect()
	r.do("CREATE TABLE unread AS SELECT generate_series(1, 50000)")
	passed := r.value(r.t, "pg_current_wal_flush_lsn()")
	r.await(r.t, "EXISTS (SELECT FROM pg_replication_slots WHERE confirmed_flush_lsn >= '"+passed+"')")
	r.failOver()
	r.do("DELETE FROM @ WHERE id = 2")
	if r.value(r.t, "pg_current_wal_lsn() < '"+passed+"'") != "true" {
		r.t.Fatal("the new commit does not lie before the job's old position")
	}
	savepoint := j.stop(r.loadAnd("delete 1", "delete 2")...)

	r.do("DELETE FROM @ WHERE id = 3")
	r.run(weirtest.From(savepoint)).stop("delete 3")
}

// testWarning: the source warns if it can get ahead of the standby, and only then.
func (r *replicated) testWarning() {
	const setting = "synchronized_standby_slots"
	log := &logged{TB: r.t}
	build := func(env *weir.Env) error {
		env.From("table", sourceOf[int64, row](r.table)).Print()
		return nil
	}
	j := weirtest.Run(log, build, weirtest.Capture("table-print", new([]change)))
	r.catchUp(j)
	savepoint, _ := j.Stop()
	if log.has(setting) {
		r.t.Fatalf("the source warns although %s names the standby", setting)
	}
	r.set(r.t, setting, "")
	weirtest.Run(log, build, weirtest.Capture("table-print", new([]change)), weirtest.From(savepoint))
	until(r.t, "the warning", func() bool { return log.has(setting) })
}

// testSlotWithoutFailover: the source turns its slot into a failover slot. A copy of a slot is none.
func (r *replicated) testSlotWithoutFailover() {
	savepoint := r.run().stop(r.loadAnd()...)
	r.do("SELECT pg_copy_logical_replication_slot('@', '@_copy')", "SELECT pg_drop_replication_slot('@')")
	const copies = "SELECT count(*) = 0 FROM pg_replication_slots WHERE synced"
	standby := connect(r.t, r.pair.Standby)
	standby.await(r.t, "pg_reload_conf() AND ("+copies+")") // a reload wakes the worker that drops the copy
	r.do("SELECT pg_copy_logical_replication_slot('@_copy', '@')", "SELECT pg_drop_replication_slot('@_copy')")
	if r.slot("failover") != "false" {
		r.t.Fatal("the slot is a failover slot before the job has started")
	}
	j := r.following(weirtest.From(savepoint))
	r.switchOver()
	r.do("DELETE FROM @ WHERE id = 1")
	j.stop("delete 1")
}
