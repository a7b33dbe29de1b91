package jobmanager

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/compat"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/job"
	"github.com/weirstream/weir/jobmanager/jobmaster"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// The record of a job that has ended names its binary and plan, and both are kept as long as the record is. So the job can
// be started again, as a new job: an id is accepted once (I6).

// BinaryOf implements rest.Cluster.
func (a API) BinaryOf(ctx context.Context, id job.ID) ([]byte, error) {
	f, err := a.m.find(ctx, id)
	if err != nil {
		return nil, apiError(err)
	}
	return f.accepted().BinarySha256, nil
}

// StartAgain implements rest.Cluster.
func (a API) StartAgain(ctx context.Context, id job.ID, r api.StartRequest) (api.Submitted, error) {
	var last *ha.JobState
	var err error
	unpin := func() {}
	if r.Follow {
		last, unpin, err = a.m.soFar(ctx, id)
	} else if last, err = a.m.afterItsEnd(ctx, id); err == nil && r.Restore.Path == "" && !r.WithoutState {
		err = a.checkNotReplaced(ctx, last)
	}
	if err != nil {
		return api.Submitted{}, apiError(err)
	}
	defer unpin()
	s, release, err := a.prepareAgain(ctx, last, r)
	if err != nil {
		return api.Submitted{}, apiError(err)
	}
	defer release()
	again, warnings, err := a.m.Submit(ctx, s)
	return api.Submitted{JobID: string(again), Warnings: warnings, StartedFrom: s.Restore.Path}, apiError(err)
}

// CheckStart implements rest.Cluster.
func (a API) CheckStart(ctx context.Context, id job.ID, r api.StartRequest) (api.StartCheck, error) {
	var c api.StartCheck
	last, unpin, err := a.m.soFar(ctx, id)
	if err != nil {
		return c, apiError(err)
	}
	defer unpin()
	a.m.planned.Store(nil) // a check asks the program itself
	s, release, err := a.prepareAgain(ctx, last, r)
	if err != nil {
		return c, apiError(err)
	}
	defer release()
	if s.ID == "" {
		s.ID = job.ID(randomHex(16))
	}
	rec, g, err := a.m.submissions.Record(ctx, s)
	if err != nil {
		return c, apiError(err)
	}
	d := a.m.leader()
	if d == nil {
		return c, apiError(ErrNotLeader)
	}
	if older := d.tooOldFor(s.Plan); older != "" { // an upgrade would stop a job for one that may find no slots
		return c, api.NewError(api.ErrIncompatible, "VERSION_MISMATCH", older, "weir cluster taskmanagers")
	}
	src, report, err := a.m.submissions.Compare(ctx, s.Restore, rec, g)
	if err != nil {
		return c, apiError(err)
	}
	if src == nil { // it would begin without state
		return (&compat.Report{Operators: []compat.Operator{}}).View(), nil
	}
	c = report.View()
	c.From = src.Path
	if _, err := d.users.Claim(src, rec); err != nil {
		c.Possible, c.Problems = false, append(c.Problems, err.Error())
	}
	if c.Possible {
		d.do(func(d *Dispatcher) { d.fetchWhere(id, s.BinarySHA256) })
	}
	return c, nil
}

// fetchWhere has the TaskManagers that run a job fetch another program: if it takes the job's place, it is there already.
func (d *Dispatcher) fetchWhere(id job.ID, binary []byte) {
	for _, tm := range d.taskManagers() {
		if d.pool.On(tm.ID())[id] > 0 {
			tm.Fetch(d.epoch(), binary)
		}
	}
}

