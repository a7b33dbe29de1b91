//go:build servers

package cdc

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/weirtest"
)

// testDrill checks that a drill reads the changes, and leaves the slot to the original job.
func (s *server) testDrill(t *testing.T) {
	tb := s.table(t)
	from := weirtest.From(tb.run().stop(loadedThree...))
	asDrill := []weirtest.Option{from, weirtest.Setting("pipeline.name", "drill:table"), weirtest.Setting("execution.state-recovery.on-copy", "true")}
	const copies = "SELECT FROM pg_replication_slots WHERE slot_name LIKE 'weir_drill_%'"
	before := tb.slot("(confirmed_flush_lsn, active)")
	tb.do("DELETE FROM @ WHERE id = 1")
	drill := tb.run(asDrill...)
	drill.AwaitCaptured("table-print", 1)
	s.await(t, "EXISTS ("+copies+" AND confirmed_flush_lsn > '"+tb.slot("confirmed_flush_lsn")+"')")
	if after := tb.slot("(confirmed_flush_lsn, active)"); after != before {
		t.Errorf("the drill has changed the slot from %s to %s", before, after)
	}

	// The original retains its checkpoints, so a second drill can begin while it holds the slot.
	original := tb.run(from, weirtest.Setting("execution.checkpointing.num-retained", "1000"))
	original.AwaitCaptured("table-print", 1)
	sender := tb.slot("active_pid")
	second := tb.run(asDrill...)
	tb.do("DELETE FROM @ WHERE id = 2")
	for _, j := range []*job[int64, row]{drill, second, original} {
		j.AwaitCaptured("table-print", 2)
		if tb.slot("active_pid") != sender {
			t.Error("the original has lost its stream")
		}
		j.Stop()
		if got := texts(j.got); !slices.Equal(got, []string{"delete 1", "delete 2"}) {
			t.Errorf("a job has emitted %q", got)
		}
	}
	s.await(t, "NOT EXISTS ("+copies+")")

	tb.awaitReleased()
	tb.do("SELECT pg_replication_slot_advance('@', pg_current_wal_lsn())")
	cause := tb.run(asDrill...).WaitFailed()
	if !strings.Contains(cause, "this is a drill") || strings.Contains(cause, "pg_drop_replication_slot") {
		t.Errorf("a drill behind the slot has failed with %q", cause)
	}
}
