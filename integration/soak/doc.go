// Package soak checks that a cluster does not grow with its age. `make soak` runs one job on real
// processes through phases of checkpoints, restarts, upgrades and killed leaders. Each phase is judged
// by itself, because a restart would hide what checkpoints leak, and a new leader what upgrades leak.
// Unless COPIES is 0, the job keeps standby copies on a third TaskManager, which is measured too.
//
// The package has only tests. Read soak_test.go first; growth_test.go decides what counts as growth.
//
// This package is not for import.
package soak
