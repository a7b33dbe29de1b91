// Package watermark merges watermarks: those of a source's readers into that of the source (Source),
// and those of a subtask's channels into that of the subtask (Merger).
//
// A watermark of time t promises that no record with a time of t or earlier follows. A merged
// watermark is the minimum of the inputs that count, and never decreases:
//
//   - An idle input does not count. It counts as soon as it is active again, even if it is behind.
//   - If all inputs are idle, the merged watermark is the maximum of theirs, and is idle too.
//   - After all inputs were quiet, the first record makes the idle ones count for a while (IdleGracePeriod).
//   - An input that has ended does not count.
//
// Both types count messages to tell whether what they know of an input is outdated, so only the end
// of a grace period depends on how long a message takes. They read no clock and have no goroutines
// or I/O, and each value must be used by one goroutine only.
//
// This package is not for import.
package watermark
