// Package storageha stores a cluster's HA metadata in the storage that its JobManagers already
// share: a folder, a bucket or HDFS. It relies on one guarantee of package objstore: an object name
// can be created only once, even if two writers race.
//
// The metadata is a log of numbered entries, with periodic snapshots of the resulting state. These
// objects are in {storageDir}/ha/{cluster id}:
//
//	log/{number}           an entry: a claim, a batch of transactions, a heartbeat or a resignation
//	log/{number}.snapshot  the state after that entry
//	candidates/{name}      the metapb.LeaderRecord of a standby
//	index/…                in a bucket: the ha.Index of the log's blocks of 1,000 numbers
//
// A candidate becomes leader by writing a claim as the next entry. The claim's number is its epoch.
// When the previous leader tries to write its next entry, that number is taken, which fences it
// (I1). Two leaders never write the same entry, regardless of their clocks.
//
// Entries are deleted, responses get lost and writes arrive late. These rules keep the log safe:
//   - Entries are deleted only after a later snapshot is durable, and claims are never deleted. So
//     the number that a deposed leader would write next stays taken.
//   - If the result of a put is unknown, the leader repeats the put until the result is known. It
//     never writes a different entry with that number (I4).
//   - A late write may recreate a deleted entry, or put another one in its place. So a process
//     trusts an entry that it has read only after it has listed the log again and found no snapshot
//     with a higher number. It accepts its own claim only if such a listing has no gap and ends
//     with the claim, and the claim still exists afterwards.
//   - Each entry contains the random id of its predecessor. A process therefore notices if the
//     history differs from the one it knows, which means that the storage was restored from a
//     backup.
//
// In a versioned bucket each deleted entry leaves a delete marker, which a listing of log/ has to
// skip. So in a bucket the rules are applied with reads and with listings of single blocks:
//   - Before a process writes entry n, it adds the block of n+1 to the index, and it marks the entry
//     as indexed. A log that Weir 0.1 has written has neither.
//   - A reader lists the last blocks back to a snapshot, and then checks that the next block is not
//     in the index. If its trusted entry and all that it has read since are indexed, this confirms
//     them as a whole listing would. The log can reach the next block without adding it only
//     through a leader that writes no index. That leader's claim follows an indexed entry, so it is
//     in a listed block, and it is never deleted. The reader then meets an entry that is not
//     indexed, or a gap. In both cases it lists the whole log, as it does before it reports a loss.
//   - A claim is verified by the same kind of listing. If a compaction hides the snapshots from that
//     listing, the claim is in the compaction's block or the one before. A compaction lists both,
//     so it has deleted the claim. The first one after a leader without an index lists everything.
//   - A leader's read needs no listing. The entry after its own can only be a claim, so if that is
//     not found, it was never written. To notice a restored backup, the leader also reads back its
//     newest entry and the one that was newest at its last read. Only a backup that was both made
//     and restored between two reads passes this test; the listing before the next snapshot shows
//     its gap.
//   - A standby reads the entries after the newest one that it knows, and lists only if that one is
//     deleted or the leader is late. These reads confirm nothing, so a wrong one can only change the
//     time of a claim.
//
// A standby polls the number of the newest entry, and measures with its own clock how long that
// number has not changed. After a timeout it writes a claim. A false timeout causes a leader
// change, but loses no data.
//
// The leader steps down if none of its writes has succeeded within that same timeout. Therefore
// nothing may hold the Store's lock for long. Queued transactions share one put (commit.go), and
// queued reads share one listing. A request without a response is sent again (requests.go).
// Snapshots are written in the background.
//
// Four types are pure: state holds the contents of the store, batch builds the next entry, listing
// decides what to read next, and leaderWatch decides when to claim leadership. Store does the I/O.
// Each request runs in its own goroutine and holds the lock there, because a call to a hanging file
// system can't be interrupted. A leader also has one goroutine that writes heartbeats, and one for
// each compaction.
//
// Read format.go, then state.go, listing.go, store.go, commit.go and election.go. blocks.go and
// peek.go avoid listings.
//
// This package is not for import.
package storageha
