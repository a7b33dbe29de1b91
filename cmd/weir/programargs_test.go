package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/base/advice/advicetest"
	"github.com/weirstream/weir/internal/cluster/jobbinary"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
)

// TestInsertDashes checks that "--" before a program's arguments is optional, and that command
// lines of earlier releases keep their meaning.
func TestInsertDashes(t *testing.T) {
	for typed, want := range map[string]string{
		// Command lines of earlier releases.
		"run x":                          "run x",
		"run -d -p 3 x":                  "run -d -p 3 x",
		"run x -d -p 3":                  "run x -d -p 3",
		"run x -detached -restoreMode c": "run x --detached --restore-mode c",
		"run x -d -- -d a":               "run x -d -- -d a",
		"run x -h":                       "run x -h",
		"run x -p two":                   "run x -p two",
		"-m h:1 run x -o json":           "-m h:1 run x -o json",
		"run":                            "run",
		"run --nope x a":                 "run --nope x a",
		"run a b -- c":                   "run a b -- c",
		"list x y":                       "list x y",
		// Command lines in Flink's style.
		"run x a b":                        "run x -- a b",
		"run x --input f -p 3 -detached":   "run x -- --input f -p 3 -detached",
		"run -detached -p 3 x --input f":   "run --detached -p 3 x -- --input f",
		"run x -c 5":                       "run x -- -c 5",
		"run -m h:1 -D a=b x - a":          "run -m h:1 -D a=b x -- - a",
		"run -j x a b":                     "run -j x -- a b",
		"run -j x -a one two --three -p 4": "run -j x -a one -- two --three -p 4",
		"info x --input f":                 "info x -- --input f",
		"check -s /sp x --input f":         "check -s /sp x -- --input f",
		"run -sae -t remote x a":           "run --shutdownOnAttachedExit -t remote x -- a",
		"run x -python":                    "run x -- -python",
	} {
		got, err := insertDashes(strings.Fields(typed))
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q became %q, %v; want %q", typed, got, err, want)
		}
	}
}

// TestProgramArguments checks that a job program receives its arguments unchanged.
func TestProgramArguments(t *testing.T) {
	testsize.Large(t)
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for typed, want := range map[string]string{
		"run -d EXE one -p":                   "one|-p",
		"run -d -t remote -j EXE one two":     "one|two",
		"run -d -j EXE -a -parallelism=2 one": "-parallelism=2|one",
	} {
		m := newFakeCluster()
		c := weirCommand(t, m, []string{envProgram + "=job"}, strings.Fields(strings.ReplaceAll(typed, "EXE", exe))...)
		plan := new(metapb.Plan)
		if c.exit != 0 || m.submitted == nil || c.stdout != m.submitted.ID+"\n" {
			t.Errorf("weir %s: %v", typed, c)
		} else if err := proto.Unmarshal(m.submitted.Plan, plan); err != nil || strings.Join(plan.Args, "|") != want {
			t.Errorf("weir %s: arguments %q, %v", typed, plan.Args, err)
		}
	}
}

func TestInfo(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, args := range []string{"info -p 3 EXE", "info -o json EXE", "info -o name EXE", "info EXE --nope"} {
		program := map[bool]string{false: "stateful", true: "job"}[strings.Contains(args, "nope")]
		c := weirCommand(t, nil, []string{envProgram + "=" + program},
			strings.Fields(strings.ReplaceAll(args, "EXE", exe))...)
		all.WriteString("$ weir " + args + "\n" + strings.ReplaceAll(c.String(), exe, "EXE") + "\n")
	}
	golden(t, "info.txt", all.String())
}

// TestCancelOnExit checks that Ctrl-C ends only the command, unless -sae is given, which also
// cancels the job.
func TestCancelOnExit(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"-sae": "is being cancelled", "--dry-run=false": "detached; the job continues",
	} {
		m := newFakeCluster()
		ctx, stop := context.WithCancel(t.Context())
		m.script["fresh"] = []func(*api.Job){func(*api.Job) { stop() }}
		c := weirCommandContext(ctx, t, m, []string{envProgram + "=job"}, "run", flag, exe)
		if c.exit != exitDetached || !strings.Contains(c.stderr, want) {
			t.Errorf("run %s: %v", flag, c)
		}
		if flag != "-sae" {
			line := advicetest.Command(t, c.stderr, advice.FollowJob(advicetest.Any))
			m.script[m.submitted.ID] = []func(*api.Job){state(api.StateFinished)}
			if c := weirCommand(t, m, nil, strings.Fields(line)[1:]...); c.exit != 0 {
				t.Errorf("%s: %v", line, c)
			}
		}
	}
}

func TestListScheduled(t *testing.T) {
	m := newFakeCluster()
	m.jobs[0].State = api.StateCreated
	m.jobs = append(m.jobs, &api.Job{ID: triggerID, Name: "runs", State: api.StateRunning})
	for args, want := range map[string]string{
		"list -s": runningID, "list -r -s": runningID + " " + triggerID,
		"list -s -a": runningID + " " + finishedID + " " + failedID + " " + triggerID,
	} {
		c := weirCommand(t, m, nil, append(strings.Fields(args), "-o", "name")...)
		if got := strings.Join(strings.Fields(c.stdout), " "); got != want {
			t.Errorf("weir %s: %s, want %s", args, got, want)
		}
	}
}

// TestDisposeOfJob checks that `weir savepoint -d` accepts a job after the path, as in Flink's
// documentation.
func TestDisposeOfJob(t *testing.T) {
	for _, args := range []string{
		"savepoint --dispose /sp orders", "savepoint -dispose /sp " + triggerID, "savepoint -d /sp -j x.jar",
	} {
		m := newFakeCluster()
		m.steps = []*api.Operation{api.Completed(api.OperationResult{})}
		if c := weirCommand(t, m, nil, strings.Fields(args)...); c.exit != 0 ||
			!strings.Contains(c.stderr, "snapshot /sp is deleted") {
			t.Errorf("weir %s: %v", args, c)
		}
	}
	m := newFakeCluster()
	m.steps = []*api.Operation{api.Completed(api.OperationResult{Location: "/sp/savepoint-1"})}
	m.effect = state(api.StateCanceled)
	if c := weirCommand(t, m, nil, "cancel", "-s", "/sp", "--type", "native", "orders"); c.exit != 0 ||
		!strings.Contains(strings.Join(m.requests, ""), "NATIVE") {
		t.Errorf("cancel --type native: %v, asked %v", c, m.requests)
	}
}

// TestStoppedBeforeThePlan presses Ctrl-C while the job program is computing its plan. The command
// must exit with the exit code for "detached", and leave no temporary files.
func TestStoppedBeforeThePlan(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	var stderr strings.Builder
	c := &cli{stdout: &strings.Builder{}, stderr: &stderr, environ: os.Environ()}
	_, _, err = jobbinary.Program{Name: "job", Local: self}.Plan(ctx, nil, os.Environ(), c.stdout, c.say)
	if exit := c.reportError(c.orInterrupted(ctx, err)); exit != exitDetached ||
		stderr.String() != "stopped; nothing was submitted\n" {
		t.Errorf("exit code %d, %q", exit, stderr.String())
	}
	if left, err := filepath.Glob(filepath.Join(temp, "weir-*")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %q, %v", left, err)
	}
}
