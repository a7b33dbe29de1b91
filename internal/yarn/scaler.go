package yarn

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
)

// Scaling says how many TaskManagers a cluster may have.
type Scaling struct {
	Name     string // of the cluster
	Min, Max int
	Slots    int // of a TaskManager
}

// spareFor is how long TaskManagers are kept that no job needs, as in Flink: an upgrade needs them again soon.
const spareFor = 30 * time.Second

// scaler decides on the number of TaskManagers. It is pure.
type scaler struct {
	Scaling
	spareSince time.Time // zero while all TaskManagers are needed
}

// needed returns the number of TaskManagers for these slots. Those that are drained offer none.
func (s *scaler) needed(slots int, registered []api.TaskManager) int {
	n := max(s.Min, (slots+s.Slots-1)/s.Slots)
	for _, t := range registered {
		if t.Standing == api.TaskManagerDraining || t.Standing == api.TaskManagerDrained {
			n++
		}
	}
	return min(n, s.Max)
}

// step returns how many containers there should be, and the id of a TaskManager to drain, or "". YARN can only remove the last
// container, so that one is drained first.
func (s *scaler) step(now time.Time, slots int, registered []api.TaskManager, c component) (number int, drain string) {
	var last api.TaskManager // zero if it has no container yet, or has not registered
	for _, one := range c.Containers {
		if one.Name != fmt.Sprintf("%s-%d", taskManager, c.Number-1) {
			continue
		}
		if i := slices.IndexFunc(registered, func(t api.TaskManager) bool { return t.ID == one.ID }); i >= 0 {
			last = registered[i]
		}
	}
	needed := s.needed(slots, registered)
	switch {
	case last.Standing == api.TaskManagerDrained:
		return c.Number - 1, ""
	case needed >= c.Number:
		s.spareSince = time.Time{}
		return needed, ""
	case s.spareSince.IsZero():
		s.spareSince = now
	case now.Sub(s.spareSince) < spareFor || last.Standing == api.TaskManagerDraining:
	case last.ID == "":
		return c.Number - 1, ""
	default:
		return c.Number, last.ID
	}
	return c.Number, ""
}
