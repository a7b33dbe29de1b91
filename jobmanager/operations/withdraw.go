package operations

import (
	"errors"
	"fmt"

	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/proto/metapb"
)

// A withdrawal is not persisted by itself. It makes its operation fail, and the client gets the
// response when that outcome is persisted. If the leader changes before, the client asks again.

// CodeWithdrawn is the error code of an operation that a client has withdrawn.
const CodeWithdrawn = "WITHDRAWN"

// The errors of a withdrawal.
var (
	ErrUnknown     = errors.New("no such operation")
	ErrNotStarted  = errors.New("the operation has not started yet")
	ErrIrrevocable = errors.New("can't be withdrawn")
)

// WithdrawalOf returns the response to the withdrawal of an operation that has ended.
func WithdrawalOf(rec *metapb.Operation) error {
	switch {
	case rec.Code == CodeWithdrawn:
		return nil
	case rec.State == metapb.Operation_STATE_FAILED:
		return irrevocable(rec, "it has failed: "+rec.Failure)
	case rec.Location != "":
		return irrevocable(rec, "it has completed, and its snapshot is "+rec.Location)
	}
	return irrevocable(rec, "it has completed")
}

func irrevocable(rec *metapb.Operation, why string) error {
	return fmt.Errorf("the %s %s %w: %s", Name(rec.Kind), rec.TriggerId, ErrIrrevocable, why)
}

// checkWithdrawal returns an error if o, which has not ended, can't be withdrawn.
func (o *operation) checkWithdrawal() error {
	switch {
	case o.meta.Kind == metapb.Operation_KIND_RESCALE, o.meta.Verify:
		return irrevocable(o.meta, "it takes no snapshot for a client")
	case o.meta.Drain:
		return irrevocable(o.meta, "drained sources can't resume")
	case o.meta.Kind == metapb.Operation_KIND_STOP && o.pointer != nil:
		return irrevocable(o.meta, "the job has taken its last checkpoint")
	case o.phase <= Waiting:
		return ErrNotStarted
	}
	return nil
}

func (s *step) withdraw(e Withdraw) {
	o := s.byTrigger[e.Trigger]
	switch {
	case o == nil:
		s.emit(Respond{e.Request, ErrUnknown})
	case o.endNotPersisted: // the next leader resumes it
		s.emit(Respond{e.Request, ErrNotStarted})
	case o.phase == Ended:
		s.emit(Respond{e.Request, WithdrawalOf(o.meta)})
	case o.checkWithdrawal() != nil:
		s.emit(Respond{e.Request, o.checkWithdrawal()})
	default:
		o.withdrawals = append(o.withdrawals, e)
		switch o.phase {
		case Taking:
			s.emit(AbortCheckpoint{coordinator.Withdrawn{TriggerID: e.Trigger, Reason: o.withdrawal().Reason}})
		case Copying:
			s.emit(AbortCopy{Trigger: e.Trigger, Discard: true})
		}
	}
}

func (o *operation) withdrawn() bool { return len(o.withdrawals) > 0 }

// withdrawal returns the failure of the withdrawn operation o.
func (o *operation) withdrawal() Failure {
	f := Failure{Code: CodeWithdrawn, Reason: "the " + Name(o.meta.Kind) + " was withdrawn"}
	if by := o.withdrawals[0].By; by != "" {
		f.Reason += " by " + by
	}
	return f
}

func (s *step) respondToWithdrawals(o *operation, err error) {
	for _, w := range o.withdrawals {
		s.emit(Respond{w.Request, err})
	}
	o.withdrawals = nil
}
