package diagnosis

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
)

// A function may panic at a healthy record, for example because a server is down. So the automatic
// skip of a panic begins as a trial. The sources drop the record, but the skip is only in the job's
// State, and the job takes no checkpoint. If the operator processes a later record, the skip is
// persisted for the lineage, and checkpoints resume. If it panics at that record too, the trial is
// forgotten, and the restart from the last checkpoint brings the record back. So does any end of the
// job.

const (
	// longestTrial is how long a trial waits for a later record after the sources have passed the place.
	// The job publishes nothing meanwhile, so the skip stands after that.
	longestTrial = 20 * time.Second
	// maxTrials limits the size of State and of traces. A further trial ends the oldest.
	maxTrials = 32
	// confirmRetry is the delay before the write of a skip is repeated, if the trial has not ended.
	confirmRetry = 2 * time.Second
)

// SuspendedCheckpoints reports which checkpoints the job must not take now.
func (c *Core) SuspendedCheckpoints() (periodic, all bool) {
	// The advice to delete a key names the newest checkpoint, which must stay the newest.
	return c.state.Named.GetRecord().GetTimer() != nil && c.replay.passedAt.IsZero(), len(c.state.OnTrial) > 0
}

func idOf(p *metapb.Poison) string { return poison.ID(p.GetRecord().GetSource()) }

// beginTrial puts the named record on trial.
func (c *Core) beginTrial() {
	p := c.state.Named
	if len(c.state.OnTrial) >= maxTrials {
		c.confirmSkip(c.state.OnTrial[0], true)
	}
	c.state.OnTrial = append(c.state.OnTrial, p)
	c.emit(Report{Describe(p.Record.Source) + " is left out, and checkpoints wait until the operator has processed a later record"},
		Try{}, Excuse{})
	c.skipped(p)
}

// confirmSkip asks for the skip of p to be persisted. Its trial lasts until the event
// SkipConfirmed.
func (c *Core) confirmSkip(p *metapb.Poison, unproven bool) {
	if id := idOf(p); c.now.Sub(c.automatic[id]) >= confirmRetry {
		c.automatic[id] = c.now
		c.emit(Skip{Poison: p, Tried: true, Unproven: unproven})
	}
}

// judgeTrials confirms the skips of the cleared records, and all others if no later record will
// come.
func (c *Core) judgeTrials(cleared []string, over bool) {
	for _, p := range c.state.OnTrial {
		a := c.attempts[p.Region]
		if proven := slices.Contains(cleared, idOf(p)); proven || over && !a.ignored && !a.failed && !a.ended {
			c.confirmSkip(p, !proven)
		}
	}
}

// skipConfirmed ends the trial of a record whose skip is persisted.
func (c *Core) skipConfirmed(id string) {
	c.state.OnTrial = slices.DeleteFunc(c.state.OnTrial, func(p *metapb.Poison) bool { return idOf(p) == id })
	if c.state.Named == nil {
		c.endCareful("")
	}
	c.emit(Persist{})
}

// takeBack ends the trials that the failure r speaks against, and reports whether there was one. No
// checkpoint can complete with the attempts that have dropped their records, because one has failed.
func (c *Core) takeBack(r *metapb.FailedRecord) bool {
	var first *metapb.Poison
	c.state.OnTrial = slices.DeleteFunc(c.state.OnTrial, func(p *metapb.Poison) bool {
		alike := r.Kind == metapb.FailedRecord_KIND_PANIC && r.Uid == p.Record.Uid && !r.Apart
		// A failure at the record itself shows that the source has not dropped it.
		if !alike && poison.ID(r.Source) != idOf(p) || !c.automatic[idOf(p)].IsZero() {
			return false
		}
		if first == nil {
			first = p
		}
		c.emit(Report{fmt.Sprintf("the skip of %s is taken back: operator %q panics at the next record too",
			Describe(p.Record.Source), r.Uid)})
		return true
	})
	if first != nil {
		c.state.Doubt, c.state.Named = true, first
	}
	return first != nil
}

// followsUnproven reports whether r may be the record after one whose trial has waited in vain, within
// the last hour.
func (c *Core) followsUnproven(r *metapb.FailedRecord, skips []*metapb.Skip) bool {
	return !r.Apart && slices.ContainsFunc(skips, func(s *metapb.Skip) bool {
		return s.Unproven && s.Poison.Record.Uid == r.Uid && c.now.Sub(time.UnixMilli(s.SkippedAtMs)) < time.Hour
	})
}

// Reasons why a panic is left to the user.
const (
	doubtText = "the record is not skipped automatically: the operator has panicked at two records in a row, " +
		"so the cause may be elsewhere, such as a server that is down; if the records are to blame, skip each yourself"
	unprovenText = "the record is not skipped automatically: one was skipped for this operator before, " +
		"and no record is known to have passed it since, so the cause may be elsewhere, such as a server that is down"
)
