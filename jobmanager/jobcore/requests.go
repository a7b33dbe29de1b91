package jobcore

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/operations"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

func (c *Core) endedError() error {
	return fmt.Errorf("%w: job %s is %s", operations.ErrEnded, c.state.ID, c.ending)
}

// refusal converts the error of a request's write to the error for its client.
func (c *Core) refusal(err error) error {
	if errors.Is(err, ha.ErrConflict) { // the job's result was persisted first
		return c.endedError()
	}
	return err
}

// damageHints returns the hints of a request that has failed, if damage may be the cause.
func (c *Core) damageHints() []string {
	if !c.Coordinator.Unrestorable() {
		return nil
	}
	return advice.Lines(advice.Describe(string(c.state.ID)).For("to see whether it is repaired, or what to do"))
}

func (c *Core) cancel(e Cancel) {
	switch state, _ := c.Graph.State(); {
	case c.ending == api.StateCanceled, state == execgraph.Cancelling && c.ending == "":
		c.respond(e.Request, nil)
	case c.ending != "":
		c.respond(e.Request, c.endedError())
	case e.Intent.Retain && !c.Cancelled() && c.Coordinator.StateAtRisk(): // an upgrade would continue from the checkpoint
		kind := api.ErrConflict
		if !c.Coordinator.Damaged() {
			kind = api.ErrUnavailable
		}
		c.respond(e.Request, api.NewError(kind, "CHECKPOINT_DAMAGED", coordinator.RestartRefusal, c.damageHints()...))
	default:
		c.write(e.Intent, func(err error) {
			if err == nil {
				// During a takeover, endTakeover acts on the intent.
				if c.state.Intent = e.Intent; c.takeover == takeoverDone {
					c.Send(execgraph.CancelJob{})
				}
			}
			c.respond(e.Request, c.refusal(err))
		})
	}
}

// operate passes a request to the operations, unless the job can't run it.
func (c *Core) operate(e operations.Requested) {
	if c.ending == "" && c.Following() {
		c.respond(e.Request, api.NewError(api.ErrConflict, "UPGRADE_RUNS", fmt.Sprintf(
			"job %s is the standby of job %s in a blue/green upgrade, and can only be cancelled until the switch",
			c.state.ID, c.record.Follows)))
		return
	}
	if e.Operation.Kind == metapb.Operation_KIND_RESCALE {
		if _, repeated := c.Operations.Lookup(e.Operation.TriggerId); c.Graph.HandsOver() && !repeated {
			c.respond(e.Request, api.NewError(api.ErrConflict, "UPGRADE_RUNS", fmt.Sprintf(
				"job %s is fetching its state for an upgrade; rescale the new job when that has ended", c.state.ID)))
			return
		}
		if _, err := c.rescaled(e.Operation); err != nil {
			c.respond(e.Request, fmt.Errorf("%w: %w", submission.ErrRefused, err))
			return
		}
	}
	if state, _ := c.Graph.State(); c.ending == "" && c.stopping() {
		e.JobState = state.String()
	}
	c.stepOperations(e)
}

// endOperation persists the outcome of an operation.
func (c *Core) endOperation(f operations.PersistEnd) {
	end := ha.OperationEnd{Operation: f.Operation, Pointer: f.Pointer, Intent: f.Intent, Forget: f.Forget}
	if f.Rescaled {
		end.Record = submission.Rescaled(c.record, f.Operation)
		c.record = end.Record
	}
	c.write(end, func(err error) {
		if err == nil && end.Record != nil {
			c.state.Record = end.Record
		}
		c.stepOperations(operations.EndPersisted{Trigger: f.Operation.TriggerId, Problem: err})
	})
}

// A new job may start from a checkpoint of a job that is still running. The running job owns the
// checkpoint's files, and would delete them once newer checkpoints subsume it. To prevent that, the
// checkpoint is pinned, and the pin is persisted before the new job is accepted. The pin stays
// until package retention finds that it is no longer needed.

// ErrNoCheckpoint is returned when the checkpoint to pin is not among the job's retained
// checkpoints.
var ErrNoCheckpoint = errors.New("it is not one of the job's retained checkpoints")

func (c *Core) pin(e Pin) {
	switch pin := retention.PinOf(string(e.By)); {
	case c.Loading():
		c.respond(e.Request, fmt.Errorf("%w: it is being taken over; try again", ErrNoCheckpoint))
	case !slices.ContainsFunc(c.state.Pointers, func(p *metapb.CheckpointPointer) bool {
		return p.CheckpointId == uint64(e.Checkpoint)
	}):
		c.respond(e.Request, ErrNoCheckpoint)
	default:
		c.pins[pin] = append(c.pins[pin], e.Request)
		c.Operations.Retain(pin)
		c.stepCoordinator(coordinator.PinRequested{ID: e.Checkpoint, Pin: pin})
	}
}

// pinned persists a pin that the coordinator has granted.
func (c *Core) pinned(f coordinator.Pinned) {
	c.writePins(f.Pointer, func(err error) {
		if err != nil {
			c.Send(coordinator.Unpinned{ID: stream.CheckpointID(f.Pointer.CheckpointId), TriggerID: f.Pin})
		}
		c.respondToPin(f.Pin, err)
	})
}

func (c *Core) respondToPin(pin string, err error) {
	for _, request := range c.pins[pin] {
		c.respond(request, err)
	}
	delete(c.pins, pin)
}

// writePins persists the pointer p without the pins that are being removed.
func (c *Core) writePins(p *metapb.CheckpointPointer, then func(error)) {
	changed := proto.CloneOf(p)
	changed.Pins = c.Operations.Pins(p)
	c.write(changed, then)
}

func (c *Core) unpin(e Unpin) {
	if c.Loading() {
		return // NeedsChanged follows the load
	}
	pin := retention.PinOf(string(e.By))
	for _, p := range c.state.Pointers {
		if !slices.Contains(p.Pins, pin) {
			continue
		}
		c.Operations.Release(pin)
		c.writePins(p, func(err error) {
			// Keep the pin if a retried submission has taken it again meanwhile.
			if err == nil && !slices.Contains(c.Operations.Pins(p), pin) {
				c.Send(coordinator.Unpinned{ID: stream.CheckpointID(p.CheckpointId), TriggerID: pin})
			}
		})
	}
}
