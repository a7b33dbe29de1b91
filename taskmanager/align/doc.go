// Package align decides, for one subtask, when a barrier is complete, which channels wait for it, and which channels'
// records it overtakes.
//
// A checkpoint begins aligned: a channel whose barrier has arrived is blocked until the barriers of all channels
// have. A barrier overtakes if it is older than its alignment timeout (counted from injection), or arrives as an
// unaligned one: the checkpoint starts immediately, and the records before the barrier on the other channels are captured
// as part of the snapshot. The subtask still waits for channels whose records must not be overtaken
// (Options.Overtakes). Upstream of such a subtask, it waits until all its producers have sent the barrier.
//
// It is a pure step function. Its caller is taskmanager/barriercore. It never blocks, reads
// no clock (times come with the events) and holds no records.
//
// Invariants: I9 (the ids of the barriers that a subtask starts or aborts strictly increase; no record from behind a
// barrier is processed before its snapshot is taken, because the channel is blocked until Start; and every record
// from before the barrier is in the snapshot, processed or captured) and I11 (an aborted checkpoint leaves no channel
// blocked).
//
// Read event.go, then align.go (diagram and transitions).
//
// This package is not for import.
package align
