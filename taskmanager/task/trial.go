package task

import (
	"slices"

	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
)

// An automatic skip of a panic is on trial until the operator has processed a later record (see
// package diagnosis). The source adds the id of the dropped record to the traces of all later ones,
// and the operator's subtask reports whether the first of them has passed.

// trials is what a careful subtask knows about the records that its operators have processed.
type trials struct {
	follows  []string // ids of the records on trial that this subtask's source or gate drops
	received []int    // number of records, by number of the operator in the chain
	// deciding has the ids of the records on trial that the present record clears if it passes.
	deciding []string
}

// dropped notes that the source has dropped r.
func (c *careful) dropped(r *metapb.SourceRecord) {
	if id := poison.ID(r); c.t.o.Replay.OnTrial[id] != "" {
		c.trials.follows = append(c.trials.follows, id)
	}
}

// receives notes that operator in receives a record with this trace.
func (c *careful) receives(in *instance, trace string) {
	x, onTrial := &c.trials, c.t.o.Replay.OnTrial
	if c.t.interrupted() {
		return
	}
	if x.received == nil {
		x.received = make([]int, len(c.t.chain))
	}
	x.received[in.number]++
	if len(onTrial) == 0 {
		return
	}
	for _, id := range poison.SourceOf(trace).GetFollows() {
		if onTrial[id] == in.plan.Uid && !slices.Contains(c.t.meter.own.cleared, id) && !slices.Contains(x.deciding, id) {
			x.deciding = append(x.deciding, id)
		}
	}
}

// passed notes that the present record has passed the whole chain.
func (c *careful) passed() {
	if x, m := &c.trials, &c.t.meter.own; len(x.deciding) > 0 && !c.t.interrupted() {
		m.cleared, x.deciding = slices.Concat(m.cleared, x.deciding), nil // Counters shares the old slice
	}
}

// testify adds to the report of a failure what it shows about the records on trial.
func (c *careful) testify(r *metapb.FailedRecord) {
	x := &c.trials
	i := slices.IndexFunc(c.t.chain, func(in *instance) bool { return in.plan.Uid == r.Uid })
	r.Cleared = c.t.meter.own.cleared
	r.Apart = i >= 0 && x.received != nil && x.received[i] > 1 &&
		!slices.ContainsFunc(x.deciding, func(id string) bool { return c.t.o.Replay.OnTrial[id] == r.Uid })
	if r.Source != nil {
		r.Source.Follows = nil
	}
}
