package jobmanager

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/history"
	"github.com/weirstream/weir/proto/weirpb"
)

// maxProfileBytes limits the size of the profile of one process.
const maxProfileBytes = 256 << 20

var profileKinds = map[string]weirpb.Profile_Kind{
	api.ProfileCPU: weirpb.Profile_KIND_CPU, api.ProfileHeap: weirpb.Profile_KIND_HEAP,
	api.ProfileBlock: weirpb.Profile_KIND_BLOCK, api.ProfileGoroutines: weirpb.Profile_KIND_GOROUTINES,
}

// Profile implements rest.Cluster.
func (a API) Profile(ctx context.Context, q api.ProfileQuery) ([]inspect.ProcessProfile, error) {
	question := &weirpb.Profile{Kind: profileKinds[q.Kind], Seconds: uint32(q.Seconds)}
	if q.JobID == "" && q.TaskManager == "" {
		var b bytes.Buffer
		if err := inspect.WriteProfile(ctx, &b, question, nil); err != nil {
			if e := (*inspect.Error)(nil); errors.As(err, &e) {
				err = &api.Error{Errors: []string{e.Text}, Code: e.Code, Kind: e.Kind}
			}
			return nil, err
		}
		p, err := decodeProfile(b.Bytes())
		return []inspect.ProcessProfile{{Profiled: p}}, err
	}
	all, err := a.processes(ctx, q)
	if err != nil {
		return nil, err
	}
	var wg sync.WaitGroup
	for i := range all {
		wg.Go(func() {
			p := &all[i]
			p.Profiled, p.Problem = a.profile(ctx, p.TaskManager, p.JobID, question)
		})
	}
	wg.Wait()
	if !slices.ContainsFunc(all, func(p inspect.ProcessProfile) bool { return p.Problem == nil }) {
		return nil, all[0].Problem
	}
	return all, ctx.Err()
}

// processes lists the processes that q selects: the workers of a job, or a TaskManager and its
// workers.
func (a API) processes(ctx context.Context, q api.ProfileQuery) (all []inspect.ProcessProfile, err error) {
	if q.TaskManager == "" {
		j, err := a.Job(ctx, job.ID(q.JobID))
		if err != nil {
			return nil, err
		}
		for _, v := range j.Vertices {
			for _, s := range v.Subtasks {
				if id := s.TaskManagerID; id != "" && !api.Terminal(s.State) &&
					!slices.ContainsFunc(all, func(p inspect.ProcessProfile) bool { return p.TaskManager == id }) {
					all = append(all, inspect.ProcessProfile{TaskManager: id, JobID: q.JobID})
				}
			}
		}
		if len(all) == 0 {
			return nil, api.NewError(api.ErrConflict, "JOB_NOT_RUNNING",
				fmt.Sprintf("no subtask of job %q runs; it is %s", j.Name, j.State))
		}
		for id, w := range history.Workers(j) {
			if w.OnlyCopies && !slices.ContainsFunc(all, func(p inspect.ProcessProfile) bool { return p.TaskManager == id }) {
				all = append(all, inspect.ProcessProfile{TaskManager: id, JobID: q.JobID})
			}
		}
		slices.SortFunc(all, func(a, b inspect.ProcessProfile) int {
			return strings.Compare(a.TaskManager, b.TaskManager)
		})
		return all, nil
	}
	if _, _, err := a.findTaskManager(q.TaskManager); err != nil {
		return nil, err
	}
	taskManagers, err := a.TaskManagers(ctx)
	all = append(all, inspect.ProcessProfile{TaskManager: q.TaskManager})
	for _, t := range taskManagers {
		for _, w := range t.Workers {
			if t.ID == q.TaskManager {
				all = append(all, inspect.ProcessProfile{TaskManager: t.ID, JobID: w.JobID})
			}
		}
	}
	return all, err
}

// profile requests a profile from a TaskManager or, if jobID is set, from that job's worker on it.
func (a API) profile(ctx context.Context, taskManager, jobID string, q *weirpb.Profile) (*weirpb.Profiled, error) {
	d, tm, err := a.findTaskManager(taskManager)
	if err != nil {
		return nil, err
	}
	response, err := tm.Ask(ctx, d.epoch(), &weirpb.Ask{JobId: jobID, Question: &weirpb.Ask_Profile{Profile: q}})
	if err != nil {
		return nil, taskManagerError(tm, err)
	}
	defer response.Close()
	b, err := io.ReadAll(io.LimitReader(response, maxProfileBytes))
	if err != nil {
		return nil, taskManagerError(tm, err)
	}
	return decodeProfile(b)
}

// decodeProfile decodes the response to a profile request.
func decodeProfile(b []byte) (*weirpb.Profiled, error) {
	m := new(weirpb.Profiled)
	if err := proto.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("decode a profile: %w", err)
	}
	return m, nil
}
