// Package requests runs asynchronous operators. They make requests to other systems for
// many records at a time, and emit the results in the order that the stream allows.
//
// All records are in one queue, in order of arrival. Watermarks and other events of event
// time are in the queue too, at their places. With the option Ordered, results are emitted
// from the front of the queue only. Otherwise they are emitted as they arrive, if their
// record is before the first watermark in the queue. So no result gets to the other side of
// a watermark.
//
// Each request has a goroutine of its own, and there are at most Capacity of them. They
// pass results to the loop under a mutex and wake it. Everything else belongs to the
// goroutine of the subtask. The user's function runs in a further goroutine, which the request
// abandons a second after its timeout.
//
// The state at a checkpoint is the records in the queue (a split list). After a restore
// their requests are made again, so requests must be safe to repeat. The watermark of the
// operator in the snapshot is the last one that its consumers got.
//
// Requests that are cut off by the end of the attempt are not retried. The loop is never
// blocked. Invariant: I9 (the watermark never decreases, and no record falls behind one).
//
// Read requests.go, then ask.go.
//
// This package is not for import.
package requests
