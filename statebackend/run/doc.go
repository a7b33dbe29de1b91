// Package run writes, reads, clips and merges sorted runs.
//
// A run holds the changes of one keyed subtask between two cuts: a sequence of disjoint
// files in key order, written by a Writer, with at most one entry for each key. An entry
// sets a key, deletes it (a tombstone), or appends elements to its list (an operand). A List
// of runs, oldest first, is a snapshot: an entry of a newer run hides those of older runs, and
// an operand is appended to them. Files are SSTables (format.go), or plain files (plain.go),
// which are faster to write but have no filters.
//
// Only the key groups in Run.Visible count, which may be fewer than the files hold: a rescaled
// subtask lists a part of another subtask's run this way. Every reader of this package skips
// the other groups.
//
// Checks against damage: Open, which NewIter calls for each file, compares the file's size, the
// digest of its tail (index, properties, footer), and the run's id and file number in the
// properties, which finds swapped files. The checksum of a block is compared when the block is
// read. Verify compares the digest of the whole file. A failed check is a *CorruptError
// (errors.Is ErrCorrupt), and so is a panic of Pebble's table reader. Errors of the store are
// returned as they are, so that an unreadable disk is not taken for a damaged snapshot. A read through an
// Index that fails at an unverified copy of a file is repeated at the original (discard.go).
//
// Iter reads a run, or several disjoint ones, in order. Cursor reads from any key of a file, through its Index (cursor.go,
// plainseek.go, index.go), which may be mapped from the local disk (mapping.go). A Probe asks the Bloom
// filters of indexes (filter.go). A TimerIndex says in which key groups a file has timers, and from when (timers.go).
//
// This package alone imports Pebble, which encodes and decodes the blocks of SSTables (tablewriter.go,
// datablock.go), and opens and scans them. It knows no schema and no clock, and does not decide which
// runs to keep. It starts no goroutine. A Writer and an Iter belong to one goroutine.
//
// Invariants: I37 (the run list is the truth; a rebase merges adjacent runs), I3 (durable before
// it is acknowledged), I12 (one name, one content), I17 (restore ∘ snapshot = identity).
//
// Read format.go first, then run.go, writer.go, plain.go, table.go, operand.go and merge.go. The layout of
// a value is in statebackend/envelope.go.
//
// This package is not for import.
package run
