package cdc

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/jackc/pgx/v5/pgconn"
)

// A drill can't tell whether a slot is the original job's. So it never takes or advances one, but
// reads a temporary copy, and its errors never advise dropping one.

// copySlot returns the name and the confirmed position of a copy of the slot. The server drops the
// copy when conn ends.
func (e env) copySlot(ctx context.Context, conn *pgconn.PgConn) (string, lsn, error) {
	name := fmt.Sprintf("weir_drill_%016x", rand.Uint64())
	results, err := conn.Exec(ctx, fmt.Sprintf("SELECT lsn FROM pg_copy_logical_replication_slot('%s', '%s', true)", e.slot, name)).ReadAll()
	if state(err) == limitReached {
		return "", 0, refuse("a drill reads a temporary copy of replication slot %s, and the server has no free slot; %s; "+
			"raise the limit and restart the server: ALTER SYSTEM SET max_replication_slots = …;", e.slot, seeRDS)
	}
	if err != nil {
		return "", 0, fmt.Errorf("copy replication slot %s: %w", e.slot, err)
	}
	confirmed, err := parseLSN(string(results[0].Rows[0][0]))
	return name, confirmed, err
}

// refuseDrill is reload for a drill.
func (e env) refuseDrill(cause error) error {
	return refuse("%w; this is a drill, so leave replication slot %s to the original job: to load the table again, repeat the drill with "+
		"a new name for the slot in the program's arguments, and with the source's uid in the setting execution.state-recovery.reload", cause, e.slot)
}
