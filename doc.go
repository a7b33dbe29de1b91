// Package weir is the API for writing jobs. A job is a Go program that declares typed
// streams in a build function and passes that function to Main.
//
//	func main() { weir.Main(build, weir.Checkpoint(10*time.Second)) }
//
//	func build(env *weir.Env) error {
//		env.From("lines", file.Lines("/logs/**")).
//			FlatMapSeq("words", strings.FieldsSeq).
//			KeyBy(weir.Self).
//			Fold("count", 0, func(n int, _ string) int { return n + 1 },
//				func(word string, n int) Count { return Count{word, n} }).
//			To("counts", file.Sink("/counts", appendCount))
//		return nil
//	}
//
// The same binary runs everywhere. Started by hand, it runs the job in one process, with a small
// cluster inside. `weir run` asks it for its plan and sends it to a cluster, where workers start it
// again. The program needs no flag for that.
//
// # Rules for build
//
// build must be pure: with the same arguments (Env.Args) and parameters (Env.Param, not
// os.Getenv) it declares the same operators in the same order. It runs twice when a job is
// planned, and again for every attempt of every subtask. So functions need no registration,
// and variables that they capture are not shared between subtasks. build must not open
// files or connections, or start goroutines.
//
// The first argument of every operator is its uid. State in snapshots is found by uid and
// name of the state, so keep the uid when you change the program. With "" the operator gets
// an id made from its place in the program; Main warns if such an operator has state. Uids
// have at most 100 bytes and no "/", "\", "#" or control character. The option Named sets
// the name that is displayed.
//
// # Tables
//
// AsTable makes a [Table] of a stream of changes. Its filters, joins and groups equal those of SQL.
//
// # Functions and operators
//
// Map and Filter take plain functions. FlatMap is the general form: its function emits any
// number of records and may return an error. FlatMapSeq takes functions that return an
// iter.Seq, and is slower. An operator that needs state, timers or a life cycle is a
// struct: a factory makes one instance for each subtask, and Process runs it. Processor
// lists its optional methods.
//
// An error fails the attempt, and the job restarts from its last checkpoint. A panic does
// the same and is reported with uid, subtask and stack.
//
// # Threads and ownership
//
// One goroutine calls all functions of a subtask. Several subtasks run concurrently, each with
// its own call of build. A record must not be changed after it was emitted. The package
// itself starts no goroutine.
package weir

// Implementation notes
//
// Each method of a stream adds an operator to the plan, and a function that links the
// operator with its neighbours when a subtask starts (task.Operator). That function is a
// closure over the type parameters, so processing a record needs no any, reflection or
// allocation. No method returns a wrapper of a type built from the receiver's own T: Go
// 1.27 rejects that as an instantiation cycle.
//
// A job compiles each method of Stream for each of its record types. So these methods only collect
// the functions that need the type (statelessCode, sinkCode, timeCode), and pass them to a method of
// Env. Set-up code has go:noinline where the compiler would otherwise copy it into each generic caller.
//
// Read env.go first, then stream.go and keyed.go, then program.go and main.go. The runtime is in
// other packages, which ARCHITECTURE.md describes. For checkpoints, begin with the comment of
// package coordinator.
