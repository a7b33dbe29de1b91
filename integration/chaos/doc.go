// Package chaos tests `weir chaos` as users run it: on the examples, and on a job with planted
// mistakes. It also checks that only their owner can reach the clusters of `weir chaos` and
// `weir demo`. The tests need the build tag cluster. Read chaos_test.go first.
//
// This package is not for import.
package chaos
