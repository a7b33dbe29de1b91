package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/testutil/testsize"
	"github.com/weirstream/weir/proto/metapb"
)

// TestOperations runs each subcommand that starts an operation, and compares its requests and
// output with a golden file.
func TestOperations(t *testing.T) {
	done := func(r api.OperationResult) []*api.Operation {
		return []*api.Operation{
			api.InProgress(api.OperationProgress{Phase: api.PhaseCheckpoint, Subtasks: 4, Acked: 1}),
			api.InProgress(api.OperationProgress{Phase: api.PhaseCopy, Bytes: 5 << 20, CopiedBytes: 1 << 20}),
			api.Completed(r),
		}
	}
	savepoint := api.OperationResult{Location: "/backup/savepoint-0123ab-4f", CheckpointID: 9}
	failed := []*api.Operation{
		api.FailedOperation(api.NewError(api.ErrConflict, "JOB_NOT_RUNNING", `job "orders" is RESTARTING`,
			"weir wait orders --for=running")),
	}
	var all strings.Builder
	for _, c := range []struct {
		args   string
		steps  []*api.Operation
		effect func(*api.Job)
	}{
		{"savepoint orders /backup", done(savepoint), nil},
		{"savepoint orders --type native -o json", done(savepoint), nil},
		{"savepoint orders -detached", nil, nil},
		{"savepoint orders --detached -o json", nil, nil},
		{"savepoint orders --trigger-id " + triggerID, done(savepoint), nil},
		{"savepoint orders file:///backup", failed, nil},
		{"savepoint -d /backup/savepoint-0123ab-4f", done(api.OperationResult{}), nil},
		{"stop orders", done(savepoint), state(api.StateFinished)},
		{"stop --savepointPath /backup orders -o json", done(savepoint), state(api.StateFinished)},
		{"stop orders -p", done(savepoint), state(api.StateFinished)},
		{"stop -p orders", done(savepoint), state(api.StateFinished)},
		{"stop orders --type canonical --drain", done(savepoint), state(api.StateFinished)},
		{"stop orders", failed, nil},
		{"stop orders --timeout 30ms", []*api.Operation{api.InProgress(api.OperationProgress{})}, nil},
		{"savepoint orders --withdraw", nil, nil},
		{"savepoint orders --withdraw --trigger-id t2 -o json", nil, nil},
		{"savepoint orders --withdraw --trigger-id=", nil, nil},
		{"stop orders --withdraw", nil, nil},
		{"stop orders --withdraw --drain", nil, nil},
		{"cancel orders -s", done(savepoint), state(api.StateCanceled)},
		{"cancel -s /backup orders -o json", done(savepoint), state(api.StateCanceled)},
		{"cancel orders -s /backup", failed, nil},
		{"checkpoint orders --full", done(api.OperationResult{Location: "/data/chk-9", CheckpointID: 9}), nil},
		{"checkpoint orders -o json", done(api.OperationResult{Location: "/data/chk-9", CheckpointID: 9}), nil},
		{"rescale orders -p 3", done(api.OperationResult{}), func(j *api.Job) { j.Parallelism = 3 }},
		{"rescale orders count=4 a=b=2 -o json", done(api.OperationResult{}), nil},
	} {
		m := newFakeCluster()
		m.steps, m.effect = c.steps, c.effect
		r := weirCommand(t, m, nil, strings.Fields(c.args)...)
		fmt.Fprintf(&all, "$ weir %s\n%s", c.args, duration.ReplaceAllString(r.String(), "after DURATION"))
		for _, a := range m.requests {
			all.WriteString("-- asked --\n" + a + "\n")
		}
		all.WriteString("\n")
	}
	golden(t, "operations.txt", all.String())
}

// TestDetachFromOperation checks that Ctrl-C ends the command but not the operation, and that the
// command prints how to resume watching.
func TestDetachFromOperation(t *testing.T) {
	m := newFakeCluster()
	m.steps = []*api.Operation{api.InProgress(api.OperationProgress{Phase: api.PhaseCopy})}
	m.onPoll = func() {
		if err := syscall.Kill(os.Getpid(), syscall.SIGINT); err != nil {
			t.Error(err)
		}
	}
	c := weirCommand(t, m, nil, "savepoint", "orders")
	if want := "detached; the savepoint continues; follow it:  weir savepoint " + runningID + " --trigger-id " + triggerID; c.exit != exitDetached || c.stdout != "" || !strings.Contains(c.stderr, want) {
		t.Errorf("%v", c)
	}
}

