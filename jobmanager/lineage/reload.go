package lineage

import (
	"bytes"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// An upgrade completes at the first checkpoint of the new job, which is before that job has loaded its
// tables again. The load may still fail, and the old program can't continue from the middle of it. So
// a job with a reload does not claim the old job's last state, which is kept as after a drop (kept.go).

// reloads reports whether the job rec, which may be nil, loads tables again.
func reloads(rec *metapb.JobRecord) bool { return setting(rec, config.Reload) != "" }

// rowsRemain warns of a return to a snapshot from before another program's reload. The state of that
// snapshot does not know which keys the other program has written.
const rowsRemain = "if the newer program has other tables, keys or filters, its rows remain in the sinks and no reload deletes them, " +
	"so then empty the sinks and start without state"

// announceOtherLoad warns if another program has reloaded a table since the snapshot of the job own.
func (d *decision) announceOtherLoad(f forest, own *branch) {
	for _, b := range f.all {
		if !b.descendsFrom(own, originOf(d.Record)) || job.IsDrill(b.JobName) {
			continue
		}
		if s := d.State(b.JobId); s != nil && reloads(s.Record) && !bytes.Equal(s.Record.PlanSha256, d.Record.PlanSha256) {
			d.warn("job %s has begun a reload with another program since the snapshot; %s", b.JobId, rowsRemain)
			return
		}
	}
}
