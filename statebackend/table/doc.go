// Package table stores the keyed state of one subtask in memory, in tables without pointers, and copies
// the changed entries out for each checkpoint.
//
// A Store has the keyed states of one subtask. The key groups are divided into bundles: blocks of a
// power of two groups, 64 to 128 in a subtask. For each bundle, a state has a directory of segments:
// open-addressing hash tables of at most 64 Ki slots, which split when they are full. Slots have no
// pointers, so the garbage collector never scans them; keys of bytes and encoded values are in a byte
// slice of the segment, its slab. A bundle without entries takes 32 bytes.
//
// A checkpoint takes a Cut. Freeze exchanges the dirty bitmaps of the segments, which takes µs.
// CopyFrozen copies the frozen slots in slices, and a slot that is about to change is copied first.
// Cut.Encode sorts and encodes the copy in another goroutine. Until Durable is called for the cut, its
// entries are not evicted, and its tombstones are kept; Failed makes its keys dirty again.
//
// If there is a cold tier, entries leave memory by eviction (evict.go), and come back when a record
// needs them or by LoadSpilled (reload.go).
//
// These features make it fast:
//
//	feature                 what it is for                                        where
//	Prefetch                cache misses of the next records overlap              warm.go
//	small maps              a map is one value, which Prefetch can load           smallmap.go
//	Ahead, FetchAhead       cold keys of the next records are read together       ahead.go
//	filters of cold keys    no read of the tier for keys that were never evicted  filter.go, bloom.go
//	partial lists           an append does not read a list that is not in memory  list.go
//	a table for each size   small values are in their slots, without encoding     cells.go
//	getters, writable       Get and Set of such a value take three calls, not six cells.go
//	panes                   one cache miss finds a key with its window            timed.go, panes.go
//	timer queues            16 bytes for a timer, and no pointers                 timerheap.go
//
// Measured with the workloads of bench: prefetching 16 records ahead and with the dirty bits, instead
// of only the slots of the next 32, makes count 1.15 times as fast with 1,000,000 keys and 1.6 times
// with 10,000,000. Small maps make maps 1.6 times as fast, in 0.6 of the memory. The getters, together with
// the loops that save calls in package exchange, save 19 % of the instructions of count and 13 % of words.
//
// Goroutines: only the subtask's mailbox goroutine uses a Store and its handles (Value, List, Map,
// Panes, PaneList, Timers; see handle.go). Cut.Encode works on a copy and runs anywhere, so codecs must be
// safe for concurrent use. The package does no I/O of its own, has no clock and starts no goroutine.
//
// Handles do not return errors. The Store keeps the first error (Store.Err) and passes it to
// Options.Fail, which stops the loop before the next record.
//
// Keys in a run: group (2 bytes, big endian), state id (4 bytes, big endian), key, namespace (a map's
// key). For a timer: group, state id, time (8 bytes, big endian, sign bit flipped), key. Values have a
// statebackend.Envelope. Values of older schemas are converted when they are read (schemalist.go).
//
// Invariants: A2 (eviction never overtakes a cut), A5 (one goroutine), A7 (keys are prefix-free), A8 (an
// ordinal always means the same schema), A10 (values carry all that is needed to read them), I17
// (restore ∘ snapshot = identity), I18 (a timer fires once).
//
// Read store.go first, then segment.go, tbl.go, copied.go, cut.go and list.go.
//
// This package is not for import.
package table
