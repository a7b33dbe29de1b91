package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/buildflags"
	"github.com/weirstream/weir/internal/config"
	"github.com/weirstream/weir/internal/jobbinary"
)

// `weir upgrade --install` gives its jobs two settings. The name is passed on to each job that goes on from one of them,
// whoever starts it. The revision tells whether a job already is what the command asks for.

// installMode is the value of --mode.
type installMode string

const (
	modeSavepoint installMode = "savepoint"
	modeLastState installMode = "last-state"
	modeStateless installMode = "stateless"
)

// check refuses flags that do not go together, and sets the default mode.
func (how *upgradeFlags) check(f runFlags) error {
	if !how.install {
		if how.mode != "" || f.restore.path != "" {
			return usage("--mode and -s need --install")
		}
		return nil
	}
	how.mode = cmp.Or(how.mode, modeSavepoint)
	if all := []string{string(modeSavepoint), string(modeLastState), string(modeStateless)}; !slices.Contains(all, string(how.mode)) {
		return unknownValue("--mode", string(how.mode), all)
	}
	if how.mode == modeStateless && how.blueGreen {
		return usage("--mode stateless and --blue-green contradict each other: the new job would follow the old one's state")
	}
	return nil
}

// imageJobs is the folder of job programs in a container image.
const imageJobs = "/opt/weir/jobs"

// programOfImage returns target, or for imageJobs the only program there.
func programOfImage(target string) (string, error) {
	if target != imageJobs {
		return target, nil
	}
	all, err := filepath.Glob(imageJobs + "/*")
	switch {
	case err != nil || len(all) == 0:
		return "", failure(exitUsage, "NO_BINARY", "this image has no job program in "+imageJobs, "build one that has:  make image IMAGE=NAME JOBS=PROGRAM")
	case len(all) > 1:
		return "", failure(exitUsage, "NO_BINARY", "this image has several job programs; name one of them", all...)
	}
	return all[0], nil
}

// revisionOf returns the digest of all that only a new job can change.
func revisionOf(binary []byte, args []string, settings map[string]string) string {
	settings = maps.Clone(settings)
	delete(settings, config.Parallelism.Key)
	return upgradeID(fmt.Sprintf("%x %q %q", sha256.Sum256(binary), args, settings))
}

// install has the cluster run program p under a name.
func (u *upgrade) install(ctx context.Context, name string, p jobbinary.Program, first restoreFlags) error {
	if name == "" {
		return usage("the name of the job is empty")
	}
	binary, err := os.ReadFile(p.Binary)
	if err != nil {
		return fmt.Errorf("read program: %w", err)
	}
	r := &u.request
	revision := revisionOf(binary, r.Args, r.Settings)
	r.Settings[config.InstallName.Key], r.Settings[config.InstallRevision.Key] = name, revision
	r.Args = append([]string{}, r.Args...) // nil would be those of the old job
	jobs, err := u.cl.Jobs(ctx)
	if err != nil {
		return err
	}
	j, follower := client.Installed(jobs, name)
	if j == nil {
		return u.submit(ctx, client.NewID(), p, first) // an id made from the name would be the same in other clusters
	}
	if follower != nil && (!r.Follow || follower.Settings[config.InstallRevision.Key] != revision) {
		if err := u.cancel(ctx, follower.ID); err != nil { // of an upgrade that was given up
			return err
		}
		follower = nil
	}
	same := j.Settings[config.InstallRevision.Key] == revision
	if api.Terminal(j.State) {
		return u.installAfter(ctx, j, same, p, first)
	}
	if same {
		return u.installAgain(ctx, j, jobs)
	}
	if r.Follow && follower == nil { // both jobs need the same parallelism
		if err := u.rescale(ctx, j); err != nil {
			return err
		}
	}
	if u.mode == modeStateless {
		r.WithoutState, r.Restore = true, api.Restore{}
	}
	return u.replace(ctx, j, p)
}

// installAgain is install for a job that runs and has the revision. If an earlier call was interrupted before the job's first
// checkpoint, this one waits for it, and goes back to the old program if there is none.
func (u *upgrade) installAgain(ctx context.Context, j *api.Job, jobs []*api.Job) error {
	if i := slices.IndexFunc(jobs, func(old *api.Job) bool { return upgradeID(old.ID, j.Settings[config.InstallRevision.Key]) == j.ID }); i >= 0 && !published(j) {
		u.request.Follow = false
		u.setJobs(jobs[i], j.ID)
		if err := u.run(ctx); err != nil {
			return err
		}
		return u.rescale(ctx, cmp.Or(u.seen.again, u.seen.next))
	}
	if err := u.rescale(ctx, j); err != nil {
		return err
	}
	u.c.say(fmt.Sprintf("unchanged: job %s has this program, these arguments and these settings", j.ID))
	return u.print(j)
}

// installAfter is install for a job that has ended.
func (u *upgrade) installAfter(ctx context.Context, j *api.Job, same bool, p jobbinary.Program, first restoreFlags) error {
	left, err := u.cl.CheckStart(ctx, j.ID, api.StartRequest{})
	finished := err == nil && left.From == "" && j.State == api.StateFinished
	switch {
	case errors.Is(err, api.ErrUnavailable):
		return err
	case finished && same:
		u.c.say(fmt.Sprintf("unchanged: job %s has run this program to the end of its input", j.ID))
		return u.print(j)
	case finished, u.mode == modeStateless && (!same || err != nil):
		return u.submit(ctx, upgradeID(j.ID, "anew"), p, restoreFlags{})
	case err != nil:
		return err
	case first.path != "" && string(first.path) != left.From:
		u.c.say(fmt.Sprintf("notice: %s is not used, because the program goes on from job %s", first.path, j.ID))
	}
	u.request.Follow = false // there is nothing to run beside
	return u.replace(ctx, j, p)
}

