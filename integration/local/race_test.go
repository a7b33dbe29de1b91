//go:build race

package local

// The race detector makes a seed ten times as long, and all seeds also run without it.
func init() { *seeds = 2 }
