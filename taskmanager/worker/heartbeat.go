package worker

import (
	"time"

	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// stalledAfter is the age at which a call in a checkpoint folder is reported. The leader acts only if
// the reports last for jobmanager.stall-timeout.
const stalledAfter = 2 * time.Second

// heartbeat returns the response to a heartbeat of the agent.
func heartbeat() *weirpb.Heartbeat {
	if objstore.Stalled(time.Now()) < stalledAfter {
		return &weirpb.Heartbeat{}
	}
	return &weirpb.Heartbeat{Stalled: "the worker's read or write of a checkpoint's file does not return"}
}
