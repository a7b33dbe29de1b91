package history

import (
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// TestSinkWaitsForBacklog checks that a sink's wait names a join only while the current attempt of that
// join has a backlog. The vertex "in" stands for the join.
func TestSinkWaitsForBacklog(t *testing.T) {
	now := time.Unix(1000, 0)
	g := startedUpTo(t, now, execgraph.TaskRunning)
	ids := g.Job().Subtasks()
	join, _ := g.Execution(ids[1])
	sink, _ := g.Execution(ids[2])
	var h History
	const awaitedCommit = weirpb.Awaited_AWAITED_SOURCE_COMMIT
	check := func(when, uid string, awaits weirpb.Awaited, want string) {
		t.Helper()
		report := reportAfter(0, sink.Execution, "idle")
		report.Subtasks[0].Waits = []*weirpb.Wait{{Uid: uid, Kind: metapb.OperatorKind_OPERATOR_KIND_SINK, Awaits: awaits, Error: "own reason"}}
		var recent stats.Recent
		recent.Add(now, report)
		if waits := h.Waits(now, g, &recent, nil); len(waits) != 1 || !strings.Contains(waits[0].Error, want) {
			t.Errorf("%s: got %+v, want an error with %q", when, waits, want)
		}
	}
	h.NoteBacklog(join.Execution, true)
	check("with a backlog", "count", awaitedCommit, `subtask 0 of join "in"`)
	check("with an error of the server", "count", weirpb.Awaited_AWAITED_UNSPECIFIED, "own reason")
	check("with a refused row", "count", weirpb.Awaited_AWAITED_ROW_CORRECTION, "own reason")
	check("with a backlog that does not feed it", "in#enumerator", awaitedCommit, "own reason")

	h.NoteBacklog(join.Execution, false)
	check("after the last step", "count", awaitedCommit, "own reason")

	join.Attempt.N++
	h.NoteBacklog(join.Execution, true)
	check("with a backlog of another attempt", "count", awaitedCommit, "own reason")
}
