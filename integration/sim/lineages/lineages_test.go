package lineages

import (
	"flag"
	"testing"

	"github.com/weirstream/weir/jobmanager/lineage"
)

var seeds = flag.Uint64("seeds", 600, "number of seeds that TestSeeds runs")

// TestSeeds runs many seeds, each of which must keep the invariants I33 to I36, I56 and I57.
func TestSeeds(t *testing.T) {
	sum := Play(0, *seeds, 1)
	t.Log(sum)
	if len(sum.Failed) > 0 {
		t.Fatal(sum.Failed[0].Explain())
	}
	outcomes := []string{
		"refused", "upgrades-completed", "upgrades-failed", "adopted-upgrades", "deleted-snapshots",
		"forgotten-jobs", "leader-kills", "worker-kills", "outages", "promotions", "rescale-restarts",
		"rescaled-checkpoints", "commits-with-deletions", "announced-repeats", "silent-continuations",
		"drills", "torn-copies", "moves", "interrupted-moves", "neighbours", "travels-in-upgrades", "travels-in-deletions",
		"releases", "kept-for-others", "limited-claims", "dropped-folders", "claims-from-outside", "inherited-files",
		"expired-savepoints", lineage.ResultsWaiting, lineage.DeletesLost,
	}
	if n := sum.Counts["recoveries"]; n < sum.Seeds/200 {
		t.Errorf("only %d recoveries from an older snapshot in %d seeds", n, sum.Seeds)
	}
	for _, name := range append(outcomes, commands...) {
		if n := sum.Counts[name]; n < sum.Seeds/20 {
			t.Errorf("%s happened only %d times in %d seeds", name, n, sum.Seeds)
		}
	}
}

// TestRareSeeds runs seeds with sequences that those of TestSeeds lack.
func TestRareSeeds(t *testing.T) {
	for seed, what := range map[uint64]string{
		1310: "a held job's checkpoint lacks a file, and the snapshot that it has claimed is whole",
		2346: "an upgrade cancels a job whose origin has kept its path in a move",
		8024: "a copy upgrades a job whose hand-over checkpoint belongs to the original",
	} {
		if r := Run(seed); r.Violation != "" {
			t.Errorf("%s:\n%s", what, r.Explain())
		}
	}
}
