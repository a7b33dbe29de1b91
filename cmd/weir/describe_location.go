package main

import (
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
)

// locationRows returns table rows that say whether a job is held or outdated, which other folders it needs, and
// where the values are that its start has dropped.
func locationRows(j *api.Job) (rows [][]string) {
	const held = "the cluster's storage folder was copied, moved or given another high-availability.location, " +
		"and another cluster may publish the same results"
	if j.Held && j.Outdated {
		rows = append(rows, []string{"held", held})
	} else if j.Held {
		rows = append(rows, []string{"held", held + "; " + advice.ReleaseHeld(j.ID).String()})
	}
	if j.Outdated {
		rows = append(rows, []string{"outdated", outdatedLine(j)})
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

// outdatedLine says why an outdated job does not run, and ends with the command that continues it.
func outdatedLine(j *api.Job) string {
	state := "its state is kept"
	if j.LastCheckpoint == nil && j.StartedFrom == nil {
		state = "it has no checkpoint, so it will start from the beginning"
	}
	return "its program is too old for this cluster, and " + state + "; " + advice.ContinueRebuilt(j.ID, j.Held).String()
}
