//go:build servers

package cdc

import (
	"strings"
	"testing"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/postgres/cdc"
	"github.com/weirstream/weir/weirtest"
)

// TestLimits runs jobs with many tables on a server with few slots and senders.
func TestLimits(t *testing.T) {
	t.Parallel()
	s := startPlain(t)
	s.exec(t, "ALTER SYSTEM SET max_wal_senders = 2", "ALTER SYSTEM SET max_replication_slots = 1")
	s.restart()
	uids := strings.Split("abcdefghijklmn", "")
	p := newShop(s.table(t, create(uids...), "CREATE ROLE @ LOGIN PASSWORD 'secret'"), uids...)
	p.login = p.name + ":secret"
	log := &logged{TB: t}
	separately := func(uids ...string) *weirtest.Job {
		return weirtest.Run(log, func(env *weir.Env) error {
			for _, uid := range uids {
				env.From(uid, cdc.Table[int64, row](s.Database(p.login), p.name+"_"+uid, uid)).Discard(uid + "-end")
			}
			return nil
		})
	}

	// One error has all statements, also for a source for each table, and nothing is created.
	cause := separately(uids...).WaitFailed()
	if n := len(statementsOf(cause)); n != 4+2*len(uids) || !strings.Contains(cause, "cdc.Tables") {
		t.Errorf("%d statements in %q", n, cause)
	}
	cause, _ = p.fails("standbys and pg_basebackup need 2 more")
	if s.value(t, "EXISTS (TABLE pg_replication_slots) OR EXISTS (TABLE pg_publication)") == "true" {
		t.Error("a refused job has left a slot or a publication")
	}
	p.do(statementsOf(cause)...)
	s.restart()

	p.start(0, weirtest.Setting("parallelism.default", "8")).valve.pass(t, p.job, 3*len(uids)-1)
	if n := s.value(t, "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'weir' HAVING count(*) > 6"); n != "" {
		t.Errorf("the load has %s connections", n)
	}
	p.suspend()
	p.catchUp(p.start(unlimited).job)
	t.Run("base backup", func(t *testing.T) { s.Replica(t) })
	p.finish()

	// A source of one table that fits is only warned.
	p.do("CREATE PUBLICATION a FOR TABLE @_a")
	tight := separately("a")
	until(t, "the warning", func() bool { return log.has("max_replication_slots is 2, but with this job 2 are in use") })
	tight.Cancel()

	// The source leaves the senders to synchronous standbys.
	reset := s.set(t, "synchronous_standby_names", "3 (x, y, z)")
	p.start(unlimited)
	until(t, "the wait", func() bool { return p.log.has("a synchronous standby is not connected") })
	reset()
	p.finish()
}