// TestRunRestores checks that `weir run -s` submits the snapshot path and the restore options.
func TestRunRestores(t *testing.T) {
	testsize.Large(t)
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]api.Restore{
		"-s /sp": {Path: "/sp"},
		"--fromSavepoint file:///sp/_metadata -n": {Path: "file:///sp/_metadata", AllowNonRestored: true},
		"-s /sp -restoreMode CLAIM":               {Path: "/sp", Mode: api.RestoreClaim},
		"-s /sp -claimMode no_claim":              {Path: "/sp", Mode: api.RestoreNoClaim},
		"-s /sp --restore-mode=legacy":            {Path: "/sp", Mode: api.RestoreLegacy},
		"-s /sp --map-uid old=numbers":            {Path: "/sp", MapUIDs: map[string]string{"old": "numbers"}},
		"-s /sp --restore-mode NO-CLAIM -n=false": {Path: "/sp", Mode: api.RestoreNoClaim},
		"": {},

		"-D execution.savepoint.path=/sp -n":                                                 {Path: "/sp", AllowNonRestored: true},
		"-s /sp -D execution.savepoint.ignore-unclaimed-state=true":                          {Path: "/sp", AllowNonRestored: true},
		"-D execution.state-recovery.path=/sp -D execution.state-recovery.claim-mode=legacy": {Path: "/sp", Mode: api.RestoreLegacy},
		"-D execution.state-recovery.claim-mode=CLAIM":                                       {},
	} {
		m := newFakeCluster()
		m.script["fresh"] = []func(*api.Job){state(api.StateFinished)}
		c := weirCommand(t, m, []string{envProgram + "=job"},
			append(append([]string{"run"}, strings.Fields(args)...), exe)...)
		if c.exit != 0 || m.submitted == nil || fmt.Sprint(m.submitted.Restore) != fmt.Sprint(want) {
			t.Errorf("weir run %s: submitted %+v\n%v", args, m.submitted, c)
		}
		if strings.Contains(c.stderr, "do not delete /sp") != (want.Mode == api.RestoreLegacy) {
			t.Errorf("weir run %s: %s", args, c.stderr)
		}
	}
	for args, want := range map[string]string{
		"-D execution.savepoint.path=":              "is empty",
		"-s /sp -D execution.savepoint.path=/other": "contradict each other",
		"-n":                          "-n needs a snapshot to start from",
		"-restoreMode CLAIM":          "--restore-mode needs a snapshot to start from",
		"-s '' -n":                    "the path is empty",
		"--fromSavepoint= -n":         "the path is empty",
		"-s /sp --map-uid old=number": "did you mean --map-uid old=numbers?",
		"-s /sp --map-uid a=numbers --map-uid b=numbers": `gives operator "numbers" the state of both "a" and "b"`,
	} {
		m := newFakeCluster()
		typed := strings.Fields("run " + args + " " + exe)
		if i := slices.Index(typed, "''"); i >= 0 {
			typed[i] = ""
		}
		c := weirCommand(t, m, []string{envProgram + "=job"}, typed...)
		if c.exit != exitUsage || m.submitted != nil || !strings.Contains(c.stderr, want) {
			t.Errorf("weir run %s: %v", args, c)
		}
	}
}

