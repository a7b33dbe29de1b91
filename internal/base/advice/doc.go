// Package advice has every hint of Weir that contains a command. Errors, warnings, weir describe,
// the REST API and the web UI all take their commands from here.
//
// Each exported function that returns a [Hint] is one way out of one situation. It needs a test that
// provokes the situation, runs the command as it was printed (advicetest.Command, harness.Follow),
// and checks that the job then runs and has lost only what [Hint.Loss] says. TestAdvice in
// internal/lint fails for a hint without such a test, and for a command in a message elsewhere.
// It also needs a line in hintsWithNames in cmd/weir, which takes odd names through bash and the
// parsers of the command. weirOn, pathOperand, [JoinUIDs] and [Mapping] keep such names intact.
// If no command is known to help, a message says what is known and has no hint.
//
// The package has no state. Read hint.go first, and then mask.go and escape.go; the other files
// list the hints by subject.
package advice
