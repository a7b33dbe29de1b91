package minicluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/taskmanager"
	"github.com/weirstream/weir/taskmanager/task"
	"github.com/weirstream/weir/taskmanager/worker"
)

// Upload returns the id of an uploaded binary that stands for Options.ProgramOf. A job that is run
// from it can be upgraded or started again with other arguments, and then has their program.
//
// Only a TaskManager that launches processes makes plans. So Upload adds one, whose planner calls
// ProgramOf, and drains it, so that it never gets a worker. Call Upload once, before the first job.
func (c *Cluster) Upload(ctx context.Context) (id string, err error) {
	if err := c.addTaskManager(&taskmanager.ProcessLauncher{Planner: c.plan}); err != nil {
		return "", err
	}
	a, planner := c.manager.API(), c.TaskManagerID(len(c.members)-1)
	for {
		all, err := a.TaskManagers(ctx)
		if err != nil && !errors.Is(err, api.ErrUnavailable) {
			return "", fmt.Errorf("list TaskManagers: %w", err)
		}
		if slices.ContainsFunc(all, func(tm api.TaskManager) bool { return tm.ID == planner }) {
			break
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
			return "", context.Cause(ctx)
		}
	}
	if err := a.Drain(ctx, planner, api.DrainRequest{Reason: "it only makes plans"}); err != nil {
		return "", fmt.Errorf("drain the TaskManager that makes plans: %w", err)
	}
	u, err := a.Upload(ctx, "program", strings.NewReader("the program is in this process"),
		func(io.ReaderAt, []byte) (string, error) { return "", nil })
	return u.ID, err
}

// plan is a taskmanager.Planner that starts no process.
func (c *Cluster) plan(
	ctx context.Context, q *weirpb.MakePlan, _ string, _ []string, _ func(*exec.Cmd) error,
) (*weirpb.ProgramPlan, error) {
	p, err := c.o.ProgramOf(q.Args)
	if err != nil {
		return &weirpb.ProgramPlan{Problem: []string{err.Error()}, Code: "PLAN_FAILED"}, nil
	}
	plan, err := proto.Marshal(p.Plan)
	made := &weirpb.ProgramPlan{Plan: plan}
	if err != nil || q.CheckTargets == nil {
		return made, err
	}
	newProgram := func() (*task.Program, error) { return c.o.ProgramOf(q.Args) }
	err = worker.CheckTargets(ctx, newProgram, q.CheckTargets, func(answers []*weirpb.TargetCheck) error {
		made.TargetChecks = append(made.TargetChecks, answers...)
		return nil
	})
	return made, err
}
