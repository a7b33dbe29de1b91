// Command pebble compares the run list of Weir's backend pebble with a Pebble database that takes
// incremental checkpoints, below Weir's table and alone. It prints a Markdown table, and
// bench/README.md explains its columns.
//
// All sides get the same records, the same memory and the same checkpoint store. The command starts
// itself again for each measurement, so that CPU time and memory are those of one side alone. It
// fails unless each side has the expected state at the end, and again after a restore.
//
// Read workload.go first, then measure.go, runlist.go, database.go and tiered.go.
package main
