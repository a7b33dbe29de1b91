package sources

import (
	"flag"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/testutil/testsize"
)

var (
	seeds = flag.Uint64("seeds", 1000, "number of seeds that TestSeeds runs")
	first = flag.Uint64("seed", 0, "first seed")
)

func TestSeeds(t *testing.T) {
	sum := Play(*first, testsize.Seeds(*seeds), NoMutant)
	t.Log(sum)
	for _, r := range sum.Failed {
		t.Errorf("seed %d: %s", r.Seed, r.Violation)
	}
	rarest := min(sum.Restarts, sum.Takeovers, sum.Releases, sum.Phases, sum.Swept, sum.Overtaken, sum.Watermarks)
	if rarest < sum.Seeds/10 {
		t.Errorf("a path was taken only %d times", rarest)
	}
}

func TestMutantsAreFound(t *testing.T) {
	for m, invariant := range map[Mutant]string{
		ReleaseEarly: "I58", SweepEarly: "I58", AssumeLoaded: "I58", ClosingOvertakes: "I58", IgnoreBacklog: "I61",
	} {
		t.Run(string(m), func(t *testing.T) {
			sum := Play(0, 1000, m)
			if len(sum.Failed) == 0 {
				t.Fatalf("not found in %d seeds", sum.Seeds)
			}
			r := sum.Failed[0]
			t.Logf("seed %d: %s", r.Seed, r.Violation)
			if !strings.HasPrefix(r.Violation, invariant) {
				t.Errorf("want a violation of %s", invariant)
			}
		})
	}
}
