//go:build !race

package backend_test

const eachSeeds = enoughSeeds

// maxAllocated is the bound of TestFewHits.
const maxAllocated = 5
