package advice

import (
	"errors"

	"github.com/weirstream/weir/internal/base/exit"
)

// ErrReload is wrapped by the error of a source whose changes no longer continue the rows that it has
// emitted. The runtime then adds how to continue, which depends on the program.
var ErrReload = errors.New("the table must be loaded again")

// StaleTables is ErrReload for some tables of a source, whose other tables can continue. Its elements are
// their names.
type StaleTables []string

// Error implements error.
func (t StaleTables) Error() string {
	if len(t) > 1 {
		return "these tables must be loaded again"
	}
	return ErrReload.Error()
}

// Unwrap returns ErrReload.
func (StaleTables) Unwrap() error { return ErrReload }

// Migration is wrapped in addition if the source can also continue with the rows that it has. Its value
// identifies what the source has found; see KeepRows.
type Migration string

// Error implements error.
func (Migration) Error() string { return "the job's rows may be stale" }

// ErrOtherProgram is wrapped in addition if the cause is the program, so that its start or upgrade must be repeated.
var ErrOtherProgram = errors.New("the program does not fit the job's state")

// ErrLostDeletes is wrapped in addition if the source may be unable to find the loss again after a
// restore. The job's lineage then keeps the finding.
var ErrLostDeletes = errors.New("may have lost deletes")

func reload(sources []string) string {
	return "execution.state-recovery.reload=" + JoinUIDs(sources...)
}

// ReloadTable starts a failed job with a new load of the tables of these sources.
func ReloadTable(job string, sources ...string) Hint {
	return Hint{Purpose: "to load the table again", Command: weirOn("start", job, "-D", reload(sources), "-d")}
}

// ReloadIncompleteTable is ReloadTable for a source that may no longer have all rows.
func ReloadIncompleteTable(job string, sources ...string) Hint {
	return Hint{
		Loss: "this deletes the rows that the source lacks", Purpose: "to load the table all the same",
		Command: weirOn("start", job, "-D", reload(sources), "-D", acceptLoss, "-d"),
	}
}

// KeepRows starts a failed job without a new load, although rows may have changed without a trace in the log.
// reloaded has the uids of a reload that the job has not stored in a checkpoint yet.
func KeepRows(job string, found Migration, reloaded ...string) Hint {
	words := []string{"-D", "execution.state-recovery.keep-rows=" + string(found)}
	if len(reloaded) > 0 {
		words = append(words, "-D", reload(reloaded))
	}
	return Hint{Loss: "this keeps the job's rows even if they differ from the table's", Purpose: "to continue without a new load", Command: weirOn("start", job, append(words, "-d")...)}
}

// RestartWithReload ends a job, and starts it with a new load of the tables of these sources.
func RestartWithReload(job string, e Ending, sources ...string) Hint {
	return Hint{Purpose: "to load the table again", Command: e.thenStart(job, "-D", reload(sources))}
}

// AddReload makes a refused start load the tables of these sources again.
func AddReload(sources ...string) Hint {
	return Hint{Purpose: "to load the table again, repeat the command with", Command: exit.Quote(ReloadFlag(sources)...)}
}

// ReloadFlag returns the arguments of weir that load the tables of these sources again.
func ReloadFlag(sources []string) []string { return []string{"-D", reload(sources)} }

// NoReload takes the place of AddReload or ReloadTable for a program that can't reload its table.
func NoReload(cause error) string {
	return "to load the table again, empty the sinks and start the job without state, because " + cause.Error()
}

// KeepDeletedRows lets a job start whose source may have lost deletes.
func KeepDeletedRows() Hint {
	return Hint{Loss: "this keeps those rows", Purpose: "to continue without a new load", Command: acceptLossFlag}
}
