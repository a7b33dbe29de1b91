package task

import (
	"errors"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// If another system refuses the first call of a subtask, the job may have a wrong setting, or the
// password may have changed while the subtask had nothing to do. Only the former is fatal; see
// operator.Runtime.Refused. The subtask can't know whether others were let in. So each ack lists
// the operators that have worked, and the JobManager decides.

// firstRefusal is a fatal result of operator.Runtime.Refused.
type firstRefusal interface {
	error
	RefusesFirstCall()
}

// registryRefusal is the error of a format whose schema registry refuses the job. A format has no
// Runtime, so it always marks the refusal of its first request as fatal.
type registryRefusal interface {
	error
	Refusal() error
}

// classify reports whether an error of an operator is fatal, and whether that is only because the
// subtask's first call was refused.
func (t *Task) classify(err error) (fatal, refused bool) {
	if !operator.IsFatal(err) {
		return false, false
	}
	if r, ok := errors.AsType[registryRefusal](err); ok {
		err = t.rt.Refused(r.Refusal(), false)
	}
	if !errors.As(err, new(firstRefusal)) {
		return operator.IsFatal(err), false
	}
	if changed := t.o.Program.SecretsChanged; changed != nil && changed() {
		return false, false
	}
	return true, true
}

// caller is the receiver of an operator that calls another system for its records.
type caller interface {
	// Worked reports whether the operator has handled a record without an error.
	Worked() bool
}

// firstWork follows the first record of an operator through the checkpoints.
type firstWork struct {
	prepared  stream.CheckpointID // the first checkpoint after that record; 0: none yet
	committed stream.CheckpointID // the newest checkpoint that the operator has committed
}

// workedUIDs returns the operators that have completed the work for a record. It is called when
// they have prepared checkpoint id.
func (t *Task) workedUIDs(id stream.CheckpointID) (uids []string) {
	for _, in := range t.chain {
		if c, ok := in.receiver.(caller); ok && in.work.prepared == 0 && c.Worked() {
			in.work.prepared = id
		}
		worked := in.work.prepared != 0
		switch {
		case in.plan.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE:
			worked = t.meter.own.in > 0
		case len(in.commit) > 0: // the commit may be its first call
			worked = worked && in.work.committed >= in.work.prepared
		}
		if worked {
			uids = append(uids, in.plan.Uid)
		}
	}
	return uids
}
