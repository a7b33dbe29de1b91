package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/internal/base/advice"
)

func (c *cli) uninstallCommand() *cobra.Command {
	return &cobra.Command{
		Use: "uninstall NAME", Short: "Remove a name that weir upgrade --install created",
		Long: `Remove a name that weir upgrade --install created. Its job must have ended. The next installation under this name
starts without state. No savepoint or checkpoint is deleted. weir list --installed shows the names.`,
		Args: exactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := c.connect()
			if err != nil {
				return err
			}
			l, err := findInstalled(cmd.Context(), cl, args[0])
			if err != nil || l == nil {
				return cmp.Or(err, failure(exitNotFound, "NOT_INSTALLED",
					fmt.Sprintf("nothing is installed under the name %q", args[0]), advice.ListInstalled().String()))
			}
			if err := cl.Uninstall(cmd.Context(), l.ID); err != nil {
				return err
			}
			line := fmt.Sprintf("uninstalled: %q", l.Name)
			if l.Snapshot != "" {
				line += "; its last state stays in " + l.Snapshot
			}
			c.say(line)
			return nil
		},
	}
}
