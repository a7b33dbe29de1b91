//go:build !race

package backend_test

const eachSeeds = enoughSeeds
