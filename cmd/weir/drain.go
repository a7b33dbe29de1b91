package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// drainFlags holds the flags of `weir cluster drain`.
type drainFlags struct {
	undo, detach, noFetch bool
	reason                string
	limit                 time.Duration // --timeout; 0 means none
}

func (c *cli) drainCommand() *cobra.Command {
	var f drainFlags
	var timeout string
	cmd := &cobra.Command{
		Use: "drain TASKMANAGER", Short: "Move all subtasks off a TaskManager, so that it can be stopped",
		Long: `Move all subtasks off a TaskManager, so that it can be stopped. The TaskManager gets no new subtasks.
Its current ones keep running until there are free slots elsewhere, and until their state has been
fetched there. Then their jobs take a checkpoint and continue in those slots within a second. The fetch
ends in time for --timeout.

The command waits until the TaskManager is empty and the state has arrived, and reports if slots are
missing. If only state is missing after --timeout, it prints a warning and succeeds.

The TaskManager stays drained until its process exits, or until --undo.

TASKMANAGER is an id, a prefix of an id, or a host with only one TaskManager: its address, or localhost
for the host or pod where the command runs.`,
		Example: "  weir cluster drain tm-5d41 && ssh worker-3 systemctl stop weir-taskmanager\n  weir cluster drain tm-5d41 --undo",
		Args:    exactArgs("TASKMANAGER"), ValidArgsFunction: c.completeTaskManagers,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if f.limit, err = parseTimeout(timeout); err != nil {
				return err
			}
			return c.drain(cmd.Context(), args[0], f)
		},
	}
	fl := cmd.Flags()
	fl.BoolVar(&f.undo, "undo", false, "let the TaskManager receive subtasks again")
	fl.BoolVar(&f.detach, "detached", false, "do not wait until its subtasks have moved")
	fl.StringVar(&timeout, "timeout", "",
		`maximum time to wait, such as "30s"; the TaskManager stays drained after it (default: no limit)`)
	fl.StringVar(&f.reason, "reason", "", "`text` to store as the reason")
	addNoFetch(cmd, &f.noFetch)
	return cmd
}

// findTaskManager returns the TaskManager whose id, id prefix or host is ref. It returns an error
// unless exactly one TaskManager matches.
func findTaskManager(all []api.TaskManager, ref string) (api.TaskManager, error) {
	var found []api.TaskManager
	for _, t := range all {
		switch {
		case t.ID == ref:
			return t, nil
		case isNamed(t, ref):
			found = append(found, t)
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return api.TaskManager{}, failure(exitNotFound, "TASKMANAGER_NOT_FOUND",
			fmt.Sprintf("no TaskManager %q is registered", ref), advice.TaskManagers().String())
	}
	return api.TaskManager{}, usage(fmt.Sprintf("%q names %d TaskManagers: %s, %s, …", ref, len(found), found[0].ID,
		found[1].ID), advice.TaskManagers().String())
}

// localhost is the argument that selects the TaskManager on the host where the command runs.
const localhost = "localhost"

// awaitTaskManager lists the TaskManagers, and retries until the list includes ref or is complete.
// Draining a host may also stop the leading JobManager, and the next leader lists a TaskManager only
// after the TaskManager has registered again.
func (c *cli) awaitTaskManager(ctx context.Context, cl *client.Client, ref string) ([]api.TaskManager, error) {
	end := time.Now()
	if ref == localhost {
		// This must outlast a leader failover, which takes 15 s if the HA store is in an object store.
		end = end.Add(45 * time.Second)
	}
	// The list is complete if the same leader has reported, before and after it, that it awaits no
	// TaskManager.
	var before, after api.Leader
	for try, said := 0, false; ; try++ {
		all, err := cl.TaskManagers(ctx)
		if slices.ContainsFunc(all, func(t api.TaskManager) bool { return isNamed(t, ref) }) {
			return all, nil
		}
		if before = after; err == nil {
			after, err = cl.Takeover(ctx)
		}
		late := !time.Now().Before(end)
		switch {
		case err != nil && (late || !errors.Is(err, api.ErrUnavailable)):
			return nil, err
		case late && try > 0 && before.Epoch == after.Epoch && !before.AwaitsTaskManagers:
			return all, nil
		case after.AwaitsTaskManagers && !said:
			said = true
			c.say(fmt.Sprintf("the leader is new and knows no TaskManager %q; waiting for it to register", ref))
		}
		<-time.After(minPollInterval)
	}
}

// isNamed reports whether ref is the host of t or a prefix of its id.
func isNamed(t api.TaskManager, ref string) bool {
	return t.Host == ref || ref == localhost && isOwnAddress(t.Host) || ref != "" && strings.HasPrefix(t.ID, ref)
}

// isOwnAddress reports whether host is the IP address of a network interface of this host.
func isOwnAddress(host string) bool {
	all, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(all, func(a net.Addr) bool {
		own, ok := a.(*net.IPNet)
		return ok && own.IP.Equal(net.ParseIP(host))
	})
}

// drain implements `weir cluster drain`.
func (c *cli) drain(ctx context.Context, ref string, f drainFlags) error {
	ctx, stop := interruptible(ctx)
	defer stop()
	if f.limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, f.limit, errTimeout)
		defer cancel()
	}
	cl, err := c.connect()
	if err != nil {
		return err
	}
	var tm api.TaskManager
	all, err := c.awaitTaskManager(ctx, cl, ref)
	if err == nil {
		tm, err = findTaskManager(all, ref)
	}
	if err == nil {
		err = cl.Drain(ctx, tm.ID, api.DrainRequest{Undo: f.undo, Reason: f.reason, FetchTimeoutMS: fetchTimeoutMS(ctx, f.noFetch || f.undo)})
	}
	if err == nil {
		w := drainWatch{c: c, cl: cl, ref: ref, waits: waitReporter{c: c}}
		err = w.run(ctx, tm, f.undo || f.detach)
	}
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	hints := advice.Lines(advice.AwaitDrain(ref), advice.UndoDrain(ref))
	switch {
	case errors.Is(err, errTimeout):
		return failure(exitTimeout, "TIMEOUT",
			fmt.Sprintf("%v passed and subtasks still run on %s; it stays drained", f.limit, ref),
			hints...)
	case errors.Is(err, context.Canceled):
		c.say("detached; the drain continues")
		c.say(hints[0])
		c.say(hints[1])
		return &exitError{Exit: exitDetached}
	}
	return err
}
