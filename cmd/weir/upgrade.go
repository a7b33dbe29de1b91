package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/compat"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/jobbinary"
)

// upgradeFlags are the flags that only `weir upgrade` has.
type upgradeFlags struct {
	blueGreen bool
	install   bool
	mode      installMode // "" without install
}

func (c *cli) upgradeCommand() *cobra.Command {
	var f runFlags
	var timeout string
	var how upgradeFlags
	cmd := &cobra.Command{
		Use: "upgrade JOB PKG|BINARY [-- args]", Short: "Replace the program of a running job",
		Long: `Replace the program of a running job, which goes on with its state. The new program is sent and compared with
the state while the old one runs. Then the job is stopped, and a new job goes on where it has stopped. No
record is lost or doubled.

If the new program fails before its first checkpoint, or has none within --timeout, the old program is
started again from the same state, and the exit code is 7.

With --blue-green the output hardly pauses. The new job runs beside the old one, in slots of its own, reads
the same records and publishes nothing. When it has caught up, the old job stops and the new one publishes
from there on. The program's state must not depend on the order in which records of different splits
arrive. Sources, sinks and operators that can't do this are refused by name.

If the command is interrupted, type it again: it goes on where it has stopped. Without -- and args the
program gets the arguments of the old job.

--install is for deployment tools, which repeat one command. JOB is then a name that you choose. If no job
was installed under it, the program is submitted. If the job has ended, the program goes on from its last
state. If only -p differs, the job is rescaled. Arguments and -D of the old job are not kept.`,
		Example: "  weir upgrade orders ./orders\n  weir upgrade orders ./orders --map-uid dedupe=dedup -- --input /data",
		Args:    cobra.ArbitraryArgs, ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, words []string) error {
			if len(words) < 2 {
				return exactArgs("JOB", "PKG|BINARY")(cmd, words)
			}
			if dash := cmd.ArgsLenAtDash(); dash >= 0 && dash != 2 || dash < 0 && len(words) > 2 {
				return usage("weir upgrade takes a job and a program; put the program's arguments after --", cmd.UseLine())
			}
			limit, err := parseTimeout(timeout)
			if err != nil {
				return err
			}
			var args []string // nil: those of the old job
			if cmd.ArgsLenAtDash() == 2 {
				args = append([]string{}, words[2:]...)
			}
			if err := how.check(f); err != nil {
				return err
			}
			return c.upgrade(cmd.Context(), f, words[0], words[1], args, limit, how)
		},
	}
	f.addSettings(cmd.Flags())
	f.restore.addState(cmd.Flags())
	cmd.Flags().StringVar(&timeout, "timeout", "5m", "longest wait for the first checkpoint of the new program, or for the switch")
	cmd.Flags().BoolVar(&how.blueGreen, "blue-green", false, "run the new program beside the old one until it has caught up")
	cmd.Flags().BoolVar(&how.install, "install", false, "also start the program if no job runs under the name JOB")
	cmd.Flags().StringVar((*string)(&how.mode), "mode", "", "with --install: savepoint (default) takes one first; last-state also replaces a job that completes no checkpoint; stateless drops the state")
	cmd.Flags().VarP(&f.restore.path, "fromSavepoint", "s", "with --install: start from the snapshot at `PATH` if the cluster knows no job of this name")
	return cmd
}

// upgrade is one call of `weir upgrade`.
type upgrade struct {
	c       *cli
	cl      *client.Client
	program string           // what the user has called the new program
	request api.StartRequest // for the new program
	limit   time.Duration    // for its first checkpoint
	mode    installMode      // "" without --install

	next, again string // ids of the jobs with the new program, and with the old one after that
	trigger     string // of the stop
	began       time.Time
	rounds      upgradeRounds
	refusal     error // of the cluster, to start the new program
	seen        upgradeSeen
}

func (c *cli) upgrade(ctx context.Context, f runFlags, ref, target string, args []string, limit time.Duration, how upgradeFlags) error {
	typed, err := c.typedSettings(f)
	if err != nil {
		return err
	}
	var restore api.Restore
	if err := f.restore.state(&restore); err != nil {
		return err
	}
	if target, err = programOfImage(target); err != nil {
		return err
	}
	if err := jobbinary.CheckTarget(target); err != nil {
		return err
	}
	var j *api.Job
	cl, err := c.connect()
	if err == nil && !how.install {
		j, err = cl.Find(ctx, ref)
	}
	if err != nil {
		return err
	}
	o, err := cl.Overview(ctx)
	if err == nil {
		err = servedBy(o)
	}
	if err != nil {
		return err
	}
	ctx, stop := attached(ctx)
	defer stop()
	p, err := jobbinary.Prepare(ctx, target, cmp.Or(o.GOARCH, runtime.GOARCH), c.say)
	if err != nil {
		return c.stopped(ctx, err)
	}
	defer p.Remove()
	u := &upgrade{c: c, cl: cl, program: target, limit: limit, mode: how.mode, request: api.StartRequest{Settings: typed, Restore: restore, Args: args, Follow: how.blueGreen}}
	if how.install {
		return u.install(ctx, ref, p, f.restore)
	}
	return u.replace(ctx, j, p)
}

