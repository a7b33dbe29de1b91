package main

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/weirstream/weir/internal/testutil/testsize"
)

var (
	seeds = flag.Uint64("seeds", 2_000, "number of seeds that TestSeeds runs")
	first = flag.Uint64("seed", 0, "first seed")
)

// TestSeeds runs many seeds. Each must keep all invariants, and a sample must give the same trace
// when run again.
func TestSeeds(t *testing.T) {
	n := testsize.Seeds(*seeds)
	sum := Play(*first, n)
	t.Log(sum)
	for _, r := range sum.Failed {
		t.Error(r.Explain(NoMutant))
	}
	if sum.Zombies > 0 {
		t.Errorf("%d transactions of deposed leaders were applied", sum.Zombies)
	}
	if t.Failed() || n < 500 {
		return
	}
	// Check that the seeds have covered every interesting path often enough.
	for name, count := range map[string]int{
		"adoptions":         sum.Adoptions,
		"refused adoptions": sum.Refused,
		"workers that were missing and came back": sum.Returns,
		"restores":                                sum.Restores,
		"rescales":                                sum.Rescales,
		"aborts":                                  sum.Aborts,
		"completed":                               sum.Completed,
		"unknown results":                         sum.Unknown,
		"lost messages":                           sum.LostMessages,
		"repeated messages":                       sum.Repeated,
		"deleted objects":                         sum.Deleted,
		"read-backs":                              10 * sum.ReadBacks,
		"restores of a terminal checkpoint":       10 * sum.TerminalRestores,
		"failed uploads":                          2 * sum.FailedUploads,
		"late acks":                               sum.LateAcks,
		"savepoints":                              sum.Savepoints,
		"pins of other jobs":                      2 * sum.Pins,
		"stops":                                   2 * sum.Stops,
		"withdrawals":                             2 * sum.Withdrawals,
		"cancels":                                 10 * sum.Cancels,
		"hosts blocked":                           sum.Blocked,
		"blocks for the job":                      sum.JobBlocks,
		"broken links":                            sum.PeerFailures,
		"probes of the store":                     sum.Probes,
		"leaders that step down":                  10 * sum.StepDowns,
		"orphans":                                 sum.Orphans,
		"late transactions":                       20 * sum.LateApplied,
		"restores of a stop":                      20 * sum.StopRestores,
		"channels captured":                       sum.Captured,
		"records in flight restored":              sum.InFlight,
		"verifications":                           sum.Proofs,
		"preloads that complete":                  2 * sum.CompletePreloads,
		"preloads that fail":                      5 * sum.FailedPreloads,
		"preloads that hang":                      5 * sum.HangingPreloads,
		"leaders that die during a preload":       20 * sum.InterruptedPreloads,
		"subtasks that start at their copy":       sum.StartsAtCopies,
		"copies that are current again":           5 * sum.CurrentCopies,
		"downloads of copies that fail":           sum.FailedCopies,
		"lost copies":                             sum.LostCopies,
		"copies that do not fit":                  sum.FullDisks,
		"phases":                                  sum.Phases,
		"repairs":                                 sum.Repairs,
		"restores of a damaged file":              2 * sum.DamagedRestores,
		"savepoints that find damage":             10 * sum.DamagedCopies,
		"missing folders":                         sum.MissingFolders,
		"deferred deletions of pointers":          sum.DeferredDeletes,
		"careful replays":                         sum.CarefulReplays,
		"automatic skips":                         2 * sum.AutomaticSkips,
		"skipped records":                         sum.Dropped,
		"transactions of deposed leaders refused": sum.Fenced,
	} {
		if count < int(n)/10 {
			t.Errorf("only %d %s in %d seeds", count, name, n)
		}
	}
	for k, times := range sum.Faults {
		want := int(n) / 10
		if FaultKind(k) >= DeadHost { // a run has at most one of them
			want /= 20
		}
		if times < want {
			t.Errorf("the fault %v happened only %d times in %d seeds", FaultKind(k), times, n)
		}
	}
}

// cases returns the cases in testdata/cases, by name.
func cases(t *testing.T) map[string]Case {
	t.Helper()
	files, err := filepath.Glob("testdata/cases/*")
	if err != nil || len(files) == 0 {
		t.Fatalf("no cases: %v", err)
	}
	all := map[string]Case{}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if all[filepath.Base(file)], err = ParseCase(string(text)); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
	}
	return all
}

// TestCases runs the regression cases, each of which once violated an invariant.
func TestCases(t *testing.T) {
	for name, c := range cases(t) {
		if r := Run(Options{Seed: c.Seed, Case: &c}); r.Violation != "" {
			t.Errorf("%s: %s", name, r.Violation)
		}
	}
}

// TestMutantsAreFound is the negative control. Every mutant must be found by a case or by one of
// the first seeds. A change of the cores changes the timing of a case, so a mutant that needs a rare
// order of faults also gets its case with other seeds.
func TestMutantsAreFound(t *testing.T) {
	testsize.Large(t)
	const maxSeeds = 3000
	known := cases(t)
	rare := map[Mutant]string{
		AdoptInPart: "adopted-in-part", LateTransactions: "late-transaction", PinComesBack: "pin-comes-back",
		DeadCounter: "unknown-reservation", ForgetDamage: "damage-and-new-leader", IgnoreFailedRead: "savepoint-finds-damage",
	}
	for m := NoMutant + 1; m < Mutants; m++ {
		t.Run(m.String(), func(t *testing.T) {
			for _, name := range slices.Sorted(maps.Keys(known)) {
				c := known[name]
				if r := Run(Options{Seed: c.Seed, Case: &c, Mutant: m}); r.Violation != "" {
					t.Logf("case %s: %s", name, r.Violation)
					return
				}
			}
			for seed := range uint64(maxSeeds) {
				r := Run(Options{Seed: seed, Mutant: m})
				if c, ok := known[rare[m]]; ok && r.Violation == "" {
					r = Run(Options{Seed: c.Seed + seed, Case: &c, Mutant: m})
				}
				if r.Violation != "" {
					t.Logf("seed %d: %s", r.Seed, r.Violation)
					return
				}
			}
			t.Errorf("not found in %d seeds", maxSeeds)
		})
	}
}

// TestMinimise checks that a failing seed is reduced to a small case, which fails in the same way
// after a round trip through its text form.
func TestMinimise(t *testing.T) {
	for seed := range uint64(200) {
		whole := CaseOf(seed)
		r := Run(Options{Seed: seed, Mutant: RestoreOlder})
		if r.Violation == "" || len(whole.Faults) < 6 {
			continue
		}
		c, small := Minimise(seed, RestoreOlder)
		if small.Invariant != r.Invariant || len(c.Faults) > 3 || c.Records > whole.Records {
			t.Errorf("of %d faults and %d records %d and %d are left, which break %s, not %s:\n%s",
				len(whole.Faults), whole.Records, len(c.Faults), c.Records, small.Invariant, r.Invariant, c)
		}
		again, err := ParseCase("# a comment\n" + c.String())
		if err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(again, c) {
			t.Errorf("read back it is\n%snot\n%s", again, c)
		}
		if r := Run(Options{Seed: again.Seed, Mutant: RestoreOlder, Case: &again}); r.Violation != small.Violation {
			t.Errorf("read back it gives %q, not %q", r.Violation, small.Violation)
		}
		return
	}
	t.Fatal("no seed to minimise")
}
