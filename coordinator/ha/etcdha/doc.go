// Package etcdha stores a cluster's HA metadata in etcd, embedded or external. No other package
// imports etcd.
//
// Election keys have the same form as those of etcd's concurrency.Election. The create revision of
// the leader's key is its epoch. An election alone does not fence, because a lease may expire while
// its owner is paused, so every Commit is one Txn that compares this revision (I1). Each candidate
// renews its lease through any member that responds (lease.go), without logging in again
// (login.go). Each candidate also holds a connection to the one ahead of it in the election. If
// that process exits, the candidate revokes its lease (leaderwatch.go).
//
// Each Commit writes the key "changes" and compares that key's previous mod revision. This detects
// an etcd that was restored from a backup, even if the restore has raised etcd's revision.
//
// Weir compacts the history of an external etcd, unless other applications use that etcd too or it
// refuses. Then Weir reports if nothing else compacts it (compaction.go). The same periodic call
// (upkeep.go) checks the quota, and takes members that serve no reads out of use (members.go).
//
// The embedded member has 10 ms ticks and a 100 ms election timeout, and compacts itself. The
// process that holds the lock on the data folder deletes its predecessor's election key, so a
// restart does not wait for the old lease to expire.
//
// The etcd client and the embedded server run their own goroutines. Each campaign adds some that
// renew the lease and watch the candidate ahead. Close ends all of them.
//
// Read store.go, then embedded.go.
//
// This package is not for import.
package etcdha
