package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
)

func (c *cli) listCommand() *cobra.Command {
	var running, scheduled, all, names bool
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List jobs, newest first", Args: exactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := c.connect()
			if err != nil {
				return err
			}
			if names {
				return c.listInstalled(cmd.Context(), cl)
			}
			jobs, err := cl.Jobs(cmd.Context())
			if err != nil {
				return err
			}
			return c.printJobs(jobs, func(j *api.Job) bool {
				return all || !running && !scheduled || running && !api.Terminal(j.State) || scheduled &&
					j.State == api.StateCreated
			})
		},
	}
	cmd.Flags().BoolVarP(&running, "running", "r", false, "list only jobs that have not ended")
	cmd.Flags().BoolVarP(&scheduled, "scheduled", "s", false, "list only jobs that wait for their first slots")
	cmd.Flags().BoolVarP(&all, "all", "a", false, "list all jobs (default)")
	cmd.Flags().BoolVar(&names, "installed", false, "list the names of weir upgrade --install instead")
	return cmd
}

// printJobs prints the jobs for which include returns true.
func (c *cli) printJobs(jobs []*api.Job, include func(*api.Job) bool) error {
	shown, names := []*api.Job{}, []string{}
	for _, j := range jobs {
		if include(j) {
			shown, names = append(shown, j), append(names, j.ID)
		}
	}
	if done, err := c.printStructured(shown, names); done {
		return err
	}
	if len(shown) == 0 {
		c.say("no jobs; " + advice.Help("run").For("how to start one").String())
		return nil
	}
	rows := [][]string{{"ID", "NAME", "STATE", "DURATION", "PARALLELISM", "RESTARTS", "CHECKPOINT", "SIZE"}}
	if c.output == "wide" {
		rows[0] = append(rows[0], "SUBMITTED", "PATH", "LAST FAILURE")
	}
	for _, j := range shown {
		r := []string{
			j.ID, j.Name, j.State, formatMillis(j.DurationMS), strconv.Itoa(j.Parallelism),
			strconv.Itoa(j.Restarts), "-", "-",
		}
		path, failure := "-", "-"
		if cp := j.LastCheckpoint; cp != nil {
			r[6], r[7], path = strconv.FormatUint(cp.ID, 10), config.FormatSize(cp.Bytes), orDash(cp.Path)
		}
		if f := j.LastFailure; f != nil {
			failure = failureLine(f)
		}
		if c.output == "wide" {
			r = append(r, formatTime(j.SubmittedAt), path, failure)
		}
		rows = append(rows, r)
	}
	c.printTable(rows)
	for _, j := range shown {
		describe := advice.Describe(j.ID)
		if j.Poison != nil && !api.Terminal(j.State) {
			c.say(describe.For(fmt.Sprintf("job %q fails at a poison record", j.Name)).String())
		}
		if j.Held {
			c.say(describe.For(fmt.Sprintf("job %q is held, because the storage folder has another location", j.Name)).String())
		}
		if j.Outdated {
			c.say(fmt.Sprintf("job %q does not run: %s", j.Name, outdatedLine(j)))
		}
		if j.Integrity != nil && j.Integrity.Alert != "" {
			c.say(describe.For(fmt.Sprintf("ALERT: the checkpoint of job %q is damaged; do not cancel it", j.Name)).String())
		}
	}
	return nil
}

// listInstalled implements `weir list --installed`. It prints the lineages (chains of jobs that
// continue each other) that `weir upgrade --install` has given a name.
func (c *cli) listInstalled(ctx context.Context, cl *client.Client) error {
	all, err := cl.Lineages(ctx)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(l api.Lineage) bool { return l.Name == "" })
	slices.SortFunc(all, func(a, b api.Lineage) int { return cmp.Compare(a.Name, b.Name) })
	names, rows := []string{}, [][]string{{"NAME", "JOB", "ENDED", "LAST STATE"}}
	for _, l := range all {
		names, rows = append(names, l.Name), append(rows, []string{l.Name, l.Job, orDash(l.State), orDash(l.Snapshot)})
	}
	if done, err := c.printStructured(all, names); done {
		return err
	}
	if len(all) == 0 {
		c.say("nothing is installed")
		return nil
	}
	c.printTable(rows)
	return nil
}
