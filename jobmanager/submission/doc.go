// Package submission makes the record of a job from what a client sends, or refuses it with a reason, before anything
// is on record: a refused job leaves nothing behind. The same for operations on a job (operation.go).
//
//	submission.go  Submissions checks a submission and makes its metapb.JobRecord
//	settings.go    Settings are those of one job, decided at submission and read back from its record
//	objects.go     Objects keeps job binaries and large plans under their SHA-256, in a folder that all JobManagers
//	               share; an object is durable before its name is on record
//
// It also handles the snapshots that are not a job's own checkpoints, through package savepoint. A job is started from
// one (SnapshotSource), and a savepoint is copied from a checkpoint (CopySnapshot). SnapshotUsers knows which jobs need
// which files, so that a client can list snapshots and have one deleted. It never decides when a checkpoint is no longer
// needed: the job's coordinator does.
//
// The package puts nothing on record. Only SnapshotUsers.List starts goroutines; any goroutine may call any method.
//
// Invariants: I14 (files of another job are not deleted; a claimed snapshot has one owner).
//
// This package is not for import.
package submission
