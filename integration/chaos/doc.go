// Package chaos tests `weir chaos` as users run it: on the examples, and on a job with planted
// mistakes. The tests need the build tag cluster. Read chaos_test.go first.
//
// This package is not for import.
package chaos
