// Package joining joins two keyed streams by event time. It keeps records as long as
// records of the other stream may still meet them, and removes them as the watermark
// advances. Joins in windows are in operator/windowing. Methods of package weir declare all
// joins.
//
//   - Interval: a record meets records of the other stream with the same key and a time in an
//     interval around its own.
//   - Temporal: a record meets the version of its key that was valid at the record's time.
//
// Both are operators on two keyed streams. The event time of a result is the later one of
// its two records, which is not before the watermark. A record that met none gets the time at
// which that became certain. Records before the watermark are late: they are dropped and counted,
// or sent to a side output. A late version is still used for records after it. A record exactly at
// the watermark is joined, except with a left record that an outer join has emitted alone.
//
// # State
//
// All state is keyed, so snapshots are incremental and it is rescaled with the keys. State
// of Interval:
//
//	weir.left.W     map from the start of a bucket of W ms to its left records (Kept), in
//	                order of arrival
//	weir.right.W    the same for right records
//
// W is a power of two, at least the length of the interval and at least 128 ms, so a record
// looks into at most two buckets. It is part of the name because buckets of another width
// can't be read as these. A program with another interval can't start from a snapshot at
// all (operator.Setup.SetShape): the timers of stored records were set for the old
// interval, so records would miss each other or never be removed.
//
// State of Temporal:
//
//	weir.pending    map from a time to the records of that time that wait for the watermark
//	weir.versions   map from a time to the version that is valid from then on, for times
//	                after the watermark
//	weir.current    the newest version that is not after the watermark (Version)
//
// Event-time timers remove state: there is one for each bucket, pending time and version.
// An outer join has another one for each left record without a match. If the watermark stops
// exactly at the timer of a bucket, a timer 1 ms later removes the bucket.
//
// Invariants: every stored record can still meet a record that is not late. Every bucket
// has a timer. Of the versions of a key that the watermark has passed, only the newest is
// stored.
//
// # Joins of tables
//
// Package weir has the operators that join tables. Their Backlog (backlog.go) keeps the rows whose changes
// are joined in steps. It is operator state, because a restored subtask must know immediately whether it has any.
//
// The package uses no goroutine, I/O or clock: the subtask's loop calls everything. It
// allocates no memory for a record, except for decoding records with pointers.
//
// Read interval.go first, then buckets.go, then temporal.go.
//
// This package is not for import.
package joining
