package cdc

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// forkOf returns where a timeline ends in the history file of a later one, or 0 if it is no ancestor of that.
func forkOf(history string, timeline uint64) lsn {
	for line := range strings.Lines(history) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == fmt.Sprint(timeline) {
			fork, _ := parseLSN(fields[1]) // 0 refuses the server
			return fork
		}
	}
	return 0
}

// dependsUntil returns the position up to which a new timeline must have the log of the old one.
// The marks of pieces are checked when the stream brings them.
func (s *split) dependsUntil() lsn {
	until := max(s.origin.start, s.at.last.commit+1, s.at.next.commit+1)
	for _, r := range s.origin.relations() {
		until = max(until, r.since)
	}
	return until
}

// errRewound restarts the job, because this attempt would confirm positions of the old timeline.
var errRewound = errors.New("a failover has lost the end of the log, which has no change of the job's tables; the job continues from its checkpoint")

// switchTimeline moves the state to the timeline of a promoted server, if that has all commits that the job has read.
func (f *follower) switchTimeline(ctx context.Context, now server) error {
	old := f.state.origin.server
	if now.system != old.system || now.timeline == old.timeline { // continued refuses another system
		return nil
	}
	var history string
	if now.timeline > old.timeline {
		conn, err := f.connectTo(ctx, now)
		if err != nil {
			return err
		}
		defer hangUp(conn)
		results, err := conn.Exec(ctx, fmt.Sprint("TIMELINE_HISTORY ", now.timeline)).ReadAll()
		if err != nil {
			return fmt.Errorf("read the history of timeline %d: %w", now.timeline, err)
		}
		history = string(results[0].Rows[0][1])
	}
	switch fork := forkOf(history, old.timeline); {
	case fork == 0:
		return f.reload("the server has timeline %d, which does not descend from the job's timeline %d, so it is a former primary or was restored; "+
			"correct the address if it is wrong", now.timeline, old.timeline)
	case fork < f.state.dependsUntil():
		return f.reload("the server was promoted or restored, and has lost commits that the job has read: it has left timeline %d at %v, and the job needs it up to %v",
			old.timeline, fork, f.state.dependsUntil())
	case fork < f.state.at.end && f.verified:
		return errRewound
	default:
		f.state.at.end = min(f.state.at.end, fork)
	}
	f.state.origin.server = now
	f.c.Log.Info("the server was promoted; the source continues on its timeline", "timeline", now.timeline)
	return nil
}
