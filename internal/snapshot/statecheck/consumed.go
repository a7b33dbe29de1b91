package statecheck

import (
	"fmt"

	"github.com/weirstream/weir/internal/snapshot/position"
	"github.com/weirstream/weir/proto/metapb"
)

// ConsumedInput returns a warning for a job that restores a snapshot although later checkpoints have
// completed, if one of its sources deletes the input that a checkpoint contains. Otherwise it returns "".
func ConsumedInput(plan *metapb.Plan) string {
	for _, op := range plan.GetOperators() {
		if op.Connector == position.RabbitMQ {
			return fmt.Sprintf("if source %q reads a queue and not a stream, it misses the messages that were acknowledged "+
				"after the snapshot, so publish them again", op.Uid)
		}
	}
	return ""
}
