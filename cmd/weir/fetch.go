package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirstream/weir/client/api"
)

// addNoFetch adds --no-fetch to a command that moves state to other hosts.
func addNoFetch(cmd *cobra.Command, value *bool) {
	cmd.Flags().BoolVar(value, "no-fetch", false, "move immediately, and download the state afterwards")
}

// fetchTimeoutMS returns the FetchTimeoutMS of a request whose command waits until the deadline of ctx.
func fetchTimeoutMS(ctx context.Context, noFetch bool) int64 {
	deadline, limited := ctx.Deadline()
	switch {
	case noFetch:
		return 0
	case !limited:
		return -1
	}
	return max(0, time.Until(deadline).Milliseconds())
}

// reportFetch prints how much state is on its way, if a message is due. A fetch whose size is not known
// yet may end in a moment, and is left out.
func (r *waitReporter) reportFetch(f *api.Fetch) {
	if f != nil && f.RemainingBytes > 0 && r.due() {
		r.reportedAt = time.Now()
		r.c.say("waiting: " + printable(f.Text))
	}
}

// fetchRows returns the row of `weir describe` for state that is on its way.
func fetchRows(j *api.Job) [][]string {
	if j.Fetch == nil || j.Fetch.Text == "" {
		return nil
	}
	return [][]string{{"fetching", printable(j.Fetch.Text)}}
}
