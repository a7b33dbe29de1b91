// Package testsize makes tests smaller under -short, which `make test` passes. Without that flag, as
// in `make test-full`, it changes nothing. It has no state. Only tests import it.
//
// This package is not for import.
package testsize

import "testing"

// Seeds returns how many of n seeds or rounds a test runs: all, or under -short a tenth, rounded up.
// Call it in the test, because flags are not yet parsed when variables are initialized.
func Seeds[N int | int64 | uint64](n N) N {
	if testing.Short() {
		return (n + 9) / 10
	}
	return n
}

// Large skips the test under -short. It is for a test that takes more than a few seconds, and that
// has no seeds to reduce.
func Large(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("the test is too large for -short; to run it, type: make test-full")
	}
}
