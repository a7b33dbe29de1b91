package jobmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/diagnosis"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// withWayOut revises the hints of err, which has refused to continue the job last from its own newest
// state. It adds the other states that are there, and keeps only the starts that would be accepted.
func (a API) withWayOut(ctx context.Context, err error, last *ha.JobState, from api.Restore) error {
	e, ok := errors.AsType[*api.Error](err)
	if !ok {
		return err
	}
	id := last.Record.JobId
	hints := hintsOf(e)
	switch j, ok := withFolder(last); {
	case e.Code == lineage.Replaced && from.Path != "":
		hints = append(hints, advice.StartFromSnapshot(id, advice.HasEnded, from.Path))
	case ok && last.Result.Held && (e.Code == "SNAPSHOT_NOT_FOUND" || e.Code == "SNAPSHOT_DAMAGED"):
		hints = append(hints, advice.RecoverLineage("if the copy has lagged, continue from its newest intact snapshot",
			objstore.Parent(j.Folder), id, "--start"))
	}
	// After an error no hint matches, and the user's next command fails too.
	newest, _ := ask(ctx, a.m, func(d *Dispatcher, respond func(string, error)) {
		respond(d.lineages.table.Of(id).GetJobId(), nil)
	})
	hints = a.checkHint(ctx, hints, advice.StartAgain(newest), newest, api.StartRequest{})
	hints = a.checkHint(ctx, hints, advice.StartWithoutState(id, advice.HasEnded), id, api.StartRequest{WithoutState: true})
	for _, path := range []string{from.Path, lineage.LastSavepoint(last)} {
		r := api.StartRequest{Restore: api.Restore{Path: path}}
		hints = a.checkHint(ctx, hints, advice.StartFromSnapshot(id, advice.HasEnded, path), id, r)
	}
	with := api.NewError(api.MarkOf(e), e.Code, "", advice.Lines(hints...)...)
	with.Errors = e.Errors
	with.Cause = e.Cause
	return with
}

// hintsOf returns the hints of e as data, those without a command too.
func hintsOf(e *api.Error) (hints []advice.Hint) {
	for _, line := range e.Hints {
		h := advice.Remedy(line)
		if i := slices.IndexFunc(e.Advice, func(a api.Hint) bool { return advice.Hint(a).String() == line }); i >= 0 {
			h = advice.Hint(e.Advice[i])
		}
		hints = append(hints, h)
	}
	return hints
}

// checkHint looks in hints for the command of start, which sends the request r for the job id. If r
// would be refused, the hint is removed, or replaced with the reason.
func (a API) checkHint(ctx context.Context, hints []advice.Hint, start advice.Hint, id string, r api.StartRequest) (checked []advice.Hint) {
	for _, h := range hints {
		if h.Command != start.Command {
			checked = append(checked, h)
			continue
		}
		if c, err := a.checkStart(ctx, job.ID(id), r); err == nil && c.Possible {
			checked = append(checked, h)
		} else if len(c.Problems) > 0 {
			checked = append(checked, advice.Remedy(fmt.Sprintf("a start of job %s from %s would be refused too: %s",
				id, cmp.Or(c.From, "scratch"), c.Problems[0])))
		}
	}
	return checked
}

// checkStopHint revises err if it advises stopping the job id for the start r from a chosen snapshot,
// so that no healthy job is stopped for a start that fails.
func (a API) checkStopHint(ctx context.Context, err error, id job.ID, r api.StartRequest) error {
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Code != "JOB_RUNS" || r.Restore.Path == "" {
		return err
	}
	switch notices, refusal := a.forecastStart(ctx, id, r); {
	case refusal != nil:
		e.Hints = []string{"the start would be refused after a stop too: " + refusal.Error()}
	case len(notices) > 0:
		e.Hints = []string{"the start may fail after a stop too: " + notices[0]}
	}
	return e
}

// whyNoSearch returns why a start of the failed job s would not find a poison record, or "".
func (a API) whyNoSearch(ctx context.Context, s *ha.JobState) string {
	if !diagnosis.MayFind(s.Diagnosis) || failedInCommit(s) {
		return "no skip helps, because a replay can't trace the failure to a record: the failure says what to correct"
	}
	if _, err := a.forecastStart(ctx, s.ID, api.StartRequest{}); err != nil {
		return "the job can't be started again to look for a record: " + err.Error()
	}
	return ""
}

// failedInCommit reports whether the job has failed in a sink that has not committed the newest
// checkpoint. The next job commits the same results before it reads a record.
func failedInCommit(s *ha.JobState) bool {
	newest := s.Record.RestorePoint.GetCheckpointId()
	for _, p := range s.Pointers {
		newest = p.CheckpointId
	}
	return slices.ContainsFunc(s.Failures, func(f *metapb.FailureRecord) bool {
		committed, commits := s.Result.Committed[f.GetUid()]
		return f.Fatal && commits && committed < newest
	})
}

// forecastStart checks the start r of the job id. It returns the notices of the check, and its first
// problem as an error, because a hint has room for only one reason.
func (a API) forecastStart(ctx context.Context, id job.ID, r api.StartRequest) (notices []string, refusal error) {
	c, err := a.checkStart(ctx, id, r)
	if len(c.Problems) > 0 {
		err = errors.New(c.Problems[0])
	}
	return c.Notices, err
}
