//go:build race

package backend_test

// eachSeeds have the race detector see every part. It makes them ten times as long, and few of their
// steps are taken by more than one goroutine.
const eachSeeds = 1

// maxAllocated is twice the usual bound of TestFewHits: with the race detector, slices.Grow allocates twice.
const maxAllocated = 10

func init() { *preloadSeeds = 20 }
