package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weirstream/weir/internal/app/localcluster"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/connector/instrument"
)

// runReal runs the job once with its own sources and sinks, and then the user's check.
func (t *test) runReal(ctx context.Context) error {
	title := fmt.Sprintf("real sources and sinks for %v, with the faults of seed %d", t.Real, t.Seed)
	r, err := t.execute(ctx, title, t.parallelism, unordered, (*run).injectForDuration)
	if err != nil {
		t.say("the sinks may have open transactions; in Kafka these hide later records until they time out, so use a new topic")
		return err
	}
	if !r.killedAt.IsZero() {
		t.addFault(Fault{Name: "worker killed", When: "right after the last commit", PauseMS: new(time.Since(r.killedAt).Milliseconds())})
	}
	if len(t.report.Faults) == 0 {
		return noFault("the sources had no records, or the time was too short", "provide input during the test, or give --real more time")
	}
	t.noteOmitted()
	return t.check(ctx)
}

// realSteps returns all kinds of faults for a single run, the quick ones first.
func (t *test) realSteps() []step {
	quick := replays()[:1]
	if t.rescaled > 0 {
		quick = append(quick, rescales(t.rng, t.parallelism, t.rescaled)...)
	}
	steps := slices.Insert(failures(t.rng), quickFailures, quick...)
	if !t.hasCopies() {
		return steps
	}
	// After a failure, a loss has to wait until the copies are updated again.
	lost := losses(t.rng)
	return slices.Concat(lost[:1], steps, lost[1:])
}

// noteOmitted reports the kinds of faults that have not hit.
func (t *test) noteOmitted() {
	for _, s := range t.realSteps() {
		name := s.fault().Name
		hasHit := slices.ContainsFunc(t.report.Faults, func(f Fault) bool { return f.Name == name })
		if !hasHit && !slices.Contains(t.report.Omitted, name) {
			t.report.Omitted = append(t.report.Omitted, name)
		}
	}
	if len(t.report.Omitted) > 0 {
		t.say("the time or the input was too short for: %s", strings.Join(t.report.Omitted, ", "))
	}
}

// injectForDuration injects faults for three quarters of the time. The job has the last quarter to
// catch up, and is then drained, unless its input is known to end.
func (r *run) injectForDuration() error {
	deadline := time.Now().Add(r.Real * 3 / 4)
	over := func() bool { return time.Now().After(deadline) }
	var steps []step
	for !over() {
		if len(steps) == 0 {
			steps = r.realSteps()
		}
		if err := r.inject(steps[0], over); err != nil {
			return err
		}
		steps = steps[1:]
	}
	r.release()
	if r.sources.find(endless) == "" && r.sources.find(undeclared) == "" {
		return nil
	}
	if err := r.catchUp(); err != nil {
		return err
	}
	r.say("the time is over: draining the job")
	_, err := r.stop(true)
	return cmp.Or(r.checkJob(), err) // the input may just have ended
}

const (
	// catchUpTimeout is how much longer a job may run to read the backlog that the pacing has caused.
	catchUpTimeout = 15 * time.Second
	// idleTime without a record counts as the end of a backlog. Readers also pause between two fetches.
	idleTime = 3 * time.Second
)

// catchUp waits for the last quarter of the time, and until the sources are idle.
func (r *run) catchUp() error {
	if err := r.sleep(r.Real / 4); err != nil {
		return err
	}
	deadline := time.Now().Add(catchUpTimeout)
	idle := func() bool { return r.monitor.idle(idleTime) && r.monitor.settled() }
	if err := r.await(func() bool { return idle() || time.Now().After(deadline) }); err != nil {
		return err
	}
	if r.report.StillReading = !idle(); r.report.StillReading {
		r.say("the sources are still reading, so the output may lack the rest of the input")
	}
	return nil
}

// killAtEnd kills a worker that has committed the final checkpoint, so that it is committed again.
// Some sinks get no record before.
func (r *run) killAtEnd(a *instrument.Attempt) error {
	r.killedAt = time.Now()
	_, err := localcluster.Worker(a.WorkerPID).Injure(localcluster.Killed)
	return err
}

// check runs the user's command in a shell.
func (t *test) check(ctx context.Context) error {
	t.say("checking: %s", t.Check)
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", t.Check)
	cmd.Env, cmd.Stdout, cmd.Stderr = t.Environ, t.Stderr, t.Stderr
	// Without a controlling terminal, a prompt fails instead of stopping the command for ever.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the check: %w", err)
	}
	err := cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // usually no process is left in its group
	if e, exited := errors.AsType[*exec.ExitError](err); exited && e.Exited() {
		if code := e.ExitCode(); code == 126 || code == 127 { // not executable, not found
			return exit.Usage("the shell could not run the command of --check", "correct it and run it yourself: the job's output is complete")
		}
		t.report.Verdict = Failed
		hints := []string{"before you repeat the test, empty the sinks, provide the input again, and drop the job's replication slots"}
		if t.report.StillReading {
			hints = append(hints, "the sources were still reading at the end: if only records are missing, give --real more time")
		}
		return exit.New(exit.CodeFailed, "CHECK_FAILED", fmt.Sprintf("the check has failed after the faults: %v", err), hints...)
	}
	if err != nil {
		return fmt.Errorf("run the check: %w", err)
	}
	t.report.Verdict = Passed
	return nil
}
