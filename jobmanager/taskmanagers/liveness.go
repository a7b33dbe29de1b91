package taskmanagers

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/base/backoff"
)

// These constants bound the interval between checks of a disconnected TaskManager's port. The
// interval starts short, because an exiting process closes its sockets one by one: its port may
// still be open at the first check, and closed a moment later.
const (
	minCheckInterval = 5 * time.Millisecond
	maxCheckInterval = 100 * time.Millisecond
)

// LivenessEvent is an input to Liveness.Step. The types below implement it.
type LivenessEvent interface{ livenessEvent() }

// Disconnected reports that the connection to a TaskManager ended unexpectedly.
type Disconnected struct {
	TaskManager string
	Address     string // the TaskManager's listen address; "" if it reported none
	// Blocked is true if Address refused connections even while the process was alive, for example
	// because of a firewall. A refused connection then does not prove that the process has exited.
	Blocked bool
	Reason  string
}

// Reconnected reports that the same TaskManager process has connected again.
type Reconnected struct{ TaskManager string }

// PortChecked is the response to CheckPort. Refused means that the process has exited.
type PortChecked struct {
	TaskManager string
	Refused     bool
}

// Tick is sent at the time requested by SetTimer.
type Tick struct{}

func (Disconnected) livenessEvent() {}
func (Reconnected) livenessEvent()  {}
func (PortChecked) livenessEvent()  {}
func (Tick) livenessEvent()         {}

// LivenessEffect is an effect of Liveness. The types below implement it.
type LivenessEffect interface{ livenessEffect() }

// Missing reports that a TaskManager is disconnected but may come back. Its tasks keep running.
type Missing struct{ TaskManager string }

// CheckPort asks whether an address still accepts connections. The response is PortChecked.
type CheckPort struct{ TaskManager, Address string }

// Lost declares a TaskManager dead.
type Lost struct{ TaskManager, Reason string }

// SetTimer asks for a Tick at the time At and replaces the previous timer. A zero At cancels the
// timer.
type SetTimer struct{ At time.Time }

func (Missing) livenessEffect()   {}
func (CheckPort) livenessEffect() {}
func (Lost) livenessEffect()      {}
func (SetTimer) livenessEffect()  {}

// missingTaskManager is the state of a disconnected TaskManager.
type missingTaskManager struct {
	Disconnected
	deadline  time.Time       // when it is declared lost
	nextCheck time.Time       // zero if a check is pending or the port is blocked
	interval  backoff.Backoff // between port checks
}

// Liveness tracks the TaskManagers that are missing.
type Liveness struct {
	timeout time.Duration
	missing map[string]*missingTaskManager
	timer   time.Time
}

// NewLiveness returns a Liveness that declares a TaskManager lost once it has been missing for
// timeout.
func NewLiveness(timeout time.Duration) *Liveness {
	return &Liveness{timeout: timeout, missing: map[string]*missingTaskManager{}}
}

// Step applies an event that happened at now and appends the resulting effects to effects.
func (c *Liveness) Step(now time.Time, e LivenessEvent, effects []LivenessEffect) []LivenessEffect {
	switch e := e.(type) {
	case Disconnected:
		if e.Address == "" {
			return append(effects, Lost{e.TaskManager, e.Reason})
		}
		c.missing[e.TaskManager] = &missingTaskManager{
			Disconnected: e, deadline: now.Add(c.timeout),
			interval: backoff.Backoff{Initial: minCheckInterval, Max: maxCheckInterval},
		}
		effects = append(effects, Missing{e.TaskManager})
		if !e.Blocked {
			effects = append(effects, CheckPort{e.TaskManager, e.Address})
		}
	case Reconnected:
		delete(c.missing, e.TaskManager)
	case PortChecked:
		a := c.missing[e.TaskManager]
		switch {
		case a == nil: // it has reconnected or was declared lost meanwhile
		case e.Refused:
			delete(c.missing, e.TaskManager)
			effects = append(effects, Lost{e.TaskManager, a.Reason + ", and its process has ended"})
		default:
			a.nextCheck = now.Add(a.interval.Next())
		}
	case Tick:
	default:
		panic(fmt.Sprintf("weir: BUG: liveness event %T", e))
	}
	return c.appendDue(now, effects)
}

// appendDue appends the port checks and timeouts that are due, and sets the timer for the next one.
func (c *Liveness) appendDue(now time.Time, effects []LivenessEffect) []LivenessEffect {
	var next time.Time
	for _, id := range slices.Sorted(maps.Keys(c.missing)) {
		a := c.missing[id]
		switch {
		case !now.Before(a.deadline):
			delete(c.missing, id)
			effects = append(effects, Lost{id, fmt.Sprintf("%s, and it did not come back in %v", a.Reason, c.timeout)})
			continue
		case !a.nextCheck.IsZero() && !now.Before(a.nextCheck):
			a.nextCheck = time.Time{}
			effects = append(effects, CheckPort{id, a.Address})
		}
		for _, at := range []time.Time{a.deadline, a.nextCheck} {
			if !at.IsZero() && (next.IsZero() || at.Before(next)) {
				next = at
			}
		}
	}
	if !next.Equal(c.timer) {
		c.timer = next
		effects = append(effects, SetTimer{next})
	}
	return effects
}