// prepareAgain returns the submission that starts a job again that has left last. Its binary is held until release is called.
func (a API) prepareAgain(ctx context.Context, last *ha.JobState, r api.StartRequest) (s Submission, release func(), err error) {
	if err := mayFollow(last, r); err != nil {
		return s, nil, err
	}
	if r.Restore, err = restoreAgain(last, r); err != nil {
		return s, nil, err
	}
	before := proto.CloneOf(last.Record)
	s = Submission{ID: job.ID(r.ID), BinarySHA256: before.BinarySha256, Restore: r.Restore, Rescaled: before, Changed: r.Settings}
	program := &weirpb.MakePlan{Name: before.Name, Args: r.Args}
	if r.Upload != "" {
		u, err := a.findUpload(ctx, r.Upload)
		if err != nil {
			return s, nil, err
		}
		s.BinarySHA256, program.Name = u.Sha256, u.Name
	}
	release = func() {}
	if s.BinarySHA256 != nil {
		if release, err = a.m.hold(s.BinarySHA256); err != nil {
			return s, nil, fmt.Errorf("binary of job %s: %w", last.ID, err)
		}
	}
	program.BinarySha256 = s.BinarySHA256
	if err = a.planAgain(ctx, &s, before, program, r.Upload != "" || r.Args != nil); err == nil && r.Follow {
		s.Follows = last.ID
		err = a.checkSwitch(before, s.Plan)
	}
	if err != nil {
		release()
		return s, nil, err
	}
	s.Settings = submission.SettingsAgain(before, r.Upload != "")
	if r.Settings[config.InstallRevision.Key] != "" { // a revision names all its settings, so one that it leaves out is reset
		maps.DeleteFunc(s.Settings, func(key, _ string) bool { return key != config.Parallelism.Key })
	} else if r.Upload != "" || r.Args != nil || len(r.Settings) > 0 {
		delete(s.Settings, config.InstallRevision.Key)
	}
	maps.Copy(s.Settings, r.Settings)
	if r.Settings[config.Parallelism.Key] != "" {
		before.JobParallelism = 0
	}
	return s, release, nil
}

// restoreAgain returns what the job starts from: the snapshot that r names, or the newest state that it has left.
func restoreAgain(ended *ha.JobState, r api.StartRequest) (api.Restore, error) {
	asked := r.Restore
	switch {
	case r.WithoutState && asked.Path != "":
		return asked, api.NewError(api.ErrInvalid, "BAD_REQUEST", "the request names a snapshot, and asks for a start without state")
	case r.WithoutState || asked.Path != "":
		return asked, nil
	}
	last, err := lastState(ended)
	if err != nil || last.Path == "" {
		return asked, err
	}
	last.Mode, last.AllowNonRestored = cmp.Or(asked.Mode, last.Mode), asked.AllowNonRestored || last.AllowNonRestored
	if len(asked.MapUIDs) > 0 {
		last.MapUIDs = asked.MapUIDs
	}
	return last, nil
}

// planAgain gives s the plan that a job had, or, if its program or its arguments are others now, the plan of program.
func (a API) planAgain(ctx context.Context, s *Submission, before *metapb.JobRecord, program *weirpb.MakePlan, another bool) error {
	if err := a.m.submissions.ReusePlan(s, before); err != nil || !another {
		return err
	}
	if program.BinarySha256 == nil {
		return api.NewError(api.ErrConflict, "LOCAL_MODE", "a cluster in local mode runs one program only")
	}
	if program.Args == nil {
		program.Args = s.Plan.Args
	}
	program.Params = s.Plan.Params
	plan, err := a.m.planOnce(ctx, program)
	if err == nil {
		err = s.DecodePlan(plan)
	}
	if err != nil {
		return err
	}
	before.Parallelism = slices.DeleteFunc(before.Parallelism, func(p *metapb.OperatorParallelism) bool { // of operators that it does not have
		return !slices.ContainsFunc(s.Plan.Operators, func(op *metapb.Operator) bool { return op.Uid == p.Uid && !op.Hidden })
	})
	return nil
}

