package jobmanager

import (
	"fmt"
	"strings"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// oldTaskManagersWarning returns a message that lists the TaskManagers that are too old to run the
// program, or "" if there are none. Any goroutine may call it.
func (d *Dispatcher) oldTaskManagersWarning(plan *metapb.Plan) string {
	const limit = 5 // TaskManagers to list by name
	var names []string
	for _, tm := range d.taskManagers() {
		if weirpb.Serves(tm.Hello.Version, plan.WeirVersion) != nil {
			names = append(names, tm.ID())
		}
	}
	if len(names) == 0 {
		return ""
	}
	if len(names) > limit {
		names = append(names[:limit], fmt.Sprintf("and %d more", len(names)-limit))
	}
	return fmt.Sprintf("the program is built with weir %s, and gets no slots on older TaskManagers; upgrade these first: %s", plan.WeirVersion, strings.Join(names, ", "))
}
