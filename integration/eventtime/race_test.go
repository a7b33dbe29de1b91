//go:build race

package eventtime

// The race detector makes a seed ten times as long, and all seeds also run without it.
func init() { *seeds, backfillYears = 15, 1 }
