package cdc

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weirstream/weir/internal/base/backoff"
)

const (
	// retainedGauge has the bytes of log that the slot keeps on the server.
	retainedGauge = "weir.retained-log-bytes"
	measureEvery  = 5 * time.Second
)

// measureRetained sets bytes to the size of the log that the slot retains, until ctx is done.
func (e env) measureRetained(ctx context.Context, bytes *atomic.Int64) {
	s := session{env: e}
	defer s.close()
	for {
		row, err := s.row(ctx, "SELECT (pg_current_wal_lsn() - restart_lsn)::bigint FROM pg_replication_slots WHERE slot_name = $1", e.slot)
		if err != nil {
			s.close() // the last value stays; the load or the log reports what is wrong
		} else if row != nil {
			n, _ := strconv.ParseInt(row[0], 10, 64) // a lost slot has NULL, and retains nothing
			bytes.Store(n)
		}
		if backoff.Sleep(ctx, measureEvery) != nil {
			return
		}
	}
}
