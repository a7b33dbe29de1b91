package soak

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// samples is the number of measurements in a phase.
const samples = 12

// levels returns the level of a series in its second and its last third. The first third is left for
// caches and histories to fill. A level is a minimum, because garbage and files in passing only add.
func levels(values []int64) (middle, end int64) {
	n := len(values)
	return slices.Min(values[n/3 : 2*n/3]), slices.Min(values[2*n/3:])
}

// grows reports whether the level of a series has risen by more than noise.
func grows(values []int64, noise int64) bool {
	middle, end := levels(values)
	return end > middle+noise
}

func TestGrows(t *testing.T) {
	const noise = 10
	for name, c := range map[string]struct {
		at   func(i int64) int64
		want bool
	}{
		"constant":               {func(int64) int64 { return 1000 }, false},
		"a cache that fills":     {func(i int64) int64 { return 1000 * min(i, 4) }, false},
		"garbage":                {func(i int64) int64 { return 1000 * (i % 3) }, false},
		"a peak at the end":      {func(i int64) int64 { return 1000 * (i / 11) }, false},
		"a leak":                 {func(i int64) int64 { return 1_000_000 + 6*i }, true},
		"a leak below garbage":   {func(i int64) int64 { return 1000*(i%3) + 8*i }, true},
		"a leak that sets in":    {func(i int64) int64 { return 20 * max(0, i-6) }, true},
		"a slice that is copied": {func(i int64) int64 { return 100 << (i / 4) }, true},
	} {
		for seed := range uint64(100) {
			random := rand.New(rand.NewPCG(seed, 0))
			var values []int64
			for i := range int64(samples) {
				values = append(values, c.at(i)+random.Int64N(noise+1))
			}
			if got := grows(values, noise); got != c.want {
				t.Fatalf("%s: %v grows: %t", name, values, got)
			}
		}
	}
}
