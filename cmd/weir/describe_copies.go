package main

import (
	"fmt"

	"github.com/weirstream/weir/client/api"
)

// shownHosts is the number of uncovered hosts that describe names for each reason. A limit for all
// reasons together could hide the one host that needs another remedy.
const shownHosts = 3

// copiesRows returns table rows that say whether standby copies cover the loss of each host.
func copiesRows(c *api.Copies) [][]string {
	if c == nil {
		return nil
	}
	rows := [][]string{{"copies", printable(c.Text)}}
	var reasons []string
	byReason := map[string][]api.UncoveredHost{}
	for _, h := range c.Uncovered {
		if byReason[h.Reason] == nil {
			reasons = append(reasons, h.Reason)
		}
		byReason[h.Reason] = append(byReason[h.Reason], h)
	}
	for _, reason := range reasons {
		hosts := byReason[reason]
		for _, h := range hosts[:min(len(hosts), shownHosts)] {
			rows = append(rows, []string{"not covered", printable(h.Text)})
		}
		if more := len(hosts) - shownHosts; more > 0 {
			rows = append(rows, []string{
				"not covered", fmt.Sprintf("%s for the same reason; -o yaml lists all", plural(more, "more host")),
			})
		}
	}
	return rows
}