// replace uploads the program, and has it take the place of job j.
func (u *upgrade) replace(ctx context.Context, j *api.Job, p jobbinary.Program) error {
	c := u.c
	b := c.newBar("sending " + u.program)
	id, err := u.cl.Upload(ctx, p.Binary, filepath.Base(u.program), b.bytes)
	b.finish()
	if err != nil {
		return c.stopped(ctx, err)
	}
	defer func() {
		if err := u.cl.DeleteUpload(context.WithoutCancel(ctx), id); err != nil {
			c.say("warning: the uploaded program is left on the cluster, as " + id + ": " + oneLine(err.Error()))
		}
	}()
	u.request.Upload = id
	if err := u.identify(ctx, j); err != nil {
		return c.stopped(ctx, err)
	}
	return u.run(ctx)
}

// identify finds out which upgrade this is, and with which job it began: j may be the work of an earlier call.
func (u *upgrade) identify(ctx context.Context, j *api.Job) error {
	uploads, err := u.cl.Uploads(ctx)
	if err != nil {
		return err
	}
	what := u.request
	for _, b := range uploads {
		if b.ID == what.Upload {
			what.Upload = b.SHA256
		}
	}
	key, err := json.Marshal(what)
	if err != nil {
		return fmt.Errorf("encode request for %s: %w", u.program, err)
	}
	if u.mode != "" {
		key = []byte(what.Settings[config.InstallRevision.Key])
	}
	jobs, err := u.cl.Jobs(ctx)
	if err != nil {
		return err
	}
	if u.request.Follow {
		return u.identifyTry(ctx, j, jobs, string(key))
	}
	old := j
	if i := slices.IndexFunc(jobs, func(o *api.Job) bool { return upgradeID(o.ID, string(key)) == j.ID }); i >= 0 && (!api.Terminal(j.State) || j.LastCheckpoint == nil && (u.mode == "" || j.State != api.StateFinished)) {
		old = jobs[i]
	}
	u.setJobs(old, upgradeID(old.ID, string(key)))
	return nil
}

func (u *upgrade) setJobs(old *api.Job, next string) {
	u.seen, u.began = upgradeSeen{old: old, blueGreen: u.request.Follow, install: u.mode != ""}, time.Time{}
	u.next, u.again = next, upgradeID(next, "again")
}

// run does one step after the other. What the cluster shows decides on each, so it does not matter who has done those before.
func (u *upgrade) run(ctx context.Context) error {
	for warned := ""; ; {
		step, err := u.look(context.WithoutCancel(ctx))
		switch {
		case err == nil && step.last():
			return u.result(step)
		case ctx.Err() != nil && !step.urgent():
			return u.detached(step)
		case err == nil:
			err = u.do(ctx, step)
		}
		switch {
		case err == nil, ctx.Err() != nil && !step.urgent():
			continue
		case !errors.Is(err, api.ErrUnavailable), step == upgradeCheck:
			if err = u.failed(context.WithoutCancel(ctx), step, err); err != nil {
				return err
			}
		case err.Error() != warned: // a leader or a TaskManager will come
			warned = err.Error()
			u.c.say(oneLine(warned) + "; waiting")
		}
		<-time.After(lookFirst)
	}
}

// look asks the cluster how far the upgrade is.
func (u *upgrade) look(ctx context.Context) (step upgradeStep, err error) {
	s := &u.seen
	if s.next, err = u.job(ctx, u.next); err == nil && (s.next == nil || api.Terminal(s.next.State)) {
		s.again, err = u.job(ctx, u.again)
	}
	if err == nil && (s.next == nil || s.install && api.Terminal(s.next.State) || s.blueGreen && !published(s.next)) && s.again == nil {
		if s.old, err = u.cl.Job(ctx, s.old.ID); err == nil {
			err = u.lookAtStop(ctx)
		}
	}
	if s.next != nil && u.began.IsZero() {
		u.began = time.Now()
	}
	s.late = !u.began.IsZero() && u.limit > 0 && time.Since(u.began) >= u.limit
	return s.step(), err
}

