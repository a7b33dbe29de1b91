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
// needs them or by LoadSpilled (reload.go). The cut of an eviction is encoded immediately, so it refers to
// the slabs instead of copying them. Evicted timers also go to a queue in temporary files,
// sorted by time, and fire from there (timerevict.go, timerspill.go). After a restore, those that are due are loaded
// first (timerload.go). While the cold tier reads a remote store, it is told the keys of the next records and timers
// (ahead.go, timerahead.go).
//
// A long list leaves memory even while it is appended to, and a loop over it reads it from the cold
// tier in chunks (tail.go, list.go).
//
// In a blue/green upgrade, a store adopts the entries that a preloader has loaded beforehand
// (preload.go).
//
// These mechanisms make it fast. The gain is the rate with the mechanism divided by that without, in pairs of
// runs, for a workload of bench or a benchmark of this package or of package backend:
//
//	mechanism             what it is for                               gain                             where
//	Prefetch              cache misses of the next records overlap     count: 1.27                      warm.go
//	slots of timers       the next one's load while a timer fires      q5: 1.1                          timerwarm.go
//	values in slots       small values need no encoding                count: 1.7                       cells.go
//	getters, writable     Get and Set take three calls, not six        count: 1.1; words: none          cells.go
//	InPlace               Fold neither encodes nor selects a string    orders by customer: 1.15         cells.go
//	small maps            a map is one value, which Prefetch can load  maps: 1.6, in 0.6 of the memory  smallmap.go
//	Ahead, FetchAhead     slow reads of cold keys overlap              ColdInSlowStore: 2.3; none if    ahead.go
//	                                                                   the files are in the OS's cache
//	filters of cold keys  no read for keys that were never evicted     count, spilled: 1.1              filter.go, bloom.go
//	room in slabs         values that come and go are seldom copied    ShortLivedLists: 1.5; q9: 1.15   slab.go
//	spare slabs           such values seldom allocate                  q4, q8, q9: 1.05                 slab.go
//	partial lists         an append neither reads nor rewrites a list  GrowingLists: 7                  tail.go
//
// Panes (timed.go, panes.go) and timer queues (timerheap.go) are the only form in which windows and timers are stored: one
// cache miss finds a key with its window, and a timer takes 16 bytes without pointers.
//
// Goroutines: only the subtask's mailbox goroutine uses a Store and its handles (Value, List, Map,
// Panes, PaneList, Timers; see handle.go). Cut.Encode works on a copy and runs anywhere, so codecs must be
// safe for concurrent use. The package does no I/O of its own, has no clock and starts no goroutine.
//
// Handles do not return errors. The Store keeps the first error (Store.Err) and passes it to
// Options.Fail, which stops the loop before the next record.
//
// The store fails at a key whose hash is wrong, and at a new key that is too long (key.go).
//
// In a run, keys have the layout of statebackend.Key, and values begin with a statebackend.Envelope.
// Values of older schemas are converted when they are read (schemalist.go).
//
// Invariants: I38 (eviction never overtakes a cut), I41 (one goroutine), I42 (keys are prefix-free), I43 (an
// ordinal always means the same schema), I44 (values carry all that is needed to read them), I17
// (restore ∘ snapshot = identity), I18 (a timer fires once).
//
// Read store.go first, then segment.go, tbl.go, copied.go, cut.go and tail.go.
//
// This package is not for import.
package table
