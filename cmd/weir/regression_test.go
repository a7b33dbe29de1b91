package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirstream/weir/internal/jobbinary"
)

// TestUnknownShellAndNumber: an unknown shell, and a flag value that is not a number, are usage errors.
func TestUnknownShellAndNumber(t *testing.T) {
	for args, want := range map[string]string{
		"completion zzz":    `error: unknown command "zzz"`,
		"completion fsh":    "did you mean weir completion fish?",
		"demo --seconds x":  "error: --seconds x is not a whole number",
		"demo --seconds 1h": "error: --seconds 1h is not a whole number",
	} {
		if c := weirCommand(t, nil, nil, strings.Fields(args)...); c.exit != exitUsage || !strings.Contains(c.stderr, want) || c.stdout != "" {
			t.Errorf("weir %s: %v", args, c)
		}
	}
	if c := weirCommand(t, nil, nil, "completion", "bash"); c.exit != exitOK || !strings.Contains(c.stdout, "complete") {
		t.Errorf("completion bash: %v", c)
	}
}

// TestCancelDeletes: if cancelling deletes the job's checkpoints, the command does not say that one is kept,
// even if it still exists.
func TestCancelDeletes(t *testing.T) {
	m := newModel()
	m.jobs[0].Settings["execution.checkpointing.externalized-checkpoint-retention"] = "DELETE_ON_CANCELLATION"
	if c := weirCommand(t, m, nil, "cancel", "orders"); c.exit != exitOK || strings.Contains(c.stderr, "kept") {
		t.Errorf("cancel: %v", c)
	}
}

// TestStoppedBeforeThePlan: Ctrl-C while the program makes its plan leaves no folder and no process behind.
func TestStoppedBeforeThePlan(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	var talk strings.Builder
	c := &cli{stdout: &strings.Builder{}, stderr: &talk, environ: os.Environ()}
	_, _, err = jobbinary.Program{Name: "job", Local: self}.Plan(ctx, nil, os.Environ(), c.stdout, c.say)
	if exit := c.report(c.stopped(ctx, err)); exit != exitDetached || talk.String() != "stopped; nothing was submitted\n" {
		t.Errorf("exit code %d, %q", exit, talk.String())
	}
	if left, err := filepath.Glob(filepath.Join(temp, "weir-*")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %q, %v", left, err)
	}
}
