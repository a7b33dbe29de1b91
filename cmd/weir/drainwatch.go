package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// drainWatch follows the drain of a TaskManager.
type drainWatch struct {
	c     *cli
	cl    *client.Client
	ref   string   // the TaskManager as the user has named it
	jobs  []string // ids of the jobs that have run there
	waits waitReporter
}

// run polls until no subtask runs on the TaskManager and their state has arrived on their new hosts, and
// then prints the TaskManager's state. If once is true, it prints the current state without waiting.
func (w *drainWatch) run(ctx context.Context, tm api.TaskManager, once bool) error {
	for poll, lastMessage := pollBackoff(), ""; ; {
		for _, worker := range tm.Workers {
			if !worker.OnlyCopies && !slices.Contains(w.jobs, worker.JobID) {
				w.jobs = append(w.jobs, worker.JobID)
			}
		}
		all, err := w.c.awaitTaskManager(ctx, w.cl, w.ref)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err // the client has already retried while there was no leader
		}
		var room int
		switch tm, room = findDrained(all, tm.ID); {
		case once:
			return w.c.printDrainState(tm)
		case tm.Standing == api.TaskManagerDrained:
			return w.awaitState(ctx, tm)
		case tm.Standing != api.TaskManagerDraining:
			return failure(exitConflict, "DRAIN_UNDONE",
				fmt.Sprintf("the drain of %s was undone; it gets subtasks again, so do not stop it", tm.ID))
		}
		used := tm.SlotsTotal - tm.SlotsFree
		line := fmt.Sprintf("%s runs subtasks in %s; %s free elsewhere", tm.ID, plural(used, "slot"), plural(room, "slot"))
		if room < used {
			line += ": waiting. Lower the parallelism of a job, or " + advice.StartTaskManager().String()
		}
		// A job that is moving has its next slots, which are not free any more.
		if !w.moves(ctx) && line != lastMessage {
			lastMessage = line
			w.c.say(line)
		}
		if err := poll.Wait(ctx); err != nil {
			return err
		}
	}
}

// findDrained returns the TaskManager with the given id, and the free slots of those that get subtasks. One
// that is not in the list has exited, which counts as drained.
func findDrained(all []api.TaskManager, id string) (tm api.TaskManager, room int) {
	tm = api.TaskManager{ID: id, Standing: api.TaskManagerDrained, Workers: []api.Worker{}}
	for _, t := range all {
		if t.ID == id {
			tm = t
		} else if t.Standing == api.TaskManagerOpen {
			room += t.SlotsFree
		}
	}
	return tm, room
}

// find returns the first job for which matches holds, and reports its fetch. It returns nil if there is
// none. Nothing is known yet about a job that a new leader is taking over, so that one matches too.
func (w *drainWatch) find(ctx context.Context, matches func(*api.Fetch) bool) *api.Job {
	for _, id := range w.jobs {
		j, err := w.cl.Job(ctx, id)
		if err == nil && (j.Fetch != nil && matches(j.Fetch) || j.State == "RECONCILING") {
			w.waits.reportFetch(j.Fetch)
			return j
		}
	}
	return nil
}

// moves reports whether a job is on its way to other hosts.
func (w *drainWatch) moves(ctx context.Context) bool {
	return w.find(ctx, func(f *api.Fetch) bool { return !f.Deployed || f.RemainingBytes == 0 }) != nil
}

// awaitState waits until the jobs that have left tm have downloaded their state. Otherwise the next drain of
// a rolling restart would move a job that is still slow.
func (w *drainWatch) awaitState(ctx context.Context, tm api.TaskManager) error {
	var last *api.Job
	for poll := pollBackoff(); ctx.Err() == nil; _ = poll.Wait(ctx) {
		if j := w.find(ctx, func(f *api.Fetch) bool { return f.Deployed }); j != nil {
			last = j
		} else if ctx.Err() == nil {
			return w.c.printDrainState(tm)
		}
	}
	if cause := context.Cause(ctx); !errors.Is(cause, errTimeout) {
		return cause
	}
	if last != nil && last.Fetch != nil {
		text := cmp.Or(last.Fetch.Text, "The subtasks of the job are starting.")
		w.c.say(fmt.Sprintf("warning: the state of job %q has not arrived within --timeout. %s", last.Name, printable(text)))
		w.c.say(advice.Describe(last.ID).For("to see what remains").String())
	}
	return w.c.printDrainState(tm)
}

// printDrainState prints whether the TaskManager is drained, draining, or open for new subtasks.
func (c *cli) printDrainState(t api.TaskManager) error {
	if done, err := c.printStructured(t, []string{t.ID}); done {
		return err
	}
	switch t.Standing {
	case api.TaskManagerDrained:
		c.say(fmt.Sprintf("TaskManager %s is drained: you can stop it", t.ID))
	case api.TaskManagerDraining:
		c.say(fmt.Sprintf("TaskManager %s gets no new subtasks; its current ones move when there are free slots elsewhere", t.ID))
	default:
		c.say(fmt.Sprintf("TaskManager %s gets subtasks again", t.ID))
	}
	return nil
}
