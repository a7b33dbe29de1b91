package jobmanager

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/proto/weirpb"
)

// The JobManager runs no user code. If a client did not send the plan of a program, a TaskManager
// runs the program to obtain it.

// makePlan returns the encoded plan of a stored binary.
func (m *JobManager) makePlan(ctx context.Context, q *weirpb.MakePlan) ([]byte, error) {
	made, err := m.runProgram(ctx, q)
	if err != nil {
		return nil, err
	}
	return planOf(made)
}

// runProgram sends q to the TaskManagers in random order until one responds.
func (m *JobManager) runProgram(ctx context.Context, q *weirpb.MakePlan) (*weirpb.ProgramPlan, error) {
	d := m.leader()
	if d == nil {
		return nil, ErrNotLeader
	}
	all := d.taskManagers()
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	err := errors.New("no TaskManager is registered")
	for _, tm := range all {
		var response io.ReadCloser
		if response, err = tm.Ask(ctx, d.epoch(),
			&weirpb.Ask{Question: &weirpb.Ask_MakePlan{MakePlan: q}}); err == nil {
			var made *weirpb.ProgramPlan
			if made, err = readPlan(response); err == nil {
				return made, nil
			}
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		d.log.Warn("a TaskManager failed to plan a program; trying another one", "taskmanager", tm.ID(),
			"program", q.Name, "cause", err)
		err = fmt.Errorf("TaskManager %s: %w", tm.ID(), err)
	}
	return nil, api.NewError(api.ErrUnavailable, "NO_PLAN",
		fmt.Sprintf("a TaskManager must start %s to get its plan, and none can: %v", q.Name, err),
		advice.Lines(advice.TaskManagers(), advice.StartTaskManager())...)
}

// cachedPlan is a result of makePlan together with its request.
type cachedPlan struct {
	request *weirpb.MakePlan
	plan    []byte
	at      time.Time
}

// planCacheTTL is how long a plan is reused for an identical request. The cache avoids running the
// program twice when a client calls CheckStart and then starts the job.
const planCacheTTL = time.Minute

// makePlanCached is like makePlan, but reuses the previous plan if the request is the same.
func (m *JobManager) makePlanCached(ctx context.Context, q *weirpb.MakePlan) ([]byte, error) {
	if p := m.lastPlan.Load(); p != nil && time.Since(p.at) < planCacheTTL && proto.Equal(p.request, q) {
		return p.plan, nil
	}
	plan, err := m.makePlan(ctx, q)
	if err == nil {
		m.lastPlan.Store(&cachedPlan{proto.CloneOf(q), plan, time.Now()})
	}
	return plan, err
}

// maxPlanBytes limits the size of a TaskManager's response to MakePlan, which is read into memory.
const maxPlanBytes = 32 << 20

func readPlan(response io.ReadCloser) (*weirpb.ProgramPlan, error) {
	defer response.Close()
	b, err := io.ReadAll(io.LimitReader(response, maxPlanBytes))
	made := new(weirpb.ProgramPlan)
	if err == nil {
		err = proto.Unmarshal(b, made)
	}
	return made, err
}

// planOf returns the plan in a TaskManager's response, or the error that the program reported.
func planOf(made *weirpb.ProgramPlan) ([]byte, error) {
	if made.Plan != nil {
		return made.Plan, nil
	}
	refusal := api.NewError(api.ErrInvalid, made.Code, "", made.Hints...)
	refusal.Errors = made.Problem
	return nil, refusal
}

// acquireObject protects a stored object from removal until release is called. It fails if the
// object no longer exists.
func (m *JobManager) acquireObject(sum []byte) (release func(), err error) {
	release = m.objects.Acquire(sum)
	o, _, err := m.objects.Get(sum)
	if err != nil {
		release()
		return nil, err
	}
	return release, o.Close()
}
