package jobmanager

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/internal/statecheck"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
)

// lineage.Cluster.Decide decides whether a job may start, and what that repeats or drops. This file
// and origin.go gather the facts for it.

// start is a start of a job that is being decided.
type start struct {
	lineage.Facts
	graph  *job.Graph
	source *submission.SnapshotSource // nil if the job starts without state
	report *statecheck.Report         // how the program uses source
	seen   []*ha.JobState             // see Dispatcher.publications
	// release lets the collector delete the snapshot again.
	release func()
}

// newStart returns the start of the job rec, which continues the job after, if that is not empty.
func newStart(rec *metapb.JobRecord, g *job.Graph, after string) *start {
	return &start{Facts: lineage.Facts{Record: rec, Plan: g.Plan, After: after}, graph: g, release: func() {}}
}

// verdict decides s. It runs on the loop.
func (d *Dispatcher) verdict(s *start) (lineage.Verdict, error) {
	facts := s.Facts
	facts.Ended = d.jobTable.endedStates()
	v, err := d.publications(s.seen).Decide(facts)
	if v.Record != nil {
		for _, op := range s.Plan.GetOperators() { // no client sees the plan of an uploaded binary
			v.Warnings = append(v.Warnings, op.Warnings...)
		}
		v.Warnings = append(v.Warnings, scheduleWarnings(v.Record, s.Plan)...)
		v.Warnings = append(v.Warnings, d.viewWarnings(s)...)
	}
	return v, err
}

// viewWarnings returns statecheck.ViewWarnings, unless s is known to continue with the same program.
func (d *Dispatcher) viewWarnings(s *start) []string {
	if s.source == nil {
		return nil
	}
	m := s.source.Metadata
	writer := d.jobTable.get(job.ID(m.JobId)).accepted()
	if writer != nil && bytes.Equal(writer.PlanSha256, s.Record.PlanSha256) && bytes.Equal(writer.BinarySha256, s.Record.BinarySha256) {
		return nil
	}
	return statecheck.ViewWarnings(m, s.Plan, submission.Reloaded(s.Record))
}

// decide is verdict for other goroutines.
func (d *Dispatcher) decide(ctx context.Context, s *start) (lineage.Verdict, error) {
	return askLeader(ctx, d, func(d *Dispatcher, respond func(lineage.Verdict, error)) { respond(d.verdict(s)) })
}

// gather collects all facts for a start that a user asks for. The caller must call s.release, even
// after an error.
func (d *Dispatcher) gather(ctx context.Context, s *start, from api.Restore) error {
	if err := d.holdOrigin(ctx, s, from); err != nil {
		return err
	}
	if s.WithoutState {
		old, err := d.status(ctx, job.ID(s.After))
		if err != nil {
			return err
		}
		s.Replaces = old.JobState
		if err := d.readLastState(ctx, s); err != nil {
			return err
		}
	}
	if s.source != nil || s.After != "" {
		s.seen = append(s.seen, d.activeStates(ctx)...)
	}
	return nil
}

// compare reads the snapshot that the job starts from, if any, stores it in s.Record as the job's
// origin, and compares it with the program.
func (d *Dispatcher) compare(ctx context.Context, s *start, from api.Restore) (err error) {
	compare := d.manager.submissions.Compare
	if s.Stops { // the checkpoint of the stop has no records in flight
		compare = d.manager.submissions.CompareAligned
	}
	s.source, s.report, err = compare(ctx, from, s.Record, s.graph)
	if err != nil || s.source == nil {
		return err
	}
	s.setSnapshot(s.source)
	s.Snapshot.Conversions = s.report.View().Warnings
	if err := s.report.Err(); err != nil {
		s.Snapshot.Incompatible = api.NewError(api.ErrIncompatible, "SNAPSHOT_INCOMPATIBLE", err.Error(), s.report.Hints()...)
	}
	return nil
}

// readLastState reads the last snapshot of s.Replaces. A lost or damaged snapshot is no error,
// because a start without state is the way out of that.
func (d *Dispatcher) readLastState(ctx context.Context, s *start) error {
	from, err := lineage.LastState(s.Replaces)
	if err != nil || from.Path == "" || s.Stops && d.stopPublishes(s.Replaces) {
		return nil
	}
	from = d.manager.orEqualCheckpoint(ctx, s.Replaces, from)
	src, err := submission.ReadSnapshot(ctx, from.Path, s.Record.UidMap)
	if err != nil {
		if e := submission.SnapshotError(err); e.Code == "SNAPSHOT_UNREADABLE" && !acceptsLoss(s.Record) {
			return e
		}
		return nil
	}
	s.setSnapshot(src)
	return nil
}

func (d *Dispatcher) stopPublishes(s *ha.JobState) bool {
	plan, err := d.manager.submissions.LoadPlan(s.Record)
	return err == nil && lineage.StopPublishes(plan)
}

func acceptsLoss(rec *metapb.JobRecord) bool {
	settings, err := submission.SettingsOfRecord(rec)
	return err == nil && settings.Setting(config.AcceptLoss.Key) == "true"
}

func (s *start) setSnapshot(src *submission.SnapshotSource) {
	s.Snapshot = lineage.Snapshot{Path: src.Path, Metadata: src.Metadata, Fates: map[statecheck.Output]lineage.Fate{}}
	for _, o := range s.Dropped() {
		s.Snapshot.Fates[o] = fateOf(o)
	}
}

// fateOf looks for the file of a file sink. The JobManager need not see its folder, and a consumer may
// have removed a published file, so a missing file proves nothing.
func fateOf(o statecheck.Output) lineage.Fate {
	if !filepath.IsAbs(o.Finished) {
		return lineage.Unknown
	}
	// A commit creates one name before it removes the other, so they are read in this order.
	_, draft := os.Lstat(o.Unfinished)
	switch _, err := os.Lstat(o.Finished); {
	case err == nil:
		return lineage.Published
	case draft == nil && errors.Is(err, fs.ErrNotExist):
		return lineage.Unpublished
	}
	return lineage.Unknown
}

// logWarnings adds warnings to the events of a job that has been accepted.
func (d *Dispatcher) logWarnings(id job.ID, warnings []string) {
	for _, text := range warnings {
		d.events.Append(id, api.Event{Time: time.Now().UTC(), Type: api.EventWarning, Text: text})
	}
}

// warningsOf returns the warnings that are persisted in a job's entry, which may be nil.
func warningsOf(rec *metapb.JobRecord) []string {
	v := lineage.Verdict{Warnings: rec.GetWarnings()}
	v.Record = rec
	return v.AllWarnings()
}

// logLostWarnings adds the warnings of a job's start to its events, if the leader that has accepted the
// job was lost before it wrote them.
func (d *Dispatcher) logLostWarnings(id job.ID, warnings []string) {
	const limit = 1000 // a longer log has had the warnings, and may have dropped its beginning
	events, err := history.ReadEvents(d.manager.cfg.Storage, d.manager.cfg.ClusterID, id, 0, limit)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.log.Warn("cannot look for the warnings of a start in the job's events", "job", string(id), "cause", err)
		return
	}
	for _, text := range warnings {
		if len(events) < limit && !slices.ContainsFunc(events, func(e api.Event) bool { return e.Text == text }) {
			d.logWarnings(id, []string{text})
		}
	}
}