// soFar returns the records of a job that has ended, or what they would be if one that runs had failed now: its newest checkpoint is then
// kept until unpin is called.
func (m *JobManager) soFar(ctx context.Context, id job.ID) (last *ha.JobState, unpin func(), err error) {
	by := job.ID(randomHex(16))
	last, f, err := askMaster(ctx, m, id, func(master *jobmaster.Master) (*ha.JobState, error) {
		unpin = func() { master.Unpin(by) }
		s, err := master.PinNewest(ctx, by)
		if errors.Is(err, jobmaster.ErrNoCheckpoint) {
			select {
			case <-master.HasResult():
				return nil, jobmaster.ErrOver // its files are being cleaned up: its last records count
			default:
			}
		}
		return s, err
	})
	switch {
	case errors.Is(err, jobmaster.ErrNoCheckpoint):
		err = api.NewError(api.ErrUnavailable, "JOB_BUSY", fmt.Sprintf("the newest checkpoint of job %s can't be read now: %v", id, err), "try again in a moment")
	case err == nil && last == nil && f.ended != nil:
		return f.ended, func() {}, nil
	}
	return last, unpin, err
}

// afterItsEnd returns the records of a job that has ended. One that has just ended may still be cleaned up.
func (m *JobManager) afterItsEnd(ctx context.Context, id job.ID) (*ha.JobState, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, cleanUpWait, api.NewError(api.ErrUnavailable, "JOB_ENDING", fmt.Sprintf("the files of job %s are still being cleaned up", id), "try again in a moment"))
	defer cancel()
	for {
		f, err := m.find(ctx, id)
		if err != nil || f.ended != nil {
			return f.ended, err
		}
		select {
		case <-f.master.HasResult():
		case <-f.master.Done():
		default:
			return nil, api.NewError(api.ErrConflict, "JOB_RUNS", fmt.Sprintf("job %s has not ended, so it can't be started again", id), "weir stop "+string(id))
		}
		if err := gone(ctx, f.master); err != nil {
			return nil, err
		}
	}
}

// lastState returns the newest state that a job has left. Without a path the job begins anew: its input has ended,
// or it never had state.
func lastState(s *ha.JobState) (api.Restore, error) {
	if s.Following() {
		return api.Restore{}, api.NewError(api.ErrConflict, "NO_STATE_LEFT",
			fmt.Sprintf("job %s has only followed job %s in a blue/green upgrade: that one has the state to go on from", s.ID, s.Record.Follows), "weir describe "+s.Record.Follows)
	}
	last, path := uint64(0), ""
	for _, p := range s.Pointers {
		last, path = p.CheckpointId, p.Path
	}
	stopped := false
	for _, o := range s.Operations {
		if o.CheckpointId == 0 || o.Kind == metapb.Operation_KIND_CHECKPOINT {
			continue
		}
		if o.Kind == metapb.Operation_KIND_STOP && o.Drain {
			return api.Restore{}, nothingLeft(s, "it was drained: its last state is that after the end of its input")
		}
		stopped = stopped || o.Kind == metapb.Operation_KIND_STOP
		if o.State == metapb.Operation_STATE_COMPLETED && o.CheckpointId >= last {
			last, path = o.CheckpointId, o.Location
		}
	}
	switch r := s.Record; {
	case s.Result.GetState() == api.StateFinished && !stopped:
		return api.Restore{}, nil
	case path != "":
		return api.Restore{Path: path}, nil
	case s.Statistics.GetCompleted() > 0:
		return api.Restore{}, nothingLeft(s, "its checkpoints were deleted with its end")
	case r.RestoreFrom != "": // it has ended before its first checkpoint
		from := api.Restore{Path: r.RestoreFrom, Mode: strings.TrimPrefix(r.RestoreMode.String(), "RESTORE_MODE_"), AllowNonRestored: r.AllowNonRestored, MapUIDs: map[string]string{}}
		for _, u := range r.UidMap {
			from.MapUIDs[u.From] = u.To
		}
		return from, nil
	}
	return api.Restore{}, nil
}

func nothingLeft(s *ha.JobState, why string) error {
	return api.NewError(api.ErrConflict, "NO_STATE_LEFT", fmt.Sprintf("job %s has no state that it could go on from: %s", s.ID, why),
		"weir start "+string(s.ID)+" --without-state", "weir start "+string(s.ID)+" -s PATH")
}
