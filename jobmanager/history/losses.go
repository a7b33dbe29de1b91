package history

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/stats"
	"github.com/weirstream/weir/jobmanager/execgraph"
)

// addLosses adds the losses that an attempt has last reported to those of its vertex.
func addLosses(all []api.Loss, x execgraph.Execution, recent *stats.Recent) []api.Loss {
	if recent == nil {
		return all
	}
	s, ok := recent.Subtask(x.Subtask, x.Attempt)
	if !ok {
		return all
	}
	add := func(l api.Loss) {
		i := slices.IndexFunc(all, func(o api.Loss) bool { return o.Cause == l.Cause && o.Source == l.Source })
		if i < 0 {
			all = append(all, l)
			return
		}
		if all[i].Records += l.Records; l.IdleSince != nil && l.IdleSince.Before(*all[i].IdleSince) {
			all[i].IdleSince = l.IdleSince
		}
	}
	for _, l := range s.Counters.IdleLosses {
		add(api.Loss{Cause: "idleness", Records: l.Records, Source: l.Source, IdleSince: new(time.UnixMilli(l.SinceMs).UTC())})
	}
	for _, c := range s.Counters.User {
		if c.Name == "weir.records-without-version" && c.Value > 0 {
			add(api.Loss{Cause: "no-version", Records: c.Value})
		}
	}
	return all
}

// explainLosses sets the text of each loss of v.
func explainLosses(v *api.Vertex) {
	for i, l := range v.Losses {
		if l.IdleSince == nil {
			v.Losses[i].Text = fmt.Sprintf("%q has dropped %d records whose key had no version at their time; "+
				"keep them with ApplyLeft", v.UID, l.Records)
			continue
		}
		v.Losses[i].Text = fmt.Sprintf("%d of the late records of %q came from source %q after it, or a split of it, "+
			"was idle, with nothing to read since %s; give its EventTime a longer weir.Idleness, or weir.Idleness(0)",
			l.Records, v.UID, l.Source, l.IdleSince.Format(time.RFC3339))
	}
}
