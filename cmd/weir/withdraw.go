package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// withdrawAll withdraws a job's operations of one kind.
type withdrawAll func(cl *client.Client, ctx context.Context, job string) (api.Withdrawn, error)

// addWithdraw adds the flag --withdraw to a command that starts an operation.
func (c *cli) addWithdraw(cmd *cobra.Command, f *operationFlags, all withdrawAll) {
	withdraw := cmd.Flags().Bool("withdraw", false,
		"give up each "+cmd.Name()+" in progress, or that of --trigger-id; the job continues")
	start := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*withdraw {
			return start(cmd, args)
		}
		for _, name := range []string{"detached", "timeout", "type", "dispose", "drain", "savepointPath"} {
			if cmd.Flags().Changed(name) {
				return usage("--withdraw can't be combined with --"+name, advice.Help(cmd.Name()).String())
			}
		}
		if f.trigger == "" && cmd.Flags().Changed("trigger-id") { // an unset variable must not select all
			return usage("--trigger-id is empty", advice.Help(cmd.Name()).String())
		}
		if err := exactArgs("JOB")(cmd, args); err != nil {
			return err
		}
		return c.withdraw(cmd.Context(), cmd.Name(), args[0], f.trigger, all)
	}
}

func (c *cli) withdraw(ctx context.Context, verb, ref, trigger string, all withdrawAll) error {
	cl, j, err := c.findJob(ctx, ref)
	if err != nil {
		return err
	}
	w := api.Withdrawn{RequestIDs: []string{trigger}}
	if trigger == "" {
		w, err = all(cl, ctx, j.ID)
	} else {
		verb = "operation" // the id alone selects it
		err = cl.Withdraw(ctx, j.ID, trigger)
	}
	if err != nil {
		return err
	}
	if len(w.RequestIDs) == 0 {
		c.say(fmt.Sprintf("job %q has no %s in progress", j.Name, verb))
	}
	for _, id := range w.RequestIDs {
		c.say(fmt.Sprintf("%s %s of job %q is withdrawn", verb, id, j.Name))
	}
	_, err = c.printStructured(w, w.RequestIDs)
	return err
}
