// Package diagnosis decides when a job replays its input carefully, which record it fails at, and
// whether that record may be skipped.
//
// The package is pure: Step takes a time and an event and returns effects. The JobMaster executes
// them, and reads the mode of each deployment from Core.State.
//
//	normal ──two failures at one place, or an exit, out of memory, a hang──▶ careful
//	careful ──an error, or a record at which an earlier careful attempt failed──▶ careful, named
//	careful, named ──a second panic there, with automatic skips──▶ careful, on trial
//	careful, on trial ──the next record panics too──▶ careful, named
//	careful, on trial ──a later record passes──▶ skipped, normal
//	careful ──a skip, or a checkpoint behind the place of the failure──▶ normal
//
// A record that can't be decoded is named without a careful attempt. Any other record is named only
// after the job has failed at the same place on two hosts, or if no other host has room.
//
//	core.go      events, effects and the state; read this first
//	failure.go   failures: careful mode begins, records are named and skipped automatically
//	progress.go  progress and checkpoints: careful mode ends
//	changes.go   the changes of a table, which only a user may skip
//	trial.go     the automatic skip of a panic is confirmed or taken back
//	view.go      a named record and its ways out, as the REST API shows them
//
// This package is not for import.
package diagnosis