// job returns the job with this id, nil if there is none.
func (u *upgrade) job(ctx context.Context, id string) (*api.Job, error) {
	j, err := u.cl.Job(ctx, id)
	if errors.Is(err, api.ErrNotFound) {
		return nil, nil
	}
	return j, err
}

// lookAtStop finds the stop of the old job. Each try has an id of its own, because one that fails leaves the job running.
func (u *upgrade) lookAtStop(ctx context.Context) error {
	for n := 1; ; n++ {
		u.trigger = fmt.Sprint(api.UpgradeTrigger(u.next), n)
		o, err := u.cl.Look(ctx, client.SavepointOperation(u.seen.old.ID, u.trigger))
		if errors.Is(err, api.ErrNotFound) {
			u.seen.stopping, u.seen.stopped = false, false
			return nil
		}
		if err != nil {
			return err
		}
		if _, ended, failed := o.Ended(); failed == nil {
			u.seen.stopping, u.seen.stopped = !ended, ended
			return nil
		}
	}
}

// do does one step. Ctrl-C ends only those that leave a program running.
func (u *upgrade) do(ctx context.Context, step upgradeStep) error {
	whole := context.WithoutCancel(ctx)
	old := u.seen.old
	switch step {
	case upgradeCheck:
		if u.seen.install {
			return u.prepareInstall(ctx)
		}
		if _, err := u.checkpoint(ctx); err != nil { // to be compared with; it also leaves little for the stop to write
			return err
		}
		return u.check(ctx)
	case upgradeFollow:
		r := u.request
		r.ID = u.next
		return u.start(whole, old.ID, r, u.program+" beside the old job, and publishes nothing yet")
	case upgradeCatchUp:
		return u.catchUp(ctx)
	case upgradeStop:
		defer context.AfterFunc(ctx, func() { u.c.say("the command ends when a program runs; Ctrl-C again ends it at once") })()
		op, err := u.cl.Stop(whole, old.ID, api.StopRequest{TriggerID: u.trigger, FormatType: api.FormatCheckpoint})
		if err != nil {
			return err
		}
		result, err := u.cl.Watch(whole, op, nil)
		if err == nil {
			u.c.say(fmt.Sprintf("stopped: job %s, its state is in %s", old.ID, result.Location))
		}
		return err
	case upgradeStart:
		r := u.request
		if r.ID = u.next; !r.WithoutState {
			r.Restore.Mode = u.seen.restoreMode()
		}
		return u.start(whole, old.ID, r, u.program)
	case upgradeWatch:
		select {
		case <-time.After(lookFirst):
		case <-ctx.Done():
		}
		return nil
	case upgradeCancel:
		return u.cancel(whole, u.next)
	case upgradeGoBack:
		return u.start(whole, old.ID, api.StartRequest{ID: u.again, Restore: api.Restore{Mode: u.seen.restoreMode()}}, "the old program again")
	case upgradeResume:
		return u.start(whole, u.next, api.StartRequest{ID: u.again}, u.program+" again, which had a checkpoint after all")
	}
	panic("weir: BUG: nothing is to be done for step " + string(step) + " of an upgrade")
}

// cancel cancels a job, and waits for its end.
func (u *upgrade) cancel(ctx context.Context, id string) error {
	err := u.cl.Cancel(ctx, id)
	if err == nil {
		err = u.c.watch(ctx, u.cl, id, func(j *api.Job) (bool, error) { return api.Terminal(j.State), nil })
	}
	if err == nil {
		u.c.say("cancelled: job " + id)
	}
	return err
}

// check compares the newest checkpoint of the old job with the new program.
func (u *upgrade) check(ctx context.Context) error {
	j := u.seen.old
	found, err := u.cl.CheckStart(ctx, j.ID, u.request)
	if err != nil {
		return err
	}
	for before, after := range u.request.Restore.MapUIDs {
		if !slices.ContainsFunc(found.Operators, func(o api.OperatorCheck) bool { return o.UID == after && !o.Absent }) {
			return usage(fmt.Sprintf("--map-uid %s=%s: the program has no operator %q", before, after, after))
		}
	}
	if err := compat.Refusal(found.Problems); err != nil {
		return failure(exitIncompatible, "SNAPSHOT_INCOMPATIBLE", fmt.Sprintf("job %q runs on with its old program: %v", j.Name, err), found.Hints...)
	}
	if u.seen.blueGreen {
		if err := u.checkRoom(ctx); err != nil {
			return err
		}
	}
	for _, w := range found.Warnings {
		u.c.say("warning: " + w)
	}
	u.c.say(fmt.Sprintf("checked: %s can go on from job %q, with %s of state, %s dropped", u.program, j.Name, size(found.Bytes), size(found.Dropped)))
	u.seen.checked = true
	return nil
}

