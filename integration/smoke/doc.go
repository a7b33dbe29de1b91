// Package smoke has three quick tests with real processes: a TaskManager is killed, a standby
// JobManager takes over, and a job is upgraded. They are the only tests with real processes that
// `make test-full` runs; package cluster has the others. `make test` runs the first two. They need
// the build tag cluster.
//
// Read kill_test.go first.
//
// This package is not for import.
package smoke
