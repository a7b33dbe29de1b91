// Package backend is the keyed state of one subtask: a table.Store in memory, the run list that its
// snapshots consist of, and, with state.backend.type: pebble, a cold tier on local disk for entries
// that do not fit into memory.
//
// Without a cold tier the job fails when the state exceeds its budget, and the error names the
// largest state. Snapshots are incremental in both cases: each adds the run of its cut to the run
// list.
//
// The cold tier reads the files of the run list (I37). It is opened by the first eviction, or by Restore
// if the runs are too large to be loaded up front: Restore then only attaches the runs' files, and a file
// is read when a record needs it. Afterwards Advance loads the timers, those that are due first, then the
// other entries, bundle by bundle, while memory is below four fifths of the budget. Timers that exceed the budget go to
// temporary files of the table (tempfile.go).
//
// Over the budget, Advance evicts one bundle of key groups at a time, in the manner of a clock.
// Dirty entries are first written as an eviction run. While a cut is being written only clean
// entries may leave memory (I38), so memory can exceed the budget by the entries that are changed
// meanwhile; Full then makes records wait. A table with few hits is kept below its budget
// (table.Store.Limit).
//
// While all entries are in memory, runs are plain files with or without a cold tier, so checkpoints
// cost the same. Otherwise they are SSTables with filters (nextRun in files.go). The cold tier reads
// both kinds.
//
// # The run list
//
// A List writes the run of a cut to the local disk, uploads it, and limits how many runs overlap at a key.
// Package table makes the cuts, package run the files.
//
// The run list is the truth (I37): the oldest run is first, and entries of newer runs hide older
// ones. Each ack contains the whole list, and nothing in it depends on which checkpoints completed
// (I39): an aborted checkpoint changes nothing here. A run that has left the list is never listed
// again. The names of runs are <job>-<attempt>-<operator hash>-<subtask>-<counter>, unique for
// ever, and never derived from content (I40). <job> is a hash of the location of the checkpoint
// folder.
//
// A rebase merges adjacent runs in the background, one rebase at a time in a process, and replaces
// them between two acks. An ack lists at most maxOverlap runs at a key: if the rebase is late,
// Finish merges the newest runs, which are small, after the cut is durable (mergeNewest). An
// ack may list more only for a stop (FreezeLast), and while a cold tier reads restored files in the
// checkpoint folder.
//
// Eviction runs that the mailbox goroutine adds while an ack is being made are in the list after
// its cut. The ack does not list them, and Finish does not merge them.
//
// The small files of all subtasks in a worker are stored together in one object for each
// checkpoint, a pack (packing.go decides, packer.go stores). The snapshot has the position of each
// file in its pack. On local disk each is a file of its own.
//
// The cold tier merges nothing itself: rebases keep the number of runs that it has to read low. It
// keeps only the blocks of scans on the heap. Others are left to the operating system's cache, and so
// are indexes and Bloom filters, which it maps from temporary files until their run leaves the list.
// It opens restored files when it needs them (coldfile.go).
//
// # Restored files
//
// A restored file that cannot be linked is fetched (fetch.go): from the worker's Cache, which has the
// files of its last checkpoint and those that were preloaded, or else from the store, and only the blocks
// of the subtask's key groups. Either copy is verified, and merges then read it instead of the store.
//
// The cold tier waits for neither, whichever job has written the file. It reads single keys in the store
// while the file is downloaded in the background, and in a cached copy while that is verified in the
// background (copying.go). A cached copy that turns out to be damaged is replaced by a download, and fails
// nothing (cached.go). A run stays in the list until its files are verified.
//
// During a download the table announces the keys of the next records and timers, and the tier requests
// their blocks from all runs together (prefetch.go). The files of the smallest runs are downloaded first
// (downloadorder.go). Due timers are found by the files' timer indexes, and the loading of all other entries
// waits for the download.
//
// The coordinator deletes the objects that acks have listed. The list deletes those that it has
// uploaded and merged again before any ack listed them (uploads.go).
//
// # Damaged runs
//
// After a restore, the digests of the runs that were not fetched are compared in the background, slowly
// (VerifyInBackground). Once that or a merge has found damage, the coordinator is told, and no ack
// lists the run (damage.go). If all entries are in memory, the next cut replaces the list. Otherwise
// the attempt fails, as it does if the cold tier reads a damaged block, and FindDamage names the file
// for the coordinator.
//
// Later damage in the checkpoint storage is found by the coordinator, which calls for Repair
// (repair.go). The next cut then replaces the list, or the run is written again from its local
// files. If these are damaged too, the run stays in the list and is left out of merges, so that the
// attempt runs for as long as no record needs the damaged block.
//
// # Preloaders
//
// A Preloader prepares the restore of a subtask that is going to start in this worker (preload.go).
// From successive checkpoints it brings the files of its key groups to the Cache, and reads their
// indexes (preloadfiles.go). Restore takes what has arrived, and does not wait for the rest. Its
// downloads give way to more urgent ones (priority.go).
//
// Before the switch of a blue/green upgrade it also loads the entries, from each checkpoint by its
// difference to the one before (delta.go). Restore applies the last difference and adopts them. Where the
// difference can't be told, it restores without them.
//
// # Goroutines
//
// The subtask's mailbox goroutine uses Backend, Cuts and Cold. Snapshot.Finish runs anywhere, one at a time
// in the order of the cuts. A mutex guards the list. Only Cold.Open holds it during I/O. Close ends the
// rebase. A Packer writes each pack in a goroutine of its own. Each prefetch has a goroutine too, which ends
// before its file is closed.
//
// Invariants: I37 to I40, I12, I17. Read backend.go first, then list.go, snapshot.go, rebase.go, evict.go and cold.go.
//
// This package is not for import.
package backend
