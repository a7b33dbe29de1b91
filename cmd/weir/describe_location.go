package main

import (
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// locationRows returns table rows that say whether a job is held, which other folders it needs, and
// where the values are that its start has dropped.
func locationRows(j *api.Job) (rows [][]string) {
	if j.Held {
		rows = append(rows, []string{"held", "the cluster's storage folder was copied, moved or given another high-availability.location, " +
			"and another cluster may publish the same results; " + advice.ReleaseHeld(j.ID).String()})
	}
	for _, folder := range j.Needs {
		rows = append(rows, []string{"needs", folder + ", outside its checkpoint folder"})
	}
	if k := j.KeptState; k != nil {
		for _, what := range k.Dropped {
			rows = append(rows, []string{"dropped", what})
		}
		rows = append(rows, []string{"kept", k.Text})
		for _, h := range k.Advice {
			rows = append(rows, []string{"", advice.Hint(h).String()})
		}
	}
	return rows
}