// submit starts the program as a job that goes on from no other one.
func (u *upgrade) submit(ctx context.Context, id string, p jobbinary.Program, from restoreFlags) error {
	if from.path == "" {
		from = restoreFlags{} // -n and --map-uid are for later upgrades
	}
	restore, err := from.request()
	if err != nil {
		return err
	}
	c := u.c
	plan, encoded, err := p.Plan(ctx, u.request.Args, c.environ, c.stderr, c.say)
	if err != nil {
		return c.stopped(ctx, err)
	}
	if plan == nil {
		return usage(u.program + " makes no job with these arguments")
	}
	if err := cmp.Or(c.checkPlan(plan, u.request.Settings), checkMapped(plan, restore)); err != nil {
		return err
	}
	return c.submit(ctx, u.cl, runFlags{detached: true}, client.Submission{
		ID: id, Binary: p.Binary, Plan: encoded, Settings: u.request.Settings, Restore: restore, ClientVersion: buildflags.Version(), GOARCH: p.Arch,
	}, plan)
}

// rescale gives a job the parallelism of -p, now or when the slots have come. A job that has it is left as it is.
func (u *upgrade) rescale(ctx context.Context, j *api.Job) error {
	typed := u.request.Settings[config.Parallelism.Key]
	if typed == "" || api.Terminal(j.State) {
		return nil
	}
	n, err := strconv.Atoi(typed)
	if err != nil {
		return fmt.Errorf("read parallelism: %w", err)
	}
	op, err := u.cl.Rescale(ctx, j.ID, api.RescaleRequest{Parallelism: n, Fewer: true})
	if err == nil {
		_, err = u.cl.Watch(ctx, op, nil)
	}
	switch {
	case err == nil:
		u.c.say(fmt.Sprintf("parallelism: %d", n))
	case ctx.Err() == nil && !errors.Is(err, api.ErrInvalid): // another operation is under way, or the job has just restarted or ended
		return failure(exitUnavailable, "NOT_RESCALED", fmt.Sprintf("job %q is not rescaled: %s", j.Name, oneLine(err.Error())), "try again")
	}
	return err
}

// prepareInstall is the step upgradeCheck with --install.
func (u *upgrade) prepareInstall(ctx context.Context) error {
	limited, cancel := context.WithCancel(ctx)
	defer cancel()
	if u.limit > 0 {
		defer time.AfterFunc(u.limit, cancel).Stop()
	}
	if u.seen.blueGreen {
		u.awaitRoom(limited)
		if err := u.checkRoom(ctx); err != nil {
			return err
		}
	}
	old := u.seen.old
	if failing(old) && !u.seen.blueGreen && (u.mode != modeSavepoint || old.LastCheckpoint == nil) {
		return u.giveUpOld(ctx)
	}
	if failing(old) { // so that the user soon gets the hint
		defer time.AfterFunc(20*time.Second, cancel).Stop()
	}
	if _, err := u.checkpoint(limited); err != nil {
		return failure(exitUnavailable, "NO_CHECKPOINT", fmt.Sprintf("job %q keeps its old program, because it completes no checkpoint", old.Name), "weir describe "+old.ID,
			"try again; a job that fails again and again is replaced in the mode last-state, without blue/green")
	}
	if err := u.check(ctx); err != nil || u.mode != modeSavepoint {
		return err
	}
	u.seen.checked = false // no stop without the savepoint
	op, err := u.cl.Savepoint(ctx, old.ID, api.SavepointRequest{})
	if err != nil {
		return err
	}
	result, err := u.cl.Watch(ctx, op, nil)
	if err == nil {
		u.seen.checked = true
		u.c.say("savepoint: " + result.Location)
	}
	return err
}

// failing reports whether a subtask of the job has failed since its last checkpoint.
func failing(j *api.Job) bool {
	return programFailed(j) && (j.LastCheckpoint == nil || j.LastFailure.Time.After(j.LastCheckpoint.TriggeredAt))
}

// giveUpOld cancels an old job that can't be stopped, if the new program can go on from its last checkpoint.
func (u *upgrade) giveUpOld(ctx context.Context) error {
	old := u.seen.old
	if old.LastCheckpoint != nil {
		if key := config.CheckpointRetention.Key; old.Settings[key] == "DELETE_ON_CANCELLATION" && u.mode != modeStateless {
			return failure(exitConflict, "NO_STATE_LEFT", fmt.Sprintf("job %q fails, and to cancel it would delete its state: it has %s=%s", old.Name, key, old.Settings[key]),
				"start another job from a copy:  weir snapshot copy "+old.LastCheckpoint.Path+" FOLDER")
		}
		if err := u.check(ctx); err != nil {
			return err
		}
		u.seen.checked = false // if the job is not cancelled, it is not to be stopped either
	}
	return u.cancel(context.WithoutCancel(ctx), old.ID)
}

// awaitRoom waits for the slots of a second job, which a deployment tool is bringing.
func (u *upgrade) awaitRoom(ctx context.Context) {
	for {
		if o, err := u.cl.Overview(ctx); err != nil || o.SlotsAvailable >= u.seen.old.Parallelism {
			return // checkRoom reports errors
		}
		select {
		case <-time.After(lookMost):
		case <-ctx.Done():
			return
		}
	}
}
