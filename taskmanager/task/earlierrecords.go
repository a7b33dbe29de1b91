package task

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/weirstream/weir/proto/metapb"
)

// An operator may keep a record, and emit it when a later one arrives. A failure at that result must
// not name the later record. The operator's code is opaque, so the careful replay goes by the means
// that it has, or uses for the present record.

// Joins declares that the operator combines the records of its inputs, so that no failure in it or
// behind it is traced to one of them.
func (l *Linker) Joins() { l.in.joins = true }

// PassesCarefully declares that the operator, an operator.Flusher, holds no record back during a
// careful replay.
func (l *Linker) PassesCarefully() { l.in.passes = true }

// WatchList is called by operator.Setup for each list of operator state of the operator uid.
func (c *careful) WatchList(uid string, length func() int) {
	in := c.t.chain[slices.IndexFunc(c.t.chain, func(in *instance) bool { return in.plan.Uid == uid })]
	in.lists = append(in.lists, length)
}

// ReadList is called by operator.Setup's keyed lists when the running operator reads elements.
func (c *careful) ReadList() { c.now.hasEarlier = true }

// mayHaveEarlier reports whether the operator may have earlier records, apart from those in keyed
// lists. It is called before the operator gets a record.
func (in *instance) mayHaveEarlier() bool {
	if in.plan.Kind != metapb.OperatorKind_OPERATOR_KIND_TRANSFORM {
		return false
	}
	inputs := in.plan.Inputs
	return len(in.flush) > 0 && !in.passes ||
		len(in.ports) > 0 && inputs[len(inputs)-1].Distribution == metapb.Distribution_DISTRIBUTION_HASH ||
		len(in.lists) > 0 && len(in.snapshot)+len(in.prepare) > 0 || // it fills them only for checkpoints
		slices.ContainsFunc(in.lists, func(length func() int) bool { return length() > 0 })
}

// traceOf returns the trace of the result v of the running operator.
func (w work) traceOf(v any) string {
	if w.hasEarlier && !reflect.DeepEqual(v, w.got) {
		return fmt.Sprintf(mayBeEarlier, w.UID)
	}
	return w.Trace
}
