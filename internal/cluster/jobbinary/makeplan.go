package jobbinary

import (
	"context"
	"errors"
	"os/exec"
	"strings"

	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/proto/weirpb"
)

// MakePlan handles a JobManager's request for the plan of the program in the file binary. It starts
// the program with run. A fault of the program is reported in the response; a returned error may be
// a fault of this host.
func MakePlan(ctx context.Context, q *weirpb.MakePlan, binary string, environ []string,
	run func(*exec.Cmd) error) (*weirpb.ProgramPlan, error) {
	var help strings.Builder
	p := Program{Name: q.Name, Local: binary, Run: run}
	decoded, plan, err := p.Plan(ctx, q.Args, environ, &help, func(string) {})
	var why *exit.Error
	switch {
	case errors.As(err, &why):
		return &weirpb.ProgramPlan{Problem: why.Lines, Code: why.Code, Hints: why.Hints}, nil
	case err == nil && plan == nil:
		return &weirpb.ProgramPlan{
			Problem: []string{q.Name + " was asked for help, and made no plan", help.String()}, Code: "PROGRAM_USAGE",
		}, nil
	}
	made := &weirpb.ProgramPlan{Plan: plan}
	if err == nil && len(q.CheckTargets.GetSnapshots()) > 0 {
		made.TargetChecks = p.checkTargets(ctx, q, decoded, environ)
	}
	return made, err
}
