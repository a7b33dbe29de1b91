package taskmanager

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
)

// blame adds to e whether the program has ended its worker, and the records that it was processing.
// It must be called before the worker's folder is removed.
func (w *worker) blame(e *weirpb.WorkerExited, exit Exit) {
	switch {
	case e.NeverStarted:
	case len(w.stuck) > 0:
		for _, s := range w.stuck {
			if work, _ := w.notesOf(keyOf(s)); work.Trace != "" {
				e.Records = append(e.Records, work.Record(metapb.FailedRecord_KIND_HANG, int(s.GetSubtask())))
			}
		}
	case e.OutOfMemory:
		e.Records = w.inWork(metapb.FailedRecord_KIND_OUT_OF_MEMORY)
	case w.reason == "" && !poison.HasShutDown(w.data): // neither the agent nor the runtime has ended it
		e.ByItself, e.Records = exit.ByItself, w.inWork(metapb.FailedRecord_KIND_EXIT)
	}
}

// inWork returns what all subtasks were processing. If several functions were running, each record
// may be innocent, so none keeps its source.
func (w *worker) inWork(kind metapb.FailedRecord_Kind) (all []*metapb.FailedRecord) {
	for _, s := range slices.SortedFunc(maps.Keys(w.statuses), func(a, b subtaskKey) int {
		return cmp.Or(cmp.Compare(a.vertex, b.vertex), cmp.Compare(a.subtask, b.subtask))
	}) {
		work, calls := w.notesOf(s)
		if work.Trace != "" {
			all = append(all, work.Record(kind, int(s.subtask)))
		}
		if calls != "" {
			all = append(all, poison.Work{UID: calls, Trace: "asynchronous calls were running"}.Record(kind, int(s.subtask)))
		}
	}
	for _, r := range all {
		if r.Source != nil && len(all) > 1 {
			r.Source, r.Untraced = nil, "other functions of the job were running when the process ended"
		}
	}
	return all
}

func (w *worker) notesOf(s subtaskKey) (work poison.Work, calls string) {
	work, calls, err := poison.ReadNotes(w.data, int(s.vertex), int(s.subtask))
	if err != nil {
		w.tm.log.Warn("the record that a subtask was processing is not known", "job", w.start.JobId, "cause", err)
	}
	return work, calls
}
