// Command mutants builds known mistakes into Weir, one at a time, and prints which tests find each
// (make mutants): a test that no mistake fails proves nothing.
//
// Arguments name some of the mistakes; -tiers runs all tests of each, not only up to the first that
// finds it. The command exits with 1 if a mistake is not found. It runs in the root of the module.
//
// mutants.txt lists the mistakes: the changed text, and the tests that could find it, fastest first.
// The change is an overlay for the compiler, so no file of the module is touched. A test of this
// package checks that each change still applies: who rewrites such a line updates its mutant or
// replaces it.
//
// Mistakes in the surroundings of the cores, which the simulator models, are in
// integration/sim/mutant.go.
package main
