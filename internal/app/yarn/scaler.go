package yarn

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
)

// Scaling sets the limits for the number of TaskManagers in a cluster.
type Scaling struct {
	Name     string // name of the cluster
	Min, Max int
	Slots    int // slots per TaskManager
}

// spareFor is how long idle TaskManagers are kept, as in Flink. An upgrade, for example, needs them
// again soon.
const spareFor = 30 * time.Second

// scaler decides how many TaskManagers to run. It is pure: it does no I/O and reads no clock.
type scaler struct {
	Scaling
	spareSince time.Time // zero while all TaskManagers are needed
}

// slotsFor returns the slots that the cluster should have, given those that its jobs want. A standby
// copy helps only where a slot is free, so while a job has copies, that is one TaskManager more.
func (s Scaling) slotsFor(wanted int, jobs []*api.Job) int {
	if slices.ContainsFunc(jobs, func(j *api.Job) bool { return j.Copies != nil && len(j.Copies.Slots) > 0 }) {
		return wanted + s.Slots
	}
	return wanted
}

// needed returns the number of TaskManagers that the given number of slots requires. Draining and
// drained TaskManagers offer no slots, so each needs a replacement.
func (s *scaler) needed(slots int, registered []api.TaskManager) int {
	n := max(s.Min, (slots+s.Slots-1)/s.Slots)
	for _, t := range registered {
		if t.Standing == api.TaskManagerDraining || t.Standing == api.TaskManagerDrained {
			n++
		}
	}
	return min(n, s.Max)
}

// step returns the desired number of containers, and the id of a TaskManager to drain, if any. YARN
// always removes the last container, so step drains that one before it lowers the number.
func (s *scaler) step(now time.Time, slots int, registered []api.TaskManager, c component) (number int, drain string) {
	var last api.TaskManager // zero if the last container has not started or registered yet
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
