package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/exit"
)

func (c *cli) taskManagersCommand() *cobra.Command {
	return &cobra.Command{
		Use: "taskmanagers", Aliases: []string{"tm"}, Short: "List TaskManagers, and whether they get subtasks", Args: exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := c.connect()
			if err != nil {
				return err
			}
			all, err := cl.TaskManagers(cmd.Context())
			if err != nil {
				return err
			}
			return c.taskManagers(all)
		},
	}
}

func (c *cli) taskManagers(all []api.TaskManager) error {
	var names []string
	rows := [][]string{{"ID", "HOST", "SLOTS", "FREE", "WORKERS", "STANDING", "VERSION"}}
	for _, t := range all {
		names = append(names, t.ID)
		rows = append(rows, []string{t.ID, t.Host, strconv.Itoa(t.SlotsTotal), strconv.Itoa(t.SlotsFree), strconv.Itoa(len(t.Workers)), t.Standing, orDash(t.Version)})
	}
	if done, err := c.structured(all, names); done {
		return err
	}
	c.table(rows)
	return nil
}

func (c *cli) drainCommand() *cobra.Command {
	var undo, detach bool
	var timeout, reason string
	cmd := &cobra.Command{
		Use: "drain TASKMANAGER", Short: "Move all subtasks off a TaskManager, so that it can be stopped",
		Long: `Move all subtasks off a TaskManager, so that it can be stopped. It gets no new ones.
Those that it has run on until there are free slots elsewhere; then their jobs take a checkpoint and
continue there, within a second. The command waits until nothing runs on the TaskManager any more. If
slots are missing, it says how many.

The TaskManager stays drained until its process ends, or until --undo.

TASKMANAGER is an id, the beginning of one, or a host with only one TaskManager: its address, or
localhost for the host or pod on which the command runs.`,
		Example: "  weir cluster drain tm-5d41 && ssh worker-3 systemctl stop weir-taskmanager\n  weir cluster drain tm-5d41 --undo",
		Args:    exactArgs("TASKMANAGER"), ValidArgsFunction: c.completeTaskManagers,
		RunE: func(cmd *cobra.Command, args []string) error {
			limit, err := parseTimeout(timeout)
			if err != nil {
				return err
			}
			return c.drain(cmd.Context(), args[0], api.DrainRequest{Undo: undo, Reason: reason}, detach, limit)
		},
	}
	fl := cmd.Flags()
	fl.BoolVar(&undo, "undo", false, "give it subtasks again")
	fl.BoolVar(&detach, "detached", false, "do not wait until its subtasks have moved")
	fl.StringVar(&timeout, "timeout", "", `longest wait, such as "30s"; the TaskManager stays drained after it (default: no limit)`)
	fl.StringVar(&reason, "reason", "", "`text` to store as the reason")
	return cmd
}

func (c *cli) completeTaskManagers(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	var names []cobra.Completion
	if cl, err := c.connect(); err == nil && len(args) == 0 {
		all, err := cl.TaskManagers(cmd.Context())
		for _, t := range all {
			names = append(names, cobra.CompletionWithDesc(t.ID, t.Host))
		}
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// findTaskManager returns the TaskManager with this id, beginning of an id, or host.
func findTaskManager(all []api.TaskManager, ref string) (api.TaskManager, error) {
	var found []api.TaskManager
	for _, t := range all {
		switch {
		case t.ID == ref:
			return t, nil
		case t.Host == ref || ref == localhost && isOwnAddress(t.Host) || ref != "" && strings.HasPrefix(t.ID, ref):
			found = append(found, t)
		}
	}
	switch len(found) {
	case 1:
		return found[0], nil
	case 0:
		return api.TaskManager{}, failure(exitNotFound, "TASKMANAGER_NOT_FOUND", fmt.Sprintf("no TaskManager %q is registered", ref), "weir cluster taskmanagers")
	}
	return api.TaskManager{}, usage(fmt.Sprintf("%q names %d TaskManagers: %s, %s, …", ref, len(found), found[0].ID, found[1].ID), "weir cluster taskmanagers")
}

// localhost names the TaskManager of the host on which the command runs.
const localhost = "localhost"

// listWithOwn lists the TaskManagers, and waits a while for a leader that knows the one of this host. When a node is drained the leader may end,
// too, and the next one knows a TaskManager only after it has registered again.
func listWithOwn(ctx context.Context, cl *client.Client) ([]api.TaskManager, error) {
	const patience = 45 * time.Second // in an object store a lost leader is replaced after 15 s
	for end := time.Now().Add(patience); ; <-time.After(lookFirst) {
		all, err := cl.TaskManagers(ctx)
		_, missing := findTaskManager(all, localhost)
		if missing == nil || err != nil && !errors.Is(err, api.ErrUnavailable) || time.Now().After(end) {
			return all, err
		}
	}
}

// isOwnAddress reports whether host is the IP address of a network interface of this host.
func isOwnAddress(host string) bool {
	all, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(all, func(a net.Addr) bool {
		own, ok := a.(*net.IPNet)
		return ok && own.IP.Equal(net.ParseIP(host))
	})
}

func (c *cli) drain(ctx context.Context, ref string, r api.DrainRequest, detach bool, limit time.Duration) error {
	ctx, stop := attached(ctx)
	defer stop()
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, limit, errTimeout)
		defer cancel()
	}
	cl, err := c.connect()
	if err != nil {
		return err
	}
	var tm api.TaskManager
	list := cl.TaskManagers
	if ref == localhost {
		list = func(ctx context.Context) ([]api.TaskManager, error) { return listWithOwn(ctx, cl) }
	}
	all, err := list(ctx)
	if err == nil {
		tm, err = findTaskManager(all, ref)
	}
	if err == nil {
		err = cl.Drain(ctx, tm.ID, r)
	}
	if err == nil {
		err = c.watchDrain(ctx, list, tm.ID, r.Undo || detach)
	}
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	switch {
	case errors.Is(err, errTimeout):
		return failure(exitTimeout, "TIMEOUT", fmt.Sprintf("%v passed and subtasks still run on %s; it stays drained", limit, ref),
			"weir cluster drain "+exit.Quote(ref), "weir cluster drain "+exit.Quote(ref)+" --undo")
	case errors.Is(err, context.Canceled):
		c.say(fmt.Sprintf("detached; the drain continues. Follow it:  weir cluster drain %s    undo it:  weir cluster drain %s --undo", ref, ref))
		return &exitError{Exit: exitDetached}
	}
	return err
}

