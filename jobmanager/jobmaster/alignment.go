package jobmaster

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream/watermark"
)

// timeAlignment implements watermark alignment: it tracks the lowest watermark in each group of
// aligned sources.
type timeAlignment struct {
	groups   map[string]int64              // lowest watermark of each group, as last sent
	notified map[job.SubtaskID]job.Attempt // the sources that were sent these watermarks
}

// alignMessage is a message to the aligned sources on one TaskManager.
type alignMessage struct {
	TaskManager string
	Align       *weirpb.AlignTime
}

// update computes the lowest watermark of each alignment group from the subtasks' latest reports.
// If a watermark or the set of sources has changed, it returns messages for all aligned sources.
// The function current must return the current attempt of a subtask.
func (w *timeAlignment) update(
	reports map[job.SubtaskID]*weirpb.Counters, current func(job.SubtaskID) (execgraph.Execution, bool),
) []alignMessage {
	groups, sources := map[string]int64{}, map[job.SubtaskID]job.Attempt{}
	type place struct {
		taskManager string
		incarnation job.Incarnation
	}
	places := map[place]bool{}
	for s, r := range reports {
		x, ok := current(s)
		if !ok || r.TimeGroup == "" || (job.Attempt{Epoch: r.Epoch, N: r.Attempt}) != x.Attempt {
			continue
		}
		sources[s] = x.Attempt
		places[place{x.TaskManager, x.Incarnation}] = true
		// An idle source, or one without a watermark, does not hold back other sources.
		at := watermark.Max
		if r.Watermark != nil && !r.TimeIdle {
			at = *r.Watermark
		}
		if lowest, ok := groups[r.TimeGroup]; !ok || at < lowest {
			groups[r.TimeGroup] = at
		}
	}
	if maps.Equal(groups, w.groups) && maps.Equal(sources, w.notified) {
		return nil
	}
	w.groups, w.notified = groups, sources
	var all []*weirpb.TimeGroup
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		all = append(all, &weirpb.TimeGroup{Name: name, Watermark: groups[name]})
	}
	var messages []alignMessage
	for p := range places {
		messages = append(messages, alignMessage{
			p.taskManager, &weirpb.AlignTime{Incarnation: uint64(p.incarnation), Groups: all},
		})
	}
	slices.SortFunc(messages, func(a, b alignMessage) int {
		return cmp.Or(cmp.Compare(a.TaskManager, b.TaskManager), cmp.Compare(a.Align.Incarnation, b.Align.Incarnation))
	})
	return messages
}
