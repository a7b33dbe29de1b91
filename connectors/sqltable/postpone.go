package sqltable

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
)

// This file lets Transactions wait for the correction of a row that a table refuses. The first refusal
// fails the job, so that somebody notices. If the sink failed at the restored batch too, it would never
// get the correction. It can't write a part of the batch either, so it merges the batch with later ones
// until the tables accept the last change of each key.

// Each try writes the whole batch and rolls it back, which leaves dead rows and log on the server. Once
// the tries have taken freeTries together, each is followed by a pause of pauseFactor times that total.
// maxPause limits the pause, but not below pauseFactor times the last try.
const (
	freeTries   = time.Second
	pauseFactor = 4
	maxPause    = time.Minute
)

// postponement is the state of a group whose tables have refused its last batch.
type postponement struct {
	refusal error
	spent   time.Duration // the duration of all refused tries
	nextTry time.Time     // zero: at the next commit of the source
}

// mayPostpone reports whether the refused batch b can wait for later changes.
func (g *group) mayPostpone(b wal.Batch) bool {
	restored := slices.ContainsFunc(g.waiting, func(w wal.Batch) bool { return w.ID == b.ID })
	return (restored || g.postponed != nil) && !connector.IsLastCommit(g.pool.rt)
}

// postpone returns the result of Write for a batch that the tables have refused in a try since begun.
func (g *group) postpone(r *replacement, refusal error, begun time.Time) error {
	rt := g.pool.rt
	if g.postponed == nil {
		rt.Warn(g.pool.uid, fmt.Sprintf("%v; the sink's tables stay as they are until a later change or a reload has corrected the row, "+
			"or the table accepts it, and then get all changes in one transaction", refusal))
		g.postponed = &postponement{}
	}
	p, now := g.postponed, rt.Now()
	took := now.Sub(begun)
	p.refusal = refusal
	p.spent += took
	if p.spent > freeTries {
		p.nextTry = now.Add(max(pauseFactor*took, min(pauseFactor*p.spent, maxPause)))
	}
	for _, m := range g.members {
		for i := range m.state.Layouts {
			l := &m.state.Layouts[i]
			l.Unfinished = l.Unfinished || r.layouts[l.ID]
		}
	}
	return connector.ErrPostponed
}

// pauses reports whether Write postpones a batch without a try. Checkpoints still have the batch as a whole
// one, so a job that restarts during the pause continues to wait.
func (g *group) pauses() bool {
	rt := g.pool.rt
	return g.postponed != nil && rt.Now().Before(g.postponed.nextTry) && !connector.IsLastCommit(rt)
}

// refuseDrain returns an error if the sink is waiting. A refusal after the last checkpoint would leave a
// drained job, which can't be started again to get the correction.
func (g *group) refuseDrain() error {
	if g.postponed == nil {
		return nil
	}
	return operator.Fatal(fmt.Errorf("the job can't be drained while the sink waits for the correction of a row: %w; %s, and once the job is FAILED, %v",
		g.postponed.refusal, keptUntilCorrected, advice.StartAgain(g.pool.rt.JobID)))
}
