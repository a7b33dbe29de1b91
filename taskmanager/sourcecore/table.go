package sourcecore

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// Table is the core of a subtask whose head keeps the rows of a table.
type Table struct{ status Status }

// NewTable returns the core for the operator with that index. stale means that the operator may have
// rows of an earlier load.
func NewTable(plan *metapb.Plan, operator int, stale bool) *Table {
	t := &Table{Status{Loaded: !stale}}
	if stale {
		for _, source := range job.TableSources(plan, operator) {
			t.status.HeldFor = append(t.status.HeldFor, uint32(source))
		}
	}
	return t
}

// Status implements Core.
func (t *Table) Status() Status { return t.status }

// Sweeping reports whether all rows of the new load have arrived, and stale rows may be left.
func (t *Table) Sweeping() bool { return !t.status.Loaded && len(t.status.HeldFor) == 0 }

// Step implements Core.
func (t *Table) Step(_ time.Time, e Event, dst []Effect) []Effect {
	switch e.Kind {
	case Started:
		return append(dst, Effect{Kind: ReportStatus})
	case Turn:
		if t.Sweeping() {
			return append(dst, Effect{Kind: Sweep})
		}
	case Drained: // the coordinator closes no phase during a drain
	case PhaseClosed:
		released := t.status.release(e.Released)
		if len(released) > 0 {
			return append(dst, Effect{Kind: ReportStatus})
		}
	case Swept:
		if e.Done {
			t.status.Loaded = true
			return append(dst, Effect{Kind: ReportStatus})
		}
	default:
		panic(fmt.Sprintf("weir: BUG: a table got event %d", e.Kind))
	}
	return dst
}
