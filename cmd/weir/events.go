package main

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
)

func (c *cli) eventsCommand() *cobra.Command {
	var after uint64
	cmd := &cobra.Command{
		Use: "events JOB", Short: "Show a job's history",
		Long: `Show a job's history: states, deployments, checkpoints, failures and requests. It is kept as long as the
ended job is (jobstore.expiration-time).`,
		Args: exactArgs("JOB"), ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, j, err := c.findJob(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			all := []api.Event{}
			for last := after; ; last = all[len(all)-1].Seq {
				more, err := cl.Events(cmd.Context(), j.ID, last)
				if err != nil {
					return err
				}
				if len(more) == 0 {
					return c.printEvents(all)
				}
				all = append(all, more...)
			}
		},
	}
	cmd.Flags().Uint64Var(&after, "after", 0, "show only events after this `number`")
	return cmd
}

func (c *cli) printEvents(all []api.Event) error {
	var names []string
	rows := [][]string{{"NUMBER", "TIME (UTC)", "EPOCH", "EVENT", "CHECKPOINT", "TOOK", "SIZE", ""}}
	for _, e := range all {
		names = append(names, strconv.FormatUint(e.Seq, 10))
		r := []string{
			names[len(names)-1], e.Time.UTC().Format("2006-01-02 15:04:05"), strconv.FormatUint(e.Epoch, 10),
			e.Type, "-", "-", "-", strings.TrimSpace(e.State + " " + firstLine(e.Text)),
		}
		if e.Checkpoint > 0 {
			r[4] = strconv.FormatUint(e.Checkpoint, 10)
		}
		if e.DurationMS > 0 {
			r[5] = formatMillis(e.DurationMS)
		}
		if e.Bytes > 0 {
			r[6] = config.FormatSize(e.Bytes)
		}
		rows = append(rows, r)
	}
	if done, err := c.printStructured(all, names); done {
		return err
	}
	c.printTable(rows)
	return nil
}
