package main

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client/api"
)

func (c *cli) queryCommand() *cobra.Command {
	return &cobra.Command{
		Use: "query JOB UID STATE KEY", Short: "Show the value of a running job's state for a key",
		Long: `Show the current keyed state of a running job for a key. UID is that of the operator. The program must
declare STATE with the option weir.Queryable. The state of a Fold or Reduce is "value", and that of a
table is "rows".

Write KEY as it is if it is a string, a number or a time (RFC 3339), and as JSON otherwise. If it begins
with a dash, write -- before it.`,
		Example: "  weir query orders totals sum ann\n  weir query orders by-place seen '{\"Shop\":7,\"Till\":2}' -o json\n  weir query orders balances cents -- -12",
		Args:    exactArgs("JOB", "UID", "STATE", "KEY"), ValidArgsFunction: c.completeJobs,
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, j, err := c.findJob(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			ref := j.ID
			if api.Terminal(j.State) && j.Upgrade != nil && !j.Upgrade.Ended() && args[0] == j.Name {
				ref = j.Name // the cluster finds the successor, or says that it has yet to start
			}
			v, err := cl.QueryState(cmd.Context(), ref, api.StateQuery{UID: args[1], State: args[2], Key: args[3]})
			if err != nil {
				return err
			}
			return c.printStateValue(v)
		},
	}
}

// printStateValue prints the result of a state query, with one line for each list element or map
// entry.
func (c *cli) printStateValue(v *api.StateValue) error {
	if done, err := c.printStructured(v, []string{v.State}); done {
		return err
	}
	switch v.Kind {
	case "list":
		var all []json.RawMessage
		if err := json.Unmarshal(v.Value, &all); err != nil {
			return fmt.Errorf("read the response: %w", err)
		}
		for _, e := range all {
			fmt.Fprintln(c.stdout, string(e))
		}
	case "map":
		var all []api.StateEntry
		if err := json.Unmarshal(v.Value, &all); err != nil {
			return fmt.Errorf("read the response: %w", err)
		}
		rows := [][]string{{"KEY", "VALUE"}}
		for _, e := range all {
			rows = append(rows, []string{string(e.Key), string(e.Value)})
		}
		c.printTable(rows)
	default:
		fmt.Fprintln(c.stdout, string(v.Value))
	}
	return nil
}
