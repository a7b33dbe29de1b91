// Package storecheck decides whether a job's checkpoint store fails for one process or for all.
//
// A checkpoint or a restore that takes long may just be large, so its duration proves nothing. While
// one is late, or after one has failed, the leader and the TaskManagers probe the store with a small
// write. A process is at fault if its probes hang or fail while those of another process, the witness,
// succeed. If that lasts for Config.Timeout, a TaskManager loses the job's worker, and a leader steps
// down. Without a witness nothing moves, because no other host would do better.
//
// The daemons make the probes, so the check works for programs of all releases.
//
// The package is pure: Step takes a time and an event and returns effects.
//
// Invariant: I29 (a job makes progress beside faults that last).
//
// This package is not for import.
package storecheck
