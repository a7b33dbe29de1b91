package advice

import (
	"errors"
	"strings"

	"github.com/weirstream/weir/internal/exit"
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

// ErrStaleRows is wrapped in addition if the source can also continue with the rows that it has; see KeepRows.
var ErrStaleRows = errors.New("the job's rows may be stale")

// ErrLostDeletes is wrapped in addition if the source may be unable to find the loss again after a
// restore. The job's lineage then keeps the finding.
var ErrLostDeletes = errors.New("may have lost deletes")

func reload(sources []string) string {
	return "execution.state-recovery.reload=" + strings.Join(sources, ",")
}

// ReloadTable starts a failed job with a new load of the tables of these sources.
func ReloadTable(job string, sources ...string) Hint {
	return Hint{Purpose: "to load the table again", Command: weir("start", job, "-D", reload(sources), "-d")}
}

// ReloadIncompleteTable is ReloadTable for a source that may no longer have all rows.
func ReloadIncompleteTable(job string, sources ...string) Hint {
	return Hint{
		Loss: "this deletes the rows that the source lacks", Purpose: "to load the table all the same",
		Command: weir("start", job, "-D", reload(sources), "-D", acceptLoss, "-d"),
	}
}

// KeepRows starts a failed job without a new load, although rows may have changed without a trace in the log.
func KeepRows(job string) Hint {
	return Hint{
		Loss: "this keeps rows that the table may no longer have", Purpose: "to continue without a new load",
		Command: weir("start", job, "-D", acceptLoss, "-d"),
	}
}

// AddReload makes a refused start load the tables of these sources again.
func AddReload(sources ...string) Hint {
	return Hint{Purpose: "to load the table again, repeat the command with", Command: exit.Quote("-D", reload(sources))}
}

// KeepDeletedRows lets a job start whose source may have lost deletes.
func KeepDeletedRows() Hint {
	return Hint{Loss: "this keeps those rows", Purpose: "to continue without a new load", Command: acceptLossFlag}
}
