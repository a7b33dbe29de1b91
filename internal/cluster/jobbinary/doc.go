// Package jobbinary builds a job binary from a Go package, or checks an existing one, and runs it
// to get its plan. For a file that is not a Weir job, the error says in one line what the file is.
// The weir command uses the whole package, the JobManager checks uploaded binaries with it, and
// TaskManagers use it to get the plans of those binaries.
//
// A Program owns the temporary folder of its build until Program.Remove is called. The package
// starts the go command and the program, and waits for them. It neither connects to a cluster nor
// validates the plan. Errors that the user can correct are of type *exit.Error.
//
// Read program.go, then check.go and plan.go.
package jobbinary
