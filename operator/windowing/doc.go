// Package windowing runs windows: it adds records to them, emits their results when the
// trigger fires, and removes them. Package window has the kinds of windows; the methods of
// Windowed in package weir declare them.
//
// There are three operators on keyed streams:
//
//   - Sliced: tumbling and sliding windows with a result that is aggregated record by record
//     and emitted at the end of the window. It stores one accumulator for each key and slice
//     of time. Windows that overlap share slices, and their accumulators are merged when a
//     window fires. So a record costs the same for 10 s windows every 1 s as for 10 s windows.
//   - Sessions: sessions with such a result, if the accumulator has a fixed width. All
//     sessions of a key are one list, sorted by time, so a record costs one look-up.
//   - Windows: everything else, like Flink's WindowOperator: other triggers, evictors,
//     sessions with lateness, functions of all elements, processing time, counts.
//
// A PreAggregator can combine records of the same key and slice to a Partial before the
// shuffle. Sliced then gets Partials instead of records. A PreAggregator emits its Partials
// before each barrier, watermark and pause, so it has no state.
//
// Results are exactly the same as without it, as long as the merge function is associative
// and commutative. A combined Partial has only records of one slice, and only records that
// are not late for any window according to the highest watermark that a consumer can have
// (ResumeWatermark, OnWatermark). Each record that may be late is sent in a Partial of its
// own, so the consumer drops and counts the same records, and fires as often, as without
// pre-aggregation.
//
// # State
//
// All state is keyed, so snapshots are incremental and it is rescaled with the keys:
//
//	weir.panes      Sliced: map from the end of a slice to its accumulator.
//	                Windows: map from a window's id to its elements, or its accumulator if
//	                that has no fixed width
//	weir.windows    Sliced, if windows overlap: ends of the key's slices, ascending.
//	                Windows: the key's windows by start (Entry), with their accumulators if
//	                those have a fixed width of 64 bytes or less (FullEntry, fitsEntry)
//	weir.sessions   Sessions: the key's sessions by start (Session), with their accumulators
//	weir.triggers   map from a window's id to window.State, if the trigger has any
//
// Plan.shape describes the parts of the layout that the types don't show, above all the
// grid. It is passed to operator.Setup.SetShape, so that a program with other windows can't
// start from this state.
//
// The id of a window is its start. The id of a session is the start that it had at first. The
// WindowValues of a user's function are maps from that id, also with Sliced.
//
// Timers belong to a key and a time. The operator finds the windows for a timer by
// arithmetic (Sliced) or in the key's list (Windows, Sessions). With a list, a key needs
// only one timer of each clock at a time, for the window with the earliest time; when it
// fires, the next one is set. The time is not changed when a window grows or merges: the
// timer fires at the old time, and the operator sets it again. A timer without a window
// does nothing. A timer also fires the next windows of its key that the watermark has passed
// (with Sliced only windows that overlap and have no lateness). So the results of a key are in
// the order of time, but not those of different keys.
//
// Invariants: sessions of a key are disjoint. The windows of a key are sorted by start. The
// clean-up time of a window is after the watermark. The earliest timer of a key is not
// after the time that any of its windows needs. A slice is listed as long as it has an
// accumulator.
//
// The package uses no goroutine, I/O or clock: the subtask's loop calls everything. It
// allocates no memory for a record, except for user functions and accumulators with
// pointers.
//
// Read aggregate.go first, then sliced.go, preagg.go, sessions.go, windows.go and index.go.
// layout.go makes the same state for tools that import windows.
//
// This package is not for import.
package windowing
