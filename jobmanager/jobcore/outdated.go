package jobcore

import (
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// endOutdated ends a job whose program is too old for the cluster, and then handles e as for any job
// that has ended. The result is persisted before the coordinator and the execution graph start, so
// no command reaches the job's workers, and its newest checkpoint stays as the old release has left it.
func (c *Core) endOutdated(e Loaded) {
	r := &metapb.JobResult{
		State: api.StateCanceled, EndedAtMs: c.now.UnixMilli(), DurationMs: c.now.UnixMilli() - c.record.SubmittedAtMs,
		Restarts: c.state.Incarnation.GetRestarts(), Following: c.Following(), Retain: !c.Following(),
	}
	if !c.Cancelled() && !r.Following { // nobody waits for a standby, or for a job that was being cancelled
		r.Outdated = true
		r.Failure = fmt.Sprintf("its program is built with Weir %s, and the cluster runs only programs of %s or later",
			c.cfg.Plan.WeirVersion, weirpb.OldestVersion)
	}
	c.ending = r.State
	c.writeResult(r, func() { c.loaded(e) })
}
