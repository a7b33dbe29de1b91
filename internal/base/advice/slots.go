package advice

import (
	"cmp"
	"fmt"
	"strings"
)

// These hints are for jobs that read a replication slot of PostgreSQL.

// StaleRow says what the skip of a table's change leaves behind.
const StaleRow = "its row stays stale until its next change or a reload"

// SkipChange is SkipRecord for a change of a table.
func SkipChange(job, record string) Hint {
	h := SkipRecord(job, record)
	h.Loss = "this drops the change, and " + StaleRow
	return h
}

// CopySlot gives a second job a replication slot of its own. The command is a statement for the
// database. slot is "" if the plan does not have the name.
func CopySlot(slot string) Hint {
	slot = cmp.Or(slot, "SLOT")
	name := fmt.Sprintf("%.58s_copy", slot) // PostgreSQL's names have at most 63 bytes
	return Hint{
		Purpose: "to keep both jobs, copy the slot before it advances, and give the new job's source the name " + name,
		Command: fmt.Sprintf("SELECT pg_copy_logical_replication_slot('%s', '%s');", slot, name),
	}
}

// DropSlots is the step between BeginUndo and the start. The command is a statement for the database.
func DropSlots(slots ...string) Hint {
	return Hint{
		Purpose: "then empty the tables to which the job copies rows or views, and drop the slot in PostgreSQL",
		Command: "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name IN ('" + strings.Join(slots, "', '") + "');",
	}
}
