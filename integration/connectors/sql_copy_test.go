//go:build servers

package connectors

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirstream/weir/connectors/postgres"
	"github.com/weirstream/weir/connectors/sqltable"
	"github.com/weirstream/weir/integration/servers"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// openOnCopy opens the writer as after weir recover.
func (a *attempt) openOnCopy(drill bool) (*attempt, error) {
	rt := a.setup.Runtime()
	rt.OnCopy = true
	rt.Drill = drill
	if !drill {
		rt.Predecessors = []string{"lost"}
	}
	return a, a.w.(operator.Opener).Open()
}

// checkTarget checks that the target lacks what want says, or nothing if want is empty.
func checkTarget(t *testing.T, want string, sink operator.Sink[Row], disk *memoryFiles, from ...*metapb.SubtaskSnapshot) {
	t.Helper()
	a := must(newAttempt(t, sink, disk, attemptID{"check", 0, 0, 1}, from...))
	got, err := a.w.(interface{ CheckTarget() (string, error) }).CheckTarget()
	if err != nil || !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("the target lacks %q, %v; want %q", got, err, want)
	}
}

// checkSurplus checks that the target has what want says beyond a snapshot, or nothing if want is empty.
func checkSurplus(t *testing.T, want string, sink operator.Sink[Row], b connector.Branches) {
	t.Helper()
	a := must(newAttempt(t, sink, &memoryFiles{}, attemptID{"check", 0, 0, 1}))
	got, err := a.w.(connector.SurplusDescriber).DescribeSurplus(b)
	if err != nil || !strings.Contains(got, want) || want == "" && got != "" {
		t.Errorf("the target has %q, %v; want %q", got, err, want)
	}
}

// testCopyBehind recovers on a database that lacks the last commits of one of two subtasks.
func (s *server) testCopyBehind(t *testing.T) {
	s.create(t, "lagging", plainColumns)
	sink := sqltable.Sink[Row](s.Database(servers.SQLLogin), "lagging")
	disk := &memoryFiles{}
	snapshots := map[stream.CheckpointID][]*metapb.SubtaskSnapshot{}
	for subtask := range 2 {
		a := must(startAttempt(t, sink, disk, attemptID{"lagging", 1, subtask, 2}))
		for id := stream.CheckpointID(1); id <= 3; id++ {
			r := row(int64(id)*10 + int64(subtask))
			r.Note = new(strings.Repeat("x", 20_000)) // the batch needs a file
			snapshots[id] = append(snapshots[id], a.snapshot(id, r))
			if id < 3 {
				a.mustCommit(id)
			}
		}
	}
	checkTarget(t, "", sink, disk, snapshots[3]...)
	checkSurplus(t, "", sink, connector.Branches{Job: "lagging", Checkpoint: 2})
	checkSurplus(t, "job lagging up to checkpoint 2", sink, connector.Branches{Job: "lagging", Checkpoint: 1})
	earlier := connector.Branches{Job: "earlier", Checkpoint: 1}
	checkSurplus(t, "", sink, earlier)
	earlier.Abandoned = map[string]string{"lagging": "earlier"}
	checkSurplus(t, "job lagging up to checkpoint 2", sink, earlier)
	checkSurplus(t, "", sqltable.Sink[Row](s.Database(servers.SQLLogin), "lagging", sqltable.Upsert("id")), earlier)
	checkSurplus(t, "", sqltable.Sink[Row](s.Database(servers.SQLLogin), "renamed_lagging"), earlier)
	s.exec(t, "DELETE FROM lagging WHERE id = 21", "UPDATE weir_fence SET checkpoint = 1 WHERE job = 'lagging' AND subtask = 1")
	checkTarget(t, "table lagging after checkpoint 1", sink, disk, snapshots[3]...)
	checkTarget(t, "", sink, disk, snapshots[2]...)
	checkTarget(t, "table lagging after checkpoint 1", sink, &memoryFiles{}, snapshots[2]...)
	checkTarget(t, "", sink, &memoryFiles{}, snapshots[1]...)

	_, err := must(newAttempt(t, sink, disk, attemptID{"newest", 1, 0, 2}, snapshots[3]...)).openOnCopy(false)
	sqlErrorHas(t, err, "those of subtask 1 after checkpoint 1", "Recover the job again", "no newer than checkpoint 1,")
	renamed := sqltable.Sink[Row](s.Database(servers.SQLLogin), "renamed_lagging")
	_, err = must(newAttempt(t, renamed, disk, attemptID{"newest", 1, 0, 2}, snapshots[3]...)).openOnCopy(false)
	sqlErrorHas(t, err, "those of subtask 1 after checkpoint 1")
	a := must(must(newAttempt(t, sink, disk, attemptID{"agreed", 1, 0, 1}, snapshots[2]...)).openOnCopy(false))
	a.mustCommit(2)
	s.checkIDs(t, "after the recovery", "lagging", 10, 11, 20, 21)
	if len(a.monitor.warnings) > 0 {
		t.Errorf("warnings without a loss: %q", a.monitor.warnings)
	}

	// A job that has had no results of its own still knows those of its predecessor.
	a.snapshot(3)
	a.mustCommit(3)
	s.exec(t, "UPDATE weir_fence SET checkpoint = 1 WHERE job = 'lagging' AND subtask = 1")
	checkTarget(t, "table lagging after checkpoint 1", sink, disk, a.snapshot(4))
}

