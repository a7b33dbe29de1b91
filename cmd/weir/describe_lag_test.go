package main

import (
	"slices"
	"testing"

	"github.com/weirstream/weir/client/api"
)

func TestDescribeLag(t *testing.T) {
	j := &api.Job{State: api.StateRunning, Vertices: []api.Vertex{{UID: "shop", Subtasks: []api.Subtask{
		{State: api.StateRunning, Metrics: &api.Metrics{}},
		{State: api.StateRunning, Metrics: &api.Metrics{SourceLagMS: new(int64(2500))}},
		{State: api.StateFailed, Metrics: &api.Metrics{SourceLagMS: new(int64(9000))}},
	}}}}
	rows := slices.DeleteFunc(summaryRows(j, nil), func(row []string) bool { return row[0] != "lag" })
	if len(rows) != 1 || rows[0][1] != "source shop is 2.5 s behind its database" {
		t.Errorf("the rows are %q", rows)
	}
}
