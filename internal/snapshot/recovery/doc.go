// Package recovery finds the lineages in a replica of a storage folder or a checkpoint folder, and the
// snapshot from which each can be continued.
//
// A replica is copied late and in any order, and may or may not receive deletions. So any file may be
// missing or partly written. The package only reads: it reads no HA metadata, and no file of state
// outside the replica, because the original may still be there during a drill and is not after a loss.
//
// It has no goroutines of its own. Read replica.go first, then describe.go and choose.go.
package recovery
