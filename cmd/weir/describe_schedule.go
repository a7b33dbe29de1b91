package main

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
)

// scheduleRows returns table rows about the job's scheduled savepoints.
func scheduleRows(s *api.SavepointSchedule) [][]string {
	if s == nil {
		return nil
	}
	newest, next := "none yet", "in progress"
	if s.NewestAt != nil {
		newest = formatTime(*s.NewestAt) + " UTC, " + s.Newest
	}
	if s.NextAt != nil {
		next = formatTime(*s.NextAt) + " UTC"
	}
	rows := [][]string{
		{"scheduled savepoints", fmt.Sprintf("every %s, %d of %d kept, in %s",
			config.FormatDuration(time.Duration(s.IntervalMS)*time.Millisecond), s.Kept, s.Retention, s.Folder)},
		{"  newest", newest}, {"  next", next},
	}
	if s.Failure != "" {
		rows = append(rows, []string{"  last attempt", printable(firstLine(s.Failure))})
	}
	if s.Warning != "" {
		rows = append(rows, []string{"  warning", printable(s.Warning)})
	}
	return rows
}
