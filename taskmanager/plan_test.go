package taskmanager

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/internal/cluster/jobbinary"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// init makes this test binary act as a job program when it is asked for its plan.
func init() {
	if os.Getenv(weirpb.EnvPlan) == "" {
		return
	}
	switch os.Args[1] {
	case "plan":
		b, err := proto.Marshal(&metapb.Plan{
			Name: os.Getenv("WEIR_X") + os.Getenv("OF_THE_HOST"), Args: os.Args[1:], RateOf: fmt.Sprint(os.Getuid()),
		})
		if err != nil {
			panic(err)
		}
		if _, err := os.NewFile(3, "plan").Write(b); err != nil {
			panic(err)
		}
		os.Exit(0)
	case "hang":
		if err := os.WriteFile(os.Args[2]+"~", []byte(strconv.Itoa(os.Getpid())), 0o600); err != nil {
			panic(err)
		}
		if err := os.Rename(os.Args[2]+"~", os.Args[2]); err != nil {
			panic(err)
		}
		stay()
	}
	os.Exit(3)
}

func planner(t *testing.T) *ProcessLauncher {
	l := launcher(t)
	l.Planner = jobbinary.MakePlan
	return l
}

// TestPlan checks that a program makes its plan with the environment of a worker.
func TestPlan(t *testing.T) {
	t.Setenv("WEIR_X", "of the agent")
	t.Setenv("OF_THE_HOST", "h")
	plan := func(binary string, args ...string) (*weirpb.ProgramPlan, error) {
		return planner(t).plan(t.Context(), &weirpb.MakePlan{Name: "orders", Args: args}, binary, nil)
	}
	made, err := plan(os.Args[0], "plan", "a b", `"c"`)
	if err != nil || planIn(t, made).GetName() != "h" || strings.Join(planIn(t, made).Args, "|") != `plan|a b|"c"` {
		t.Errorf("plan %v, %v", made, err)
	}
	before := &weirpb.MakePlan{Name: "orders", Args: []string{"plan"}, Params: []*metapb.Setting{
		{Key: "OF_THE_HOST", Value: "as before"},
	}}
	if made, err = planner(t).plan(t.Context(), before, os.Args[0], nil); err != nil ||
		planIn(t, made).GetName() != "as before" {
		t.Errorf("a program with variables of an earlier one: plan %v, %v", made, err)
	}
	if made, err = plan(os.Args[0], "fail"); err != nil || made.Plan != nil || made.Code == "" ||
		!strings.HasPrefix(made.Problem[0], "orders ") {
		t.Errorf("a program that fails: %v, %v", made, err)
	}
	if made, err = plan(filepath.Join(t.TempDir(), "missing")); err == nil {
		t.Errorf("a binary that this host can't start: %v; another TaskManager is to try", made)
	}
}

// TestPlanOfAnotherUser checks that the program runs as the user of workers, and can still write
// its plan.
func TestPlanOfAnotherUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can start processes of another user")
	}
	nobody, err := LookupWorkerUser("nobody")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "weir-plan-test")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	program, err := os.ReadFile(os.Args[0])
	if err == nil {
		err = errors.Join(os.Chmod(dir, 0o711), os.WriteFile(filepath.Join(dir, "job"), program, 0o555))
	}
	if err != nil {
		t.Fatal(err)
	}
	made, err := planner(t).plan(t.Context(), &weirpb.MakePlan{Name: "orders", Args: []string{"plan"}},
		filepath.Join(dir, "job"), nobody)
	if err != nil || planIn(t, made).GetRateOf() != fmt.Sprint(nobody.UID) {
		t.Errorf("plan %v, %v; want one made by user %d", made, err, nobody.UID)
	}
}

// TestPlanNotWanted checks that a hanging program is killed when the request for its plan is
// cancelled.
func TestPlanNotWanted(t *testing.T) {
	began := filepath.Join(t.TempDir(), "began")
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	l := planner(t)
	go func() {
		_, err := l.plan(ctx, &weirpb.MakePlan{Name: "orders", Args: []string{"hang", began}}, os.Args[0], nil)
		ended <- err
	}()
	var pid int
	for pid == 0 { // until the test times out
		if b, err := os.ReadFile(began); err == nil {
			if pid, err = strconv.Atoi(string(b)); err != nil {
				t.Fatal(err)
			}
		}
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
	if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
		t.Errorf("the program lives: %v", err)
	}
}

func planIn(t *testing.T, made *weirpb.ProgramPlan) *metapb.Plan {
	t.Helper()
	plan := new(metapb.Plan)
	if err := proto.Unmarshal(made.Plan, plan); err != nil {
		t.Fatal(err)
	}
	return plan
}
