package connector

// A sink of whole transactions wraps the error that it passes to operator.Runtime.Waiting in one of
// these types if it waits for its input and not for a server. The subtask reports the type as a field,
// so that nobody has to recognize the wait by its text.
type (
	// AwaitsSourceCommit says that the sink's source is inside a load or a transaction.
	AwaitsSourceCommit struct{ Reason error }
	// AwaitsRowCorrection says that a table has refused a row.
	AwaitsRowCorrection struct{ Reason error }
)

// Error implements error.
func (e AwaitsSourceCommit) Error() string { return e.Reason.Error() }

// Unwrap returns the reason.
func (e AwaitsSourceCommit) Unwrap() error { return e.Reason }

// Error implements error.
func (e AwaitsRowCorrection) Error() string { return e.Reason.Error() }

// Unwrap returns the reason.
func (e AwaitsRowCorrection) Unwrap() error { return e.Reason }
