// Package backend stores the keyed state of one subtask, and takes its incremental snapshots. It
// connects three parts: a table.Store with the entries in memory, the run list with the files that
// the snapshots consist of, and, with state.backend.type: pebble, a cold tier that reads those
// files for the entries that do not fit into memory.
//
// # Terms
//
// A run is an immutable set of files with entries in key order, as in an LSM tree. Package run
// writes and reads runs. The run list has the runs of one subtask, the oldest first. An entry in a
// newer run hides the entry with the same key in an older one, and a tombstone records a deletion.
//
// An entry in memory is dirty if no run has its current value. A cut is the set of dirty entries,
// frozen at a barrier. A full cut has all entries instead. A rebase is a compaction: it merges
// adjacent runs into one. A bundle is a block of adjacent key groups, which are evicted from memory
// together.
//
// # A snapshot
//
//  1. At the barrier, the subtask's goroutine freezes a cut (Backend.Freeze). That only swaps
//     pointers, so records continue immediately. The frozen entries are copied in small slices
//     (Backend.Advance), and a record that changes such an entry copies its frozen value first.
//  2. Another goroutine writes the cut as a run on the local disk, and appends it to the run list
//     (Snapshot.Finish). The cut's entries are now clean. This package calls the snapshot durable
//     from here on, although it survives the loss of the host only after step 3.
//  3. The same goroutine uploads each run that the checkpoint storage lacks, and returns the list.
//     The subtask sends that list in its ack.
//
// # The run list
//
// The run list is the source of truth: the entries in memory and the cold tier can be rebuilt from
// it (I37).
//
// Each ack contains the whole list, and not the difference to an earlier checkpoint (I39). Suppose
// that checkpoint 7 is aborted after this subtask has written its cut. The entries of that cut are
// clean, so the cut of checkpoint 8 lacks them. If ack 8 listed only its own run, those changes
// would be lost. Because it also lists the run of 7, the backend never needs to know which
// checkpoints have completed.
//
// A run that has left the list is never listed again, so the coordinator may delete its files. The
// name of a run is <job>-<attempt>-<operator hash>-<subtask>-<counter>, where <job> is a hash of
// the location of the checkpoint folder. The name is never derived from the content (I40).
// Otherwise a subtask could write the same content again and list it, just as the coordinator
// deletes the old file of that name.
//
// Each cut adds a run, and each run slows down reads and restores. A rebase therefore merges runs
// in the background (rebase.go). It merges only adjacent runs: if it merged runs 1 and 3, no
// position in the list would let run 2 hide the entries of run 1 and be hidden by those of run 3.
// If the rebase is late, Finish itself merges the newest runs, which are small, so that an ack
// lists at most maxOverlap runs for a key (List.mergeNewest). An ack may list more only for a stop
// (Backend.FreezeLast), and while the cold tier still reads restored files in the checkpoint
// storage.
//
// Each object in the storage costs a request, so the small files that the subtasks of a worker
// write for a checkpoint are combined into larger objects, called packs (packing.go, packer.go).
// The ack has the position of each file in its pack. On the local disk each file stays separate.
//
// The coordinator deletes only objects that an ack has listed. If a run is uploaded and then merged
// again before any ack lists it, the list deletes it (uploads.go).
//
// # The cold tier
//
// Without a cold tier, the job fails when its state exceeds the memory budget, and the error names
// the largest state. With a cold tier, Advance evicts one bundle after another, in the order of the
// clock algorithm (evict.go). It first writes the dirty entries of a bundle as an eviction run. A
// table with few cache hits is kept well below its budget (table.Store.Limit).
//
// While a cut is being written, only clean entries may be evicted (I38). Suppose that a key has the
// value 1 in the cut, and that a record then sets it to 2. If an eviction run with the 2 entered
// the list before the cut's run, the 1 would hide it. Memory can therefore exceed the budget by the
// entries that change meanwhile, and Backend.Full then makes records wait.
//
// Eviction runs that follow a cut have changes from after the barrier. The ack of that cut does not
// list them, and Finish does not merge them (List.listed).
//
// The cold tier reads the files of the run list, and merges nothing itself (cold.go). It keeps only
// the blocks of range scans on the heap, and leaves other blocks to the operating system's cache.
// It maps indexes and Bloom filters from temporary files, until their run leaves the list. Timers
// that exceed the budget also go to temporary files (tempfile.go).
//
// While all entries are in memory, runs are written in a plain format, so a job pays nothing for a
// cold tier that it does not use. Afterwards they are SSTables with filters (List.nextRun). The
// cold tier reads both formats.
//
// # Restoring
//
// Backend.Restore lists the restored runs by reference. It loads their entries into memory, unless
// there is a cold tier and they are too large for that. In that case it only attaches their files
// (attach.go), and each file is opened when a record needs it, so the subtask starts quickly
// whatever the size of its state. Advance then loads the timers, the earliest first, and afterwards
// the other entries, while memory is below four fifths of the budget.
//
// A restored file that can't be hard-linked is fetched (fetch.go). It comes from the worker's
// Cache, which has the files of the worker's last checkpoint and the preloaded ones. Otherwise the
// blocks of the subtask's key groups are downloaded from the store. Either copy is verified, and
// merges then read it instead of the store.
//
// The cold tier does not wait for a fetch. It reads single keys in the store while the file is
// downloaded, and in a cached copy while that is verified (copying.go). A cached copy that turns
// out to be damaged is replaced by a download (cached.go). The run stays in the list until its
// files are verified, because the coordinator would delete the files of a run that acks no longer
// list (I45).
//
// A read in the store takes tens of milliseconds. During a download the table therefore announces
// the keys of the next records and timers, and the cold tier requests their blocks ahead of time
// (prefetch.go). The files of the smallest runs are downloaded first (downloadorder.go). Due timers
// are found through the files' timer indexes, and the loading of all other entries waits for the
// download.
//
// # Damaged runs
//
// After a restore, the runs that were not fetched are verified slowly in the background
// (List.VerifyInBackground). If that or a merge finds damage, the coordinator is told, and no
// further ack lists the run (damage.go): its checkpoint would subsume one that may be intact. If
// all entries are in memory, the next cut is full and replaces the list. Otherwise the attempt
// fails, as it does when the cold tier reads a damaged block, and Backend.FindDamage names the file
// for the coordinator.
//
// The coordinator finds damage that occurs later in the checkpoint storage, and requests a repair
// (repair.go). The next cut then replaces the list, or the run is written again from its local
// files. If those are damaged too, the run stays in the list and is left out of merges, so that the
// attempt keeps running for as long as no record needs the damaged block.
//
// # Preloading
//
// A Preloader prepares the restore of a subtask that is going to start in this worker (preload.go).
// It downloads the files of the subtask's key groups from one checkpoint after another into the
// Cache, and reads their indexes (preloadfiles.go). Restore uses the files that have arrived, and
// does not wait for the rest. The downloads of a Preloader give way to more urgent ones
// (priority.go).
//
// Before the switch of a blue/green upgrade, a Preloader also loads the entries into a table. It
// updates that table by the difference between successive checkpoints (delta.go). Restore applies
// the last difference and takes over the table. If the difference can't be computed, Restore loads
// the state as usual.
//
// # Goroutines
//
// The subtask's goroutine, which the code calls the mailbox goroutine, uses Backend, Cuts and Cold.
// Snapshot.Finish may run in any goroutine, and the calls proceed one at a time in the order of
// their cuts. A mutex guards the list, and only Cold.Open holds it during I/O. A process runs one
// rebase at a time, and Close ends it. A Packer writes each pack in a goroutine of its own. Each
// prefetch has a goroutine too, which ends before its file is closed.
//
// The package maintains I12, I17, I37 to I40 and I45 of docs/dev/invariants.md. Read backend.go
// first, then cuts.go, list.go, snapshot.go, rebase.go, evict.go and cold.go.
//
// This package is not for import.
package backend