// testCopyWithoutJob recovers on a database that is older than the job.
func (s *server) testCopyWithoutJob(t *testing.T) {
	s.create(t, "unknown_job", plainColumns)
	sink := sqltable.Sink[Row](s.Database(servers.SQLLogin), "unknown_job", sqltable.FenceTable("young_fence"))
	disk := &memoryFiles{}
	a := must(startAttempt(t, sink, disk, attemptID{"young", 1, 0, 1}))
	must(a, a.publish(row(1)))
	from := a.snapshot(2)
	s.exec(t, "DROP TABLE young_fence")
	checkTarget(t, "any record of the rows that job young wrote", sink, disk, from)
	if got := s.read(t, "SELECT table_name FROM information_schema.tables WHERE table_name = 'young_fence'"); len(got) > 0 {
		t.Error("the check has created the fence table")
	}
	a = must(must(newAttempt(t, sink, disk, attemptID{"after young", 1, 0, 1}, from)).openOnCopy(false))
	if len(a.monitor.warnings) != 1 {
		t.Errorf("the warnings are %q", a.monitor.warnings)
	}

	// The copy was made before an upgrade, so it knows only the earlier job.
	a = must(startAttempt(t, sink, disk, attemptID{"lost", 1, 0, 1}))
	must(a, a.publish(row(2)))
	a = must(startAttempt(t, sink, disk, attemptID{"upgraded", 1, 0, 1}, a.snapshot(2)))
	a.snapshot(3, row(3))
	a.mustCommit(3)
	from = a.snapshot(4)
	s.exec(t, "DELETE FROM young_fence WHERE job = 'upgraded'")
	_, err := must(newAttempt(t, sink, disk, attemptID{"after upgraded", 1, 0, 1}, from)).openOnCopy(false)
	sqlErrorHas(t, err, "after checkpoint 1, up to checkpoint 3")
	_, statement, _ := strings.Cut(err.Error(), "continue without them: ")
	s.exec(t, statement)
	must(must(newAttempt(t, sink, disk, attemptID{"after upgraded", 2, 0, 1}, from)).openOnCopy(false))

	// A later checkpoint of a predecessor does not say which rows are missing.
	s.exec(t, "DELETE FROM young_fence WHERE job = 'upgraded'", "UPDATE young_fence SET checkpoint = 9 WHERE job = 'lost' AND subtask = 0")
	a = must(must(newAttempt(t, sink, disk, attemptID{"after upgraded", 3, 0, 1}, from)).openOnCopy(false))
	if w := a.monitor.warnings; len(w) != 1 || !strings.Contains(w[0], "job upgraded wrote to table unknown_job up to checkpoint 3") {
		t.Errorf("the warnings are %q", w)
	}
}

