// Package retention decides which snapshot files may be deleted. Checkpoints are incremental, so a
// job's checkpoints can reference files of its predecessors, across any number of upgrades.
//
// As in a garbage collector, a file is needed if a root references it. A root is a snapshot that
// must stay restorable. The roots are:
//
//   - the checkpoints that a job retains, even after it has ended and left the job history;
//   - the snapshot that a job started from, until that job has a checkpoint or has ended;
//   - the snapshots from which a submission, an upgrade or a later installation will start a job
//     (see Protection);
//   - savepoints that no job has claimed. They share no files and are deleted only on request,
//     except for scheduled ones (scheduled.go).
//
// A job that restores a snapshot in CLAIM mode takes ownership of it. The claim takes effect with
// the job's first checkpoint, and the claimed snapshot then stops being a root. Its _metadata is
// renamed to _deleting, and each of its own files is deleted once no root references the file. So
// Weir deletes only files that some snapshot's metadata lists. In a copy of the storage folder,
// the deletions of a lineage wait while its job is held (held.go).
//
// A root may be unreadable, or missing although this cluster did not delete it. In that case all
// folders that it may reference are kept entirely. Folders are compared by Store.Identity, because
// different paths can name the same folder.
//
// The coordinator of a running job counts references only among that job's own checkpoints. If
// another job needs one of these checkpoints, it pins the checkpoint. The pin lasts until Collect
// releases it. A job is not cleaned up until all pins on its checkpoints are released.
//
// The package is pure: the same Cluster and the same Store responses give the same results.
//
// Invariants: I34 (no file that a root references is deleted), I35 (every claimed file that no root
// references is eventually deleted).
//
// Read roots.go, then collect.go. interlock.go orders deletions and starts from snapshots.
//
// This package is not for import.
package retention