// A savepoint in the configuration of a cluster would start every job from it, and one in the
// environment of weir run would be ignored.
func TestSavepointSettingIsRefused(t *testing.T) {
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(file, []byte("execution.savepoint.path: /sp\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ args, variable, want string }{
		{"config lint " + file, "", "every job of the cluster"},
		{"run " + exe, "WEIR_EXECUTION_SAVEPOINT_PATH=/sp", "would start without state"},
		{"upgrade -D execution.savepoint.path=/sp orders " + exe, "", "needs --install"},
		{"start words --without-state -D execution.savepoint.path=/sp", "", "contradict each other"},
	} {
		m := newFakeCluster()
		got := weirCommand(t, m, append(strings.Fields(c.variable), envProgram+"=job"), strings.Fields(c.args)...)
		if got.exit != exitUsage || m.submitted != nil || !strings.Contains(got.stderr, c.want) {
			t.Errorf("weir %s: %v", c.args, got)
		}
	}
}

// TestFlagsApplyToPathOfProgram runs a program that has a path and lets unclaimed state be dropped.
func TestFlagsApplyToPathOfProgram(t *testing.T) {
	testsize.Large(t)
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	mapped := api.Restore{Path: "/p0", Mode: api.RestoreClaim, AllowNonRestored: true, MapUIDs: map[string]string{"old": "numbers"}}
	for _, c := range []struct {
		args string
		want api.Restore
	}{
		{"run -d -n --map-uid old=numbers --restore-mode claim", mapped},
		{"run -d -n=false", api.Restore{Path: "/p0"}},
		{"upgrade --install --map-uid old=numbers -D execution.state-recovery.claim-mode=CLAIM orders", mapped},
	} {
		m := newFakeCluster()
		got := weirCommand(t, m, []string{envProgram + "=restoring"}, append(strings.Fields(c.args), exe)...)
		if got.exit != 0 || m.submitted == nil || fmt.Sprint(m.submitted.Restore) != fmt.Sprint(c.want) {
			t.Errorf("weir %s: submitted %+v\n%v", c.args, m.submitted, got)
		}
	}
	m := newFakeCluster()
	got := weirCommand(t, m, []string{envProgram + "=restoring", "WEIR_EXECUTION_STATE_RECOVERY_PATH=/p1"}, "run", exe)
	if got.exit != exitUsage || m.submitted != nil || !strings.Contains(got.stderr, "from another snapshot") {
		t.Errorf("with another path in the environment: %v", got)
	}
}

// TestLists checks that the formats jsonl and yaml write one document for each list element.
func TestLists(t *testing.T) {
	for form, want := range map[string]string{"jsonl": "{\"a\":1}\n{\"a\":2}\n", "yaml": "a: 1\n---\na: 2\n"} {
		var out strings.Builder
		c := &cli{stdout: &out, output: form}
		if done, err := c.printStructured([]map[string]int{{"a": 1}, {"a": 2}}, nil); !done || err != nil ||
			out.String() != want {
			t.Errorf("%s: %v, %q", form, err, out.String())
		}
	}
}

// TestHiddenOperators checks that internal operators are neither listed nor accepted by --map-uid.
func TestHiddenOperators(t *testing.T) {
	plan := &metapb.Plan{Operators: []*metapb.Operator{{Uid: "lines#splits", Hidden: true}, {Uid: "lines"}, {Uid: "count"}}}
	if got := uids(plan); !slices.Equal(got, []string{"lines", "count"}) {
		t.Errorf("%q", got)
	}
	if err := checkMapped(plan, api.Restore{MapUIDs: map[string]string{"old": "lines#splits"}}); err == nil {
		t.Error("a hidden operator was accepted")
	}
}

// TestBar checks that a progress bar appears only after barDelay, only on a terminal, and only if
// NO_COLOR is not set.
func TestBar(t *testing.T) {
	var out strings.Builder
	c := &cli{stderr: &out, terminal: true}
	b := c.newBar("sending")
	b.bytes(1, 10)
	if b.bars != nil {
		t.Error("a bar is drawn immediately")
	}
	b.began = b.began.Add(-barDelay)
	b.bytes(5, 10)
	b.set("checkpoint", 1, 4, false)
	b.bytes(10, 10)
	b.finish()
	if !strings.Contains(out.String(), "sending") {
		t.Errorf("drawn: %q", out.String())
	}
	for _, c := range []*cli{{stderr: &out}, {stderr: &out, terminal: true, environ: []string{"NO_COLOR=1"}}} {
		b := c.newBar("x")
		b.bytes(1, 2)
		b.finish()
		if b != nil {
			t.Error("a bar without a terminal, or in spite of NO_COLOR")
		}
	}
}