// testDrill runs drills in the database of a job that continues afterwards.
func (s *server) testDrill(t *testing.T) {
	s.create(t, "drilled", plainColumns)
	db := s.Database(servers.SQLLogin)
	original := must(startAttempt(t, sqltable.Sink[Row](db, "drilled"), &memoryFiles{}, attemptID{"undisturbed", 1, 0, 1}))
	empty := original.snapshot(1)
	original.snapshot(2, row(1))
	original.mustCommit(2)
	waiting := original.snapshot(3, row(2))
	const fence = "SELECT CONCAT_WS(' ', job, subtask, checkpoint, epoch) FROM weir_fence WHERE job NOT LIKE 'drill%'"
	before := s.read(t, fence)
	schema := "weir"
	if s.Name == "postgres" {
		schema = "public"
		// The table's schema need not be the first of the search path.
		second := postgres.Database(s.Address(servers.SQLLogin) + "&search_path=information_schema,public")
		a := must(newAttempt(t, sqltable.Sink[Row](second, "public.drilled"), &memoryFiles{}, attemptID{"refused", 2, 0, 1}, waiting))
		_, err := a.openOnCopy(true)
		sqlErrorHas(t, err, "a drill must not write")
	}
	for i, from := range []*metapb.SubtaskSnapshot{waiting, empty} {
		for _, table := range []string{"drilled", schema + ".drilled"} {
			_, err := must(newAttempt(t, sqltable.Sink[Row](db, table), &memoryFiles{}, attemptID{"refused", 2, 0, 1}, from)).openOnCopy(true)
			if !operator.IsFatal(err) || !strings.Contains(err.Error(), "a drill must not write") {
				t.Errorf("a drill on table %s: %v", table, err)
			}
		}
		for _, fenceTable := range []string{"weir_fence", "drill_fence"} {
			s.create(t, "rehearsal", plainColumns)
			sink := sqltable.Sink[Row](db, "rehearsal", sqltable.FenceTable(fenceTable))
			a := must(must(newAttempt(t, sink, &memoryFiles{}, attemptID{fmt.Sprint("drill", i), 2, 0, 1}, from)).openOnCopy(true))
			a.mustCommit(3)
			a.snapshot(4, row(3))
			a.mustCommit(4)
			s.checkIDs(t, "after a drill", "rehearsal", 3)
			if len(a.monitor.warnings) > 0 {
				t.Errorf("a drill on an empty table warns: %q", a.monitor.warnings)
			}
		}
	}
	// Another fence table does not know production's table.
	unfenced := sqltable.Sink[Row](db, "drilled", sqltable.FenceTable("drill_fence"))
	doubtful := must(must(newAttempt(t, unfenced, &memoryFiles{}, attemptID{"drill2", 2, 0, 1}, waiting)).openOnCopy(true))
	if got := doubtful.monitor.warnings; len(got) != 1 || !strings.HasPrefix(got[0], "the drill writes to table drilled, which ") {
		t.Errorf("a drill on production's table warns: %q", got)
	}
	if after := s.read(t, fence); !slices.Equal(after, before) {
		t.Errorf("the drills have changed the fence table from %q to %q", before, after)
	}
	original.mustCommit(3)
	s.checkIDs(t, "after the drills", "drilled", 1, 2)

	// After an upgrade, the state of an idle sink names only the earlier job, whose rows may be deleted.
	idle := must(startAttempt(t, sqltable.Sink[Row](db, "drilled"), &memoryFiles{}, attemptID{"idle", 1, 0, 1}, original.snapshot(4)))
	s.exec(t, "DELETE FROM weir_fence WHERE job = 'undisturbed'")
	a := must(newAttempt(t, sqltable.Sink[Row](db, "drilled"), &memoryFiles{}, attemptID{"refused", 2, 0, 1}, idle.snapshot(5)))
	_, err := a.openOnCopy(true)
	sqlErrorHas(t, err, "a drill must not write")
}

// testScanOnCopy checks that a scan warns if a copy lacks the last rows, and only then.
func (s *server) testScanOnCopy(t *testing.T) {
	s.create(t, "scanned_copy", plainColumns+", PRIMARY KEY (name, id)")
	s.exec(t, "INSERT INTO scanned_copy (id, name) VALUES (1, 'a'), (2, 'a'), (3, 'a')")
	warnings := make(rabbitWarnings, 16)
	d := &sourceDriver[Row]{t: t, source: sqltable.Scan[Row](s.Database(servers.SQLLogin), "scanned_copy"), monitor: warnings}
	d.start(nil)
	d.read(1)
	from := d.snapshot()
	d.onCopy = true
	d.start(from)
	d.read(2)
	warnings.expect(t, "")
	s.exec(t, "DELETE FROM scanned_copy WHERE id = 3")
	d.start(from)
	d.read(1)
	warnings.expect(t, "this copy is behind")
}
