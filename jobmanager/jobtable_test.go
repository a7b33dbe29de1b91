package jobmanager

import (
	"slices"
	"testing"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/jobmaster"
)

// TestJobTransitions tries every pair of phases on the job b, between two running jobs. The
// transitions in these lives must work, and all others must panic.
func TestJobTransitions(t *testing.T) {
	lives := [][]jobPhase{
		{jobRunning, jobEnded, jobForgetting, jobUnknown}, // submitted, and expired in the end
		{jobAdopting, jobRunning},                         // taken over
		{jobAdopting, jobEnded},                           // ended during the takeover
		{jobBroken, jobBroken, jobAdopting},               // taken over at the third attempt
		{jobBroken, jobRunning},                           // first started at the second attempt
		{jobEnded, jobEnded, jobRunning},                  // cleaned up at the third attempt
		{jobEnded, jobForgetting, jobEnded},               // could not be deleted
	}
	legal := map[[2]jobPhase]bool{}
	pathTo := map[jobPhase][]jobPhase{}
	for _, life := range lives {
		from := jobUnknown
		for i, to := range life {
			legal[[2]jobPhase{from, to}], pathTo[to], from = true, life[:i+1], to
		}
	}
	for from := range jobPhases {
		for to := range jobPhases {
			t.Run(from.String()+" to "+to.String(), func(t *testing.T) {
				table := &jobTable{byID: map[job.ID]*jobEntry{}}
				table.set("c", entryIn(jobRunning))
				table.set("a", entryIn(jobRunning))
				for _, p := range pathTo[from] {
					table.set("b", entryIn(p))
				}
				defer func() {
					r, want := recover(), from
					if r == nil {
						want = to
					}
					if (r == nil) != legal[[2]jobPhase{from, to}] {
						t.Errorf("the panic is %v", r)
					}
					checkJobTable(t, table, want)
				}()
				table.set("b", entryIn(to))
			})
		}
	}
}

func entryIn(p jobPhase) *jobEntry {
	if p == jobAdopting || p == jobRunning {
		return &jobEntry{phase: p, master: new(jobmaster.Master)}
	}
	return &jobEntry{phase: p, state: new(ha.JobState)}
}

// checkJobTable checks that all queries agree that the job b is in the phase p.
func checkJobTable(t *testing.T, table *jobTable, p jobPhase) {
	b := table.get("b")
	if b.phase != p || (table.byID["b"] == nil) != (p == jobUnknown) {
		t.Errorf("the entry is %+v, want the phase %v", table.byID["b"], p)
	}
	active, masters := []job.ID{"a", "c"}, []*jobmaster.Master{table.get("a").master, table.get("c").master}
	if p == jobBroken || b.master != nil {
		active = slices.Insert(active, 1, "b")
	}
	if b.master != nil {
		masters = slices.Insert(masters, 1, b.master)
	}
	if !slices.Equal(table.active, active) || !slices.Equal(table.masters(), masters) {
		t.Errorf("the active jobs are %v with the JobMasters %v, want %v with %v", table.active, table.masters(), active, masters)
	}
	if broken := table.activeIn(jobBroken); slices.Equal(broken, []job.ID{"b"}) != (p == jobBroken) {
		t.Errorf("the broken jobs are %v", broken)
	}
	if s, all := table.endedState("b"), table.endedStates(); (s != nil) != (p == jobEnded) || all["b"] != s {
		t.Errorf("the ended job is %v, and all ended jobs are %v", s, all)
	}
}
