package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

func (c *cli) blocklistCommand() *cobra.Command {
	return &cobra.Command{
		Use: "blocklist", Short: "List hosts that get no subtasks because they failed repeatedly",
		Long: `List hosts on which processes were lost repeatedly, and hosts that one job has left because it failed
there. They get subtasks only if there is no other place.
The settings jobmanager.blocklist.* say when a host is blocked, and for how long: see weir config list.`,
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
				switch {
				case h.Peer != "":
					h.Reason = fmt.Sprintf("only for job %s, together with %s: %s", h.Job, h.Peer, h.Reason)
				case h.Job != "":
					h.Reason = fmt.Sprintf("only for job %s: %s", h.Job, h.Reason)
				}
				rows = append(rows, []string{
					h.Host, h.Since.UTC().Format("2006-01-02 15:04:05"), h.Until.UTC().Format("15:04:05"), h.Reason,
				})
			}
			if done, err := c.printStructured(all, names); done {
				return err
			}
			c.printTable(rows)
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
