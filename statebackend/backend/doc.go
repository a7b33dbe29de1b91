// Package backend stores the keyed state of one subtask, and takes its incremental snapshots. It
// connects three parts. The table, a table.Store, has the entries in memory. The run list, or just
// "the list", has the files that the snapshots consist of. With state.backend.type: pebble, a cold
// tier reads those files for the entries that do not fit into memory. In the comments, "the store"
// means the checkpoint storage (an objstore.Store), and not the table.
//
// # Terms
//
// A run is an immutable set of files with entries in key order, as in an LSM tree. Package run
// writes and reads runs. The tail of a file is the part after its last data block, and contains its
// index. An inline run is so small that it has no file, and its bytes are sent inside the ack.
//
// The run list has the runs of one subtask, the oldest first. An entry in a newer run hides the
// entry with the same key in an older one, and a tombstone records a deletion. The overlap of a
// list is the greatest number of runs that a read of one key may have to search. Note that the Go
// type entry is an element of the run list, that is, a whole run.
//
// An entry in memory is dirty if no run has its current value. A cut is the set of dirty entries,
// frozen at a barrier. A full cut has all entries instead. A rebase is a compaction: it merges
// adjacent runs into one. A bundle is a block of adjacent key groups, which are evicted from memory
// together.
//
// # A snapshot
//
//  1. At the barrier, the subtask's goroutine freezes a cut (Backend.Freeze). That only swaps
//     pointers, so the processing of records continues immediately. Between records, the same
//     goroutine then copies the frozen entries, a few at a time (Backend.Advance). If a record
//     changes a frozen entry that has not been copied yet, the table first copies the frozen value.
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
// the location of the checkpoint folder. The name is never derived from the content (I40). If it
// were, a subtask could write the same content again and list it under the same name, just when the
// coordinator deletes the old file with that name.
//
// Each cut adds a run, and each run slows down reads and restores. A rebase therefore merges runs
// in the background (rebase.go). It merges only adjacent runs. Run 2 must hide the entries of run
// 1, and must be hidden by those of run 3, so a merge of only runs 1 and 3 would fit neither before
// nor after run 2.
//
// The overlap of the list in an ack is normally at most maxOverlap. If the rebase falls behind,
// Finish keeps to that limit by merging the newest runs, which are small (List.mergeNewest). An ack
// may exceed the limit in two cases. The first is the checkpoint with which the job stops
// (Backend.FreezeLast). The second is that some runs can't be merged because they are pinned (see
// "Restoring") or lost (see "Damaged runs").
//
// Each object in the storage costs a request, so the small files that the subtasks of a worker
// write for a checkpoint are combined into larger objects, called packs (packing.go, packer.go).
// The ack has the position of each file in its pack. On the local disk each file stays separate.
//
// While an attempt runs, the coordinator deletes only objects that an ack has listed. If a run is
// uploaded and then merged into another run before any ack lists it, the backend itself deletes the
// run's objects from the store (uploads.go).
//
// # The cold tier
//
// Without a cold tier, the job fails when its state exceeds the memory budget, and the error names
// the largest state. With a cold tier, Advance evicts one bundle after another, in the order of the
// clock algorithm (evict.go). Before it evicts a bundle, it writes the bundle's dirty entries as a
// run, which is called an eviction run. Eviction begins when memory exceeds the table's limit
// (table.Store.Limit). That limit is the budget, or three quarters of the budget while few reads
// find their key in memory.
//
// While a cut is being written, only clean entries may be evicted (I38). Suppose that a key has the
// value 1 in the cut, and that a record then sets it to 2. If an eviction run with the 2 entered
// the list before the cut's run, the 1 would hide it. Memory can therefore exceed the budget by the
// entries that change meanwhile, and Backend.Full then makes records wait.
//
// Eviction runs that follow a cut have changes from after the barrier. The ack of that cut does not
// list them, and Finish does not merge them (List.listed).
//
// The cold tier reads the files of the run list, and has no compaction of its own (cold.go). It
// keeps only the blocks of range scans on the heap, and leaves other blocks to the operating
// system's cache. Indexes and Bloom filters are copied to temporary files, which stay mapped into
// memory until their run leaves the list. Timers that exceed the budget also go to temporary files
// (tempfile.go).
//
// While all entries are in memory, runs are written in the plain format, which has no Bloom filters
// and is faster to write. So a job pays nothing for a cold tier that it does not use. While some
// entries are only in the cold tier, new runs are SSTables with Bloom filters (List.nextRun). The
// cold tier reads both formats. However, a job that has no cold tier writes its plain runs with
// blocks that are too large for reading single keys. Such a run must be rewritten before a cold
// tier can read it (List.rewrite).
//
// # Restoring
//
// Backend.Restore puts the restored runs into the list by reference, so that later acks refer to
// the same objects in the store. If the runs are small, or if there is no cold tier, Restore loads
// their entries into memory. Otherwise it only attaches their files, which makes the files readable
// for the cold tier (attach.go). An entry is then read when a record needs it. The subtask
// therefore starts quickly whatever the size of its state, provided that the runs were written by a
// job with a cold tier. A run that was written without a cold tier must first be rewritten
// completely. Restore does that slow work before it returns, unless a Preloader has already done
// it.
//
// After the files have been attached, Advance loads the timers, the earliest first. It then loads
// the other entries, while memory is below four fifths of the table's limit.
//
// A restored file that can't be hard-linked from the store is fetched, that is, brought to the
// local disk (fetch.go). A fetch first looks in the worker's Cache, which has the files of the
// worker's last checkpoint and the files that were preloaded. If the Cache has no copy, the fetch
// downloads the blocks of the subtask's key groups from the store. In both cases the local copy is
// verified, and from then on merges read that copy instead of the file in the store.
//
// The cold tier does not wait for a fetch (copying.go). While a file is being downloaded, the cold
// tier reads single keys directly from the store. If the file comes from the Cache, the cold tier
// reads the cached copy while that copy is still being verified. A cached copy that turns out to be
// damaged is replaced by a download (cached.go). Until all its fetched files are verified, a run is
// pinned: it must stay in the list, because the coordinator would delete the files of a run that
// acks no longer list (I45).
//
// A read in the store takes tens of milliseconds. During a download the table therefore announces
// the keys of the next records and timers, and the cold tier requests their blocks ahead of time
// (prefetch.go). The files of the smallest runs are downloaded first (downloadorder.go). Due timers
// are found through the files' timer indexes, and the loading of all other entries waits for the
// download.
//
// # Damaged runs
//
// After a restore, each run with a file that was not fetched is verified slowly in the background
// (List.VerifyInBackground). If that verification or a merge finds a damaged run, the coordinator
// is told, and no further ack lists the run (damage.go). Otherwise a checkpoint with the damaged
// run could complete, and would subsume an older checkpoint that may be intact.
//
// What happens next depends on the cold tier. If the cold tier has not been opened, all entries are
// in memory, so the next cut is full and replaces the list. If the cold tier is open, the attempt
// fails. The attempt also fails if the cold tier itself reads a damaged block. After such a
// failure, Backend.FindDamage names the damaged file for the coordinator.
//
// A run may also be damaged later, in the checkpoint storage. The coordinator finds such damage and
// requests a repair (repair.go), and the run is then called lost. If all entries are in memory, the
// next cut is full and replaces the list. Otherwise the lost run is written again from its local
// files. If the local files are damaged too, the run stays in the list and is left out of merges,
// so that the attempt keeps running for as long as no record needs the damaged block.
//
// # Preloading
//
// A Preloader prepares the restore of a subtask that may soon start in this worker (preload.go).
// For each checkpoint that it is given, it downloads the files of the subtask's key groups into the
// Cache, and reads their indexes (preloadfiles.go). Restore uses the files that have arrived, and
// does not wait for the rest. A standby copy is a Preloader for a subtask that keeps running on
// another host, so that the subtask can restart here without a download if that host is lost. The
// downloads of a Preloader give way to more urgent ones (priority.go).
//
// In a blue/green upgrade, a new job is prepared while the old job still runs. Until the new job
// takes over, its Preloader also loads the entries into a table. For each further checkpoint, the
// Preloader computes the difference from the previous checkpoint, and applies that difference to
// the table (delta.go). Restore applies the last difference and takes over the table. If the
// difference can't be computed, Restore loads the state as usual.
//
// # Goroutines
//
// The subtask's goroutine, which the code calls the mailbox goroutine, uses Backend, Cuts and Cold.
// Snapshot.Finish may run in any goroutine, and the calls proceed one at a time in the order of
// their cuts. List.mu guards the list, and only Cold.Open holds that mutex while it reads or writes
// files. A process runs one rebase at a time, and List.Close ends the rebase of its list. A Packer
// writes each pack in a goroutine of its own. Each prefetch has a goroutine too, which ends before
// the file that it reads is closed.
//
// The package maintains I12, I17, I37 to I40 and I45 of docs/dev/invariants.md. Read backend.go
// first, then cuts.go, list.go, snapshot.go, rebase.go, evict.go and cold.go.
//
// This package is not for import.
package backend
