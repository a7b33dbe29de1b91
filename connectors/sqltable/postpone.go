package sqltable

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/connectors/wal"
	"github.com/weirstream/weir/internal/connector"
)

// This file lets Transactions wait for the correction of a row that a table refuses. The first refusal
// fails the job, so that somebody notices. If the sink failed at the restored batch too, it would never
// get the correction. It can't write a part of the batch either, so it merges the batch with later ones
// until the tables accept the last change of each key.

const (
	// A try that takes longer than slowTry is followed by a pause of pauseFactor times its duration, so
	// that a large batch does not keep the server and the job busy.
	slowTry     = time.Second
	pauseFactor = 4
)

// postponement is the state of a group whose tables have refused its last batch.
type postponement struct {
	refusal error
	nextTry time.Time // zero: at the next commit of the source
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
	}
	g.postponed = &postponement{refusal: refusal}
	now := rt.Now()
	if took := now.Sub(begun); took > slowTry {
		g.postponed.nextTry = now.Add(pauseFactor * took)
	}
	for _, m := range g.members {
		for i := range m.state.Layouts {
			l := &m.state.Layouts[i]
			l.Unfinished = l.Unfinished || r.layouts[l.ID]
		}
	}
	return connector.ErrPostponed
}

// pauses reports whether the batch must stay unfinished although the source is at a commit. That is also
// so at a stop, which a refusal would fail.
func (g *group) pauses() bool {
	rt := g.pool.rt
	return g.postponed != nil && (rt.Stopping || rt.Now().Before(g.postponed.nextTry))
}