// checkpoint has the old job take a checkpoint, and returns its id.
func (u *upgrade) checkpoint(ctx context.Context) (uint64, error) {
	op, err := u.cl.Checkpoint(ctx, u.seen.old.ID, api.CheckpointRequest{})
	if err != nil {
		return 0, err
	}
	result, err := u.cl.Watch(ctx, op, nil)
	if err != nil {
		return 0, err
	}
	return result.CheckpointID, nil
}

// start starts a program from the state that a job has left.
func (u *upgrade) start(ctx context.Context, from string, r api.StartRequest, program string) error {
	submitted, err := u.cl.Start(ctx, from, r)
	if err == nil {
		u.c.say(fmt.Sprintf("started: job %s runs %s", submitted.JobID, program))
	}
	return err
}

// failed decides on the error of a step. The result is nil if the upgrade goes on.
func (u *upgrade) failed(ctx context.Context, step upgradeStep, err error) error {
	if now, lost := u.look(ctx); lost == nil && now != step { // another client has done it
		return nil
	}
	switch step {
	case upgradeCatchUp, upgradeStop:
		if step == upgradeCatchUp && errors.Is(err, api.ErrConflict) { // a checkpoint has failed, or somebody stops the job
			return nil
		}
		if u.seen.blueGreen {
			u.c.say(fmt.Sprintf("job %s still follows the old one: type the same command again to go on, or cancel it", u.next))
		}
	case upgradeStart:
		u.refusal, u.seen.refused = err, true
		return nil
	case upgradeGoBack, upgradeResume:
		return failure(exitJob, "NOT_STARTED", fmt.Sprintf("job %q is stopped and can't be started again: %s", u.seen.old.Name, oneLine(err.Error())), "its state is kept:  weir start "+u.seen.old.ID)
	}
	return err
}

// why says why the new program does not stay.
func (u *upgrade) why() string {
	switch n := u.seen.next; {
	case u.refusal != nil:
		return fmt.Sprintf("%s was refused: %s", u.program, oneLine(u.refusal.Error()))
	case n == nil:
		return u.program + " was refused"
	case n.LastFailure != nil:
		return fmt.Sprintf("%s has failed: %s", u.program, failureLine(n.LastFailure))
	case u.seen.blueGreen && u.seen.late:
		return fmt.Sprintf("%s has not caught up within %v", u.program, u.limit)
	case u.seen.blueGreen:
		return u.program + " was cancelled before the switch"
	case u.seen.late:
		return fmt.Sprintf("%s has completed no checkpoint within %v", u.program, u.limit)
	}
	return u.program + " was cancelled before its first checkpoint"
}

// result ends the command after the last step.
func (u *upgrade) result(step upgradeStep) error {
	s := u.seen
	switch step {
	case upgradeNoJob:
		return failure(exitConflict, "JOB_ENDED", fmt.Sprintf("job %q is %s, and only one that runs can be upgraded", s.old.Name, s.old.State),
			"weir list shows whether another upgrade has replaced it; if none has:  weir start "+s.old.ID)
	case upgradeEnded:
		return verdict(s.next)
	case upgradeStays:
		return failure(exitJob, "UPGRADE_FAILED", fmt.Sprintf("%s; job %q runs on with its old program", u.why(), s.old.Name), "weir describe "+u.next)
	case upgradeBack:
		return failure(exitJob, "UPGRADE_FAILED", fmt.Sprintf("%s; job %q goes on with the old program, as %s", u.why(), s.again.Name, s.again.ID), "weir describe "+u.next)
	}
	j := cmp.Or(s.again, s.next)
	u.c.say(fmt.Sprintf("upgraded: job %q has the program %s, and is %s", j.Name, u.program, stateLine(j)))
	return u.print(j)
}

// print writes the job that runs in the end to stdout.
func (u *upgrade) print(j *api.Job) error {
	if done, err := u.c.structured(j, []string{j.ID}); done {
		return err
	}
	fmt.Fprintln(u.c.stdout, j.ID)
	return nil
}

// detached ends the command after Ctrl-C.
func (u *upgrade) detached(step upgradeStep) error {
	if u.seen.blueGreen && u.seen.next != nil {
		u.c.say(fmt.Sprintf("detached before the switch; job %s follows the old one: type the same command again to go on", u.next))
	} else if step == upgradeCheck || step == upgradeStop || step == upgradeFollow {
		u.c.say(fmt.Sprintf("stopped; job %q runs on with its old program", u.seen.old.Name))
	} else {
		u.c.say(fmt.Sprintf("detached; job %s runs %s, and has no checkpoint yet. If it fails, nobody goes back to the old program: type the same command again to go on", u.next, u.program))
	}
	return &exitError{Exit: exitDetached}
}
