// Package restore divides a snapshot among the subtasks of a new deployment, which may have a
// different parallelism and a different version of the program.
//
// Keyed state is stored in sorted runs, which are immutable files like SSTables. It is divided by
// key groups. A new subtask gets references to the runs of every old subtask whose key groups
// overlap its own, and the range of key groups to read from them. This package copies and opens no
// run.
//
// Operator state is divided according to its kind. Split lists are distributed round robin, every
// subtask gets all entries of a union list, and broadcast state is copied from one subtask to all.
// Named results, which are like Flink's accumulators, stay with their subtask. After a rescale,
// subtask 0 gets the merged results of all old subtasks.
//
// A snapshot records the watermark of each subtask, and whether it has seen the end of its input. Both
// go with the key groups (progress.go), as the times of splits go with the splits (splittimes.go).
// warnings.go names what may be emitted twice all the same. In a new job, an operator that has ended
// may get records again, for example from a new source. It is then restored as if its input had not
// ended (ended.go).
//
// The entries in a sorted run identify their state by a numeric state id. This package allocates
// one id for each pair of operator uid and state name, and never reuses an id (I43).
//
// The package is pure: it does no I/O, starts no goroutine, and does not depend on map iteration
// order. It checks only that a state's kind, such as split list or union list, is unchanged. The
// worker checks the schemas, because it has the codecs. The package maintains these invariants:
//   - I14: state files of another job are referred to by their absolute base path.
//   - I16: each key group is restored by exactly one subtask.
//   - I19: the restored watermark of a subtask is the minimum of the old ones.
//   - I21: the plan for a subtask names only the state that this subtask needs.
//   - I64, I66: each key group and each split keeps its own watermark.
//
// Read plan.go, then redistribute.go and stateid.go. delivery.go decides how the state reaches the
// workers, and migrate.go converts what programs of 0.1 have stored.
//
// This package is not for import.
package restore
