package jobmaster

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/jobmanager/preload"
)

// This file tells users whether the job's standby copies cover it.

// The values of api.UncoveredHost.Reason.
const (
	noHost     = "no-host"
	noDisk     = "no-disk"
	noFreeSlot = "no-free-slot"
	building   = "building"
	behind     = "behind"
)

// uncoveredReasons is in the order in which users have to remove the causes.
var uncoveredReasons = []string{noHost, noDisk, noFreeSlot, building, behind}

// precedes reports whether users should see the reason a instead of b. Each may be "" for none.
func precedes(a, b string) bool {
	return a != "" && (b == "" || slices.Index(uncoveredReasons, a) < slices.Index(uncoveredReasons, b))
}

// Each checkpoint makes a copy lack some files for a moment. It still counts as cover for maxCopyLag, or for
// maxMergeLag if it lacks more than a tenth of its state, as after a large merge.
const (
	maxCopyLag  = 30 * time.Second
	maxMergeLag = 5 * time.Second
)

// copies returns the state of the job's standby copies, or nil if the job has not asked for any.
func (m *Master) copies() *api.Copies {
	if !m.settings.StandbyCopies || m.state.Result != nil {
		return nil
	}
	view, g := &api.Copies{Uncovered: []api.UncoveredHost{}}, m.graph.Job()
	if g.KeyedSlots() == 0 || m.settings.AllInline {
		view.Text = "The job has no keyed state in files, so it needs no copies."
		return view
	}
	kept, byHost := m.core.Preloads.Copies(), map[string]api.UncoveredHost{}
	if m.graph.Copies().Graph != g { // they have the key groups of another parallelism
		kept = nil
	}
	kept = append(slices.Clone(kept), make([]preload.Copy, g.KeyedSlots()-len(kept))...)
	remaining, sizes, placed := m.core.Preloads.CopiesRemaining(), m.copySizes(kept), true
	addLostFiles(sizes, kept, remaining)
	for i, slot := range m.graph.Plan().Slots {
		reason, why := m.unplaced(i)
		if i < len(kept) {
			shown := m.copyView(i, kept[i], sizes[i].missing)
			view.Slots, view.BehindMS = append(view.Slots, shown), max(view.BehindMS, shown.BehindMS)
			if other, text := m.incomplete(i, kept[i], shown, sizes[i].all); precedes(other, reason) {
				reason, why = other, text
			}
		}
		switch host := m.o.Leader.Host(slot.TaskManager); {
		case host == "":
			placed = false
		case precedes(reason, byHost[host].Reason):
			byHost[host] = api.UncoveredHost{Host: host, Reason: reason, Text: fmt.Sprintf("The loss of %s would need a download: %s.", host, why)}
		}
	}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		view.Uncovered = append(view.Uncovered, byHost[host])
	}
	for _, bytes := range remaining {
		view.RemainingBytes += bytes
	}
	view.Text = summarizeCopies(view, placed)
	return view
}

// copySize has the bytes of the files of a slot in the newest checkpoint, and of those that are newer than its copy.
type copySize struct{ all, missing uint64 }

// copySizes returns the sizes for each of the copies. After a rescale they are estimates until the next checkpoint.
func (m *Master) copySizes(copies []preload.Copy) []copySize {
	sizes, g := make([]copySize, len(copies)), m.graph.Job()
	parallelism := map[string]int{}
	for _, v := range g.Vertices {
		if g.Keyed(v.ID) {
			parallelism[g.Head(v.ID).Uid] = v.Parallelism
		}
	}
	for _, op := range m.coord.NewestMetadata().GetOperators() {
		for i, s := range op.Subtasks {
			slot := i * parallelism[op.Uid] / len(op.Subtasks)
			for _, r := range s.Runs {
				if parallelism[op.Uid] == 0 || len(r.Files) == 0 {
					continue
				}
				sizes[slot].all += r.Bytes
				if had := copies[slot].Checkpoint; had == 0 || r.FirstAck > had {
					sizes[slot].missing += r.Bytes
				}
			}
		}
	}
	return sizes
}