// watchDrain waits until nothing runs on the TaskManager any more, and prints it. With once it does not wait.
func (c *cli) watchDrain(ctx context.Context, list func(context.Context) ([]api.TaskManager, error), id string, once bool) error {
	said, pause := "", lookFirst
	for {
		all, err := list(ctx)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			return err // the client has already waited for a leader
		}
		now, room := api.TaskManager{ID: id, Standing: api.TaskManagerDrained, Workers: []api.Worker{}}, 0 // not in the list: its process has ended
		for _, t := range all {
			if t.ID == id {
				now = t
			} else if t.Standing == api.TaskManagerOpen {
				room += t.SlotsFree
			}
		}
		if once || now.Standing != api.TaskManagerDraining {
			return c.drained(now)
		}
		used := now.SlotsTotal - now.SlotsFree
		line := fmt.Sprintf("%s runs subtasks in %s; %s free elsewhere", id, counted(used, "slot"), counted(room, "slot"))
		if room < used {
			line += ": waiting. Start a TaskManager:  weir taskmanager --slots N    or use fewer slots:  weir rescale JOB -p N"
		}
		if line != said {
			said = line
			c.say(line)
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		pause = min(pause*3/2, lookMost)
	}
}

func (c *cli) drained(t api.TaskManager) error {
	if done, err := c.structured(t, []string{t.ID}); done {
		return err
	}
	switch t.Standing {
	case api.TaskManagerDrained:
		c.say(fmt.Sprintf("TaskManager %s is drained: you can stop it", t.ID))
	case api.TaskManagerDraining:
		c.say(fmt.Sprintf("TaskManager %s gets no new subtasks; those that it has move when there are free slots elsewhere", t.ID))
	default:
		c.say(fmt.Sprintf("TaskManager %s gets subtasks again", t.ID))
	}
	return nil
}

func (c *cli) blocklistCommand() *cobra.Command {
	return &cobra.Command{
		Use: "blocklist", Short: "List hosts that get no subtasks because they failed repeatedly",
		Long: `List hosts on which processes were lost repeatedly. They get subtasks only if there is no other place. The
settings jobmanager.blocklist.* say when a host is blocked, and for how long: see weir config list.`,
		Args: exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := c.connect()
			if err != nil {
				return err
			}
			all, err := cl.Blocklist(cmd.Context())
			if err != nil {
				return err
			}
			var names []string
			rows := [][]string{{"HOST", "SINCE (UTC)", "UNTIL", ""}}
			for _, h := range all {
				names = append(names, h.Host)
				rows = append(rows, []string{h.Host, h.Since.UTC().Format("2006-01-02 15:04:05"), h.Until.UTC().Format("15:04:05"), h.Reason})
			}
			if done, err := c.structured(all, names); done {
				return err
			}
			c.table(rows)
			return nil
		},
	}
}

func (c *cli) unblockCommand() *cobra.Command {
	return &cobra.Command{
		Use: "unblock HOST", Short: "Remove a host from the blocklist", Args: exactArgs("HOST"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := c.connect()
			if err == nil {
				err = cl.Unblock(cmd.Context(), args[0])
			}
			if err == nil {
				c.say(fmt.Sprintf("host %s gets subtasks again", args[0]))
			}
			return err
		},
	}
}
