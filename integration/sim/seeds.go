package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/integration/sim/seedloop"
)

// Summary holds the results of many seeds.
type Summary struct {
	Seeds  uint64
	Failed []Result // runs that violated an invariant or were not reproducible, by seed
	Stats
}

// Play runs n seeds in parallel, starting with first. It stops early after a few have failed.
func Play(first, n uint64) Summary {
	const enough = 3
	sum := Summary{}
	seedloop.Run(first, n, func(seed uint64, replay bool) Result {
		r := Run(Options{Seed: seed})
		if replay && r.Violation == "" && Run(Options{Seed: seed}).Hash != r.Hash {
			r.Invariant, r.Violation = "replay", "a second run of the seed gave a different trace"
		}
		return r
	}, func(r Result) (stop bool) {
		sum.Seeds++
		sum.Add(r.Stats)
		if r.Violation != "" {
			sum.Failed = append(sum.Failed, r)
		}
		return len(sum.Failed) >= enough
	})
	slices.SortFunc(sum.Failed, func(a, b Result) int { return cmp.Compare(a.Seed, b.Seed) })
	return sum
}

// String returns the stats in one line.
func (s Summary) String() string {
	var faults []string
	for k, n := range s.Faults {
		if FaultKind(k) != Quiet {
			faults = append(faults, fmt.Sprintf("%v:%d", FaultKind(k), n))
		}
	}
	return fmt.Sprintf("sim: seeds=%d steps=%d faults=%s adoptions=%d restores=%d rescales=%d "+
		"lost-messages=%d repeated-messages=%d unknown=%d leader-changes=%d zombie-writes-refused=%d "+
		"zombie-writes-accepted=%d read-backs=%d terminal-restores=%d aborts=%d completed=%d deleted=%d "+
		"verifications=%d repairs=%d careful-replays=%d skipped=%d failures=%d job-blocks=%d step-downs=%d violations=%d",
		s.Seeds, s.Steps, strings.Join(faults, ","), s.Adoptions, s.Restores, s.Rescales, s.LostMessages, s.Repeated,
		s.Unknown, s.LeaderChanges, s.Fenced, s.Zombies,
		s.ReadBacks, s.TerminalRestores, s.Aborts, s.Completed, s.Deleted,
		s.Proofs, s.Repairs, s.CarefulReplays, s.Dropped, s.Failures, s.JobBlocks, s.StepDowns, len(s.Failed))
}

// Explain describes the violation, and includes a minimized case for testdata/cases.
func (r Result) Explain(m Mutant) string {
	if r.Invariant == "replay" {
		return fmt.Sprintf("seed %d: %s", r.Seed, r.Violation)
	}
	c, small := Minimise(r.Seed, m)
	return fmt.Sprintf("seed %d: %s\nminimized case (a file for integration/sim/testdata/cases):\n\n# %s\n%s",
		r.Seed, r.Violation, small.Violation, c)
}