// addLostFiles corrects sizes if a worker has more to download than the newer files of its copies, because
// files were deleted from its disk. Any of its copies may be the one that lacks them.
func addLostFiles(sizes []copySize, copies []preload.Copy, remaining map[string]uint64) {
	lost := maps.Clone(remaining)
	for i, c := range copies {
		lost[c.TaskManager] -= min(lost[c.TaskManager], sizes[i].missing)
	}
	for i, c := range copies {
		sizes[i].missing = min(sizes[i].all, sizes[i].missing+lost[c.TaskManager])
	}
}

func (m *Master) copyView(slot int, c preload.Copy, missing uint64) api.Copy {
	shown := api.Copy{
		Subtask: slot, TaskManager: c.TaskManager, Host: m.o.Leader.Host(c.TaskManager), Checkpoint: c.Checkpoint, LackingBytes: missing,
	}
	if w, ok := m.graph.WorkerOn(c.TaskManager); ok {
		shown.WorkerPID = int(w.PID)
	}
	if !c.LacksSince.IsZero() {
		shown.BehindMS = m.loop.Now().Sub(c.LacksSince).Milliseconds()
	}
	return shown
}

// unplaced returns why the subtasks of a slot have nowhere to go after the loss of their host, or "".
func (m *Master) unplaced(slot int) (reason, why string) {
	switch place, hasSlot := m.graph.CopyPlace(slot); {
	case place == "":
		return noHost, "no other host has a TaskManager for a copy; start one that is not drained, blocked or older than the program"
	case !hasSlot:
		return noFreeSlot, fmt.Sprintf("its copy is on %s, which has no free slot for it; start a spare TaskManager", m.o.Leader.Host(place))
	}
	return "", ""
}

// incomplete returns why the copy of a slot does not have enough of its state, or "". bytes is the size of
// that state.
func (m *Master) incomplete(slot int, c preload.Copy, shown api.Copy, bytes uint64) (reason, why string) {
	place, _ := m.graph.CopyPlace(slot)
	host, lag := m.o.Leader.Host(place), time.Duration(shown.BehindMS)*time.Millisecond
	var failure string
	if c.Failure != "" {
		failure = "; its last download has failed: " + c.Failure
	}
	switch {
	case m.coord.Newest().Pointer == nil:
		return building, "copies are made of checkpoints, and the job has completed none yet"
	case c.TaskManager != place || place == "":
		return building, fmt.Sprintf("its copy is going to be built on %s", host)
	case c.NoDisk:
		return noDisk, fmt.Sprintf("its copy needs %s on the disk of %s, beyond the fifth that stays free; add disk space or a spare host",
			config.FormatSize(bytes+bytes/2), host)
	case c.ID == 0 && (c.Checkpoint == 0 || lag > maxCopyLag):
		return building, fmt.Sprintf("the worker for its copy on %s has not started", host)
	case c.Checkpoint == 0:
		return building, fmt.Sprintf("its copy on %s is being built%s", host, failure)
	case lag > maxCopyLag, lag > maxMergeLag && shown.LackingBytes > bytes/10:
		return behind, fmt.Sprintf("its copy on %s is %v behind, and lacks up to %s%s", host, lag.Round(time.Second),
			config.FormatSize(shown.LackingBytes), failure)
	}
	return "", ""
}

// summarizeCopies returns api.Copies.Text. placed is false if the job lacks slots.
func summarizeCopies(view *api.Copies, placed bool) string {
	text := "The job is covered against the loss of any one host"
	switch n := len(view.Uncovered); {
	case n == 1:
		text = "The job is not covered against the loss of 1 host"
	case n > 1:
		text = fmt.Sprintf("The job is not covered against the loss of %d hosts", n)
	case !placed:
		return "The job is not covered until it has its slots."
	}
	lag := (time.Duration(view.BehindMS) * time.Millisecond).Round(100 * time.Millisecond)
	switch {
	case !slices.ContainsFunc(view.Slots, func(c api.Copy) bool { return c.TaskManager != "" }):
		return text + "; it has no copies."
	case view.RemainingBytes > 0:
		return fmt.Sprintf("%s; its copies are up to %v behind, and have %s to download.", text, lag, config.FormatSize(view.RemainingBytes))
	case lag > 0:
		return fmt.Sprintf("%s; its copies are up to %v behind.", text, lag)
	case slices.ContainsFunc(view.Slots, func(c api.Copy) bool { return c.Checkpoint == 0 }):
		return text + "."
	}
	return text + "; its copies have the newest checkpoint."
}
