// Package preload decides which worker holds the files of which subtask before that subtask runs there.
// It serves planned moves (drains, rescales, and upgrades that change hosts), the standby of a
// blue/green upgrade, and standby copies.
//
// The package is pure: Step takes a time, the job's situation and an event, and returns effects.
//
// Workers load in rounds. A round sends each worker the subtasks that it is going to run, with one
// checkpoint, and ends when all have responded. What a worker has loaded is only a cache: no result
// depends on it, nothing is persisted, and a new leader begins again.
//
// The rounds of a standby are requested by its upgrade, which owns the checkpoints. For a move the core
// begins them itself, and keeps the checkpoint of the current round from being deleted:
//
//	idle ──a move is planned──▶ loading ──a newer checkpoint──▶ loading ──▶ … ──▶ Finished
//	                               └──▶ waiting for a checkpoint ──┘
//
// A move continues when a round has left little to download. It does not wait beyond its deadline, for a
// worker that makes no progress, or after repeated failures (I62).
//
// The rounds of standby copies never end: each checkpoint is followed by one. Nothing waits for them (I63).
//
//	core.go    events, effects and rounds; read this first
//	move.go    the rounds of a move, and their end
//	copies.go  the rounds of standby copies
//
// This package is not for import.
package preload
