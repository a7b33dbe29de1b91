//go:build !race

package backend_test

const eachSeeds = enoughSeeds

// mostAllocated is the bound of TestFewHits.
const mostAllocated = 5
