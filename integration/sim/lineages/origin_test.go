package lineages

import (
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/jobmanager/lineage"
)

// TestLostOrigin runs a sequence that random commands hardly ever produce. A job starts from another
// cluster's savepoint, and loses its worker before its first checkpoint. The other cluster deletes
// the savepoint before or during an upgrade of the job.
func TestLostOrigin(t *testing.T) {
	for seed := range uint64(200) {
		if r := play(seed, true, (*world).loseOrigin); r.Violation != "" {
			t.Fatalf("%s\nseed %d: %s", strings.Join(r.Trace, "\n"), seed, r.Violation)
		}
	}
}

func (w *world) loseOrigin() {
	must := func(err error) {
		if err != nil {
			w.fail("BUG", "%v", err)
		}
	}
	run := func(c *world, id, from string) {
		must(c.call(func(l *leader) error {
			rec := installed(id, "v1", "a")
			l.setDir(rec, false)
			return l.submit(lineage.Request{Record: rec}, api.Restore{Path: from}, intent{})
		}))
		w.sleep(time.Second)
	}
	w.release, w.faulty = false, false
	w.checkpoints.Interval = 0
	run(w, "first", "")
	must(w.toJob("stop", "first", "stop"))
	origin := w.target
	w.sleep(time.Second)
	w.uninstallAll()

	n := w.newCluster(w.newSite("other", ""), w.settings)
	n.faulty = false
	n.lead()
	run(n, "old", origin)
	n.leader.masters["old"].killWorker("its worker is killed")
	w.sleep(w.upTo(4 * time.Second))
	w.spawn(&w.users, func() {
		w.sleep(w.upTo(500 * time.Millisecond))
		must(w.dispose(origin))
	})
	r := upgradeRequest{id: "new", name: "a", program: pick(w, "v2", failing)}
	r.mode = pick(w, api.ModeSavepoint, api.ModeLastState, api.ModeStateless)
	n.log("$ install a %s %s", r.program, r.mode)
	must(n.call(func(l *leader) error { return l.beginUpgrade("old", r) }))
	n.finish()
	w.users.dead, n.users.dead = true, true
}
