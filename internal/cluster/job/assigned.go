package job

// AssignedSplits names an operator state that a restore may add to those of an enumerator: a copy of
// the splits of all readers. It is in no snapshot.
const AssignedSplits = "weir.splits.assigned"
