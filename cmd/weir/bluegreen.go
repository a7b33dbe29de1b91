package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/weirstream/weir/client/api"
)

// This file has the steps that only `weir upgrade --blue-green` has. The cluster makes the new job follow the old one, and switches
// when the old one is stopped for it. The command chooses the moment.

// mostTries is the number of tries among which identifyTry looks for the last.
const mostTries = 1000

// identifyTry is identify for a blue/green upgrade. A try that fails leaves the old job running, so the next needs another id.
func (u *upgrade) identifyTry(ctx context.Context, j *api.Job, jobs []*api.Job, key string) error {
	byID := map[string]*api.Job{}
	for _, o := range jobs {
		byID[o.ID] = o
	}
	try := func(old string, n int) string { return upgradeID(old, key, strconv.Itoa(n)) }
	last := func(old string) (n int) {
		for n = mostTries; n > 1 && byID[try(old, n)] == nil; n-- {
		}
		return n
	}
	old := j
	if f := j.Follows; f != nil && byID[f.Job] != nil && try(f.Job, last(f.Job)) == j.ID && (!api.Terminal(j.State) || !f.Switched) {
		old = byID[f.Job]
	}
	n := last(old.ID)
	u.setJobs(old, try(old.ID, n))
	step, err := u.look(ctx)
	if step == upgradeStays {
		u.setJobs(old, try(old.ID, n+1))
	}
	return err
}

// checkRoom returns an error if the new job can't run beside the old one.
func (u *upgrade) checkRoom(ctx context.Context) error {
	old := u.seen.old
	o, err := u.cl.Overview(ctx)
	if err != nil {
		return err
	}
	jobs, err := u.cl.Jobs(ctx)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(jobs, func(j *api.Job) bool { return j.Follows != nil && j.Follows.Job == old.ID && !api.Terminal(j.State) }); i >= 0 {
		return failure(exitConflict, "UPGRADE_RUNS", fmt.Sprintf("job %q is being upgraded already: job %s follows it", old.Name, jobs[i].ID), "to give that upgrade up:  weir cancel "+jobs[i].ID)
	}
	if o.SlotsAvailable < old.Parallelism {
		return failure(exitConflict, "NO_SLOTS", fmt.Sprintf("job %q runs on with its old program: the new one needs %s beside it, and the cluster has %d free",
			old.Name, counted(old.Parallelism, "slot"), o.SlotsAvailable), "start another TaskManager, or upgrade without --blue-green")
	}
	return nil
}

// catchUpLook is the pause between two looks at a round that has just begun. What the old job reads between the last round and its
// stop adds to the pause of the output.
const catchUpLook = 10 * time.Millisecond

// catchUp does one round: the old job takes a checkpoint, and the new one reaches it.
func (u *upgrade) catchUp(ctx context.Context) error {
	if u.limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, u.began.Add(u.limit))
		defer cancel()
	}
	begin := time.Now()
	id, err := u.checkpoint(ctx)
	if err != nil {
		return err
	}
	for {
		next, err := u.cl.Job(ctx, u.next)
		if err != nil || published(next) || api.Terminal(next.State) || programFailed(next) {
			return err
		}
		lag := time.Since(begin)
		if next.Follows.Checkpoint >= id {
			if u.seen.caughtUp = u.rounds.caughtUp(time.Since(u.began), lag); u.seen.caughtUp {
				u.c.say(fmt.Sprintf("caught up: job %s is %v behind, at checkpoint %d of the old job", u.next, lag.Round(time.Millisecond), id))
			}
			return nil
		}
		<-time.After(min(max(catchUpLook, lag/10), lookFirst))
	}
}
