package main

import (
	"maps"
	"slices"

	"github.com/weirstream/weir/jobmanager/taskmanagers"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/stream"
)

// checkSnapshot checks a checkpoint when it completes. Every subtask's part must belong to this
// checkpoint and to a current attempt (I10). The counted and in-flight records must add up to those
// that the sources have read (I8).
func (w *world) checkSnapshot(id stream.CheckpointID, m *metapb.CheckpointMetadata) {
	read, counted := 0, 0
	for _, op := range m.Operators {
		for i, s := range op.Subtasks {
			who := w.store.witnessOf(s)
			if who == nil {
				w.fail("I10", "checkpoint %d has no ack of %s[%d]", id, op.Uid, i)
				return
			}
			for _, state := range s.OperatorStates {
				for _, e := range state.Entries {
					if v, ok := w.store.blobs[string(e)].(int); ok {
						source := sourceOf(who.execution.Subtask)
						w.checkSkipped(source, v)
						read += v - w.poisonBefore(source, v)
					}
				}
			}
			if who.id != id || !w.store.current(who.execution) || who.execution.Subtask.Index != i {
				w.fail("I10", "checkpoint %d of incarnation %d has for %s[%d] the ack of %v for %d",
					id, w.store.incarnation, op.Uid, i, who.execution, who.id)
			}
			counted += w.countedIn(s)
			if roleOf(who.execution.Subtask) == countVertex {
				for _, c := range s.ChannelStates {
					counted += len(w.store.rowsOf(c))
				}
			}
		}
	}
	if read != counted {
		w.fail("I8", "in checkpoint %d the sources have read %d records, %d are counted or in flight",
			id, read, counted)
	}
}

// countedIn returns the sum of the counts in a subtask's run list.
func (w *world) countedIn(s *metapb.SubtaskSnapshot) int {
	counts := map[int]int{}
	for _, run := range s.Runs {
		clip := stream.KeyGroupRange{First: stream.KeyGroup(run.FirstGroup), Last: stream.KeyGroup(run.LastGroup)}
		for _, f := range run.Files {
			content, _ := w.store.objects[f.Name].(map[int]int)
			for key, n := range content {
				if clip.Contains(groupOf(key)) {
					counts[key] = n
				}
			}
		}
	}
	sum := 0
	for _, n := range counts {
		sum += n
	}
	return sum
}

// checkOutput checks the committed output. It must contain each record once, and the counts 1 … n
// for each key.
func (w *world) checkOutput() {
	seen := map[[2]int]int{}
	counts := map[int]map[int]bool{}
	total := 0
	for _, name := range slices.Sorted(maps.Keys(w.output)) {
		for _, r := range w.output[name] {
			total++
			seen[[2]int{r.source, r.seq}]++
			if r.key != keyOf(r.source, r.seq) {
				w.fail("oracle", "record %v in %s has another key", r, name)
			}
			if counts[r.key] == nil {
				counts[r.key] = map[int]bool{}
			}
			if counts[r.key][r.count] {
				w.fail("oracle", "key %d has the count %d twice, the second time in %s", r.key, r.count, name)
			}
			counts[r.key][r.count] = true
		}
	}
	cancelled := w.store.result.GetState() != "FINISHED" // the output of a cancelled or failed job may be incomplete
	for source := range w.regions * sources {
		for seq := range w.records {
			want := 1
			// A source may have stopped before the record.
			if _, poisoned := w.poisonAt(source, seq); poisoned || !cancelled && seq >= w.ends[source] {
				want = 0
			}
			if n := seen[[2]int{source, seq}]; n > 1 || n != want && !cancelled {
				w.fail("oracle", "record %d of source %d is in the output %d times, not %d; the sources ended at %v",
					seq, source, n, want, w.ends)
			}
		}
	}
	if cancelled {
		clear(counts)
		total = w.total()
	}
	for key, c := range counts {
		for n := 1; n <= len(c); n++ {
			if !c[n] {
				w.fail("oracle", "key %d lacks the count %d of %d", key, n, len(c))
			}
		}
	}
	if total != w.total() {
		w.fail("oracle", "%d rows, not %d", total, w.total())
	}
	for _, trigger := range slices.Sorted(maps.Keys(w.store.operations)) {
		if o := w.store.operations[trigger]; o.State == metapb.Operation_STATE_IN_PROGRESS {
			w.fail("I11", "%v %s was accepted and has not ended", o.Kind, trigger)
		}
	}
}

// total returns the number of records that the sources emitted before they ended.
func (w *world) total() (n int) {
	for source, at := range w.ends {
		n += at - w.poisonBefore(source, at)
	}
	return n
}

// checkResults checks that the job's named result equals the number of records read.
func (w *world) checkResults(results []*metapb.Result, problem string) {
	if problem != "" || len(results) != 1 || results[0].GetSum() != uint64(w.total()) {
		w.fail("oracle", "result %v (%s), not records=%d", results, problem, w.total())
	}
}

// checkLeftOver checks I13 for an ended job that keeps its checkpoints. Unlisted objects are an
// error only in runs without faults, because a fault can leave objects that no leader knows of.
func (w *world) checkLeftOver() {
	left := w.store.leftOver()
	if w.faultFree && len(left) > 0 {
		w.fail("I13", "left over: %v", left)
	}
	for _, name := range left {
		if isMetadata(name) && w.faultFree {
			w.fail("I13", "left over: %s", name)
		}
	}
	if len(w.store.pointers) > w.retained && len(w.store.damages) == 0 {
		w.fail("I13", "%d pointers are left, %d are to be retained", len(w.store.pointers), w.retained)
	}
}

// checkSlots checks that a TaskManager does not run more than its slots allow (I32).
func (k *taskManager) checkSlots() {
	used := map[int]bool{}
	if k.worker != nil && k.worker.phase == ready {
		for _, s := range k.worker.subtasks {
			if !s.gone {
				used[s.execution.Subtask.Index] = true
			}
		}
	}
	if k.runsOther {
		used[-1] = true
	}
	if len(used) > k.w.slots {
		k.w.fail("I32", "%s has %d slots, and its subtasks need %d", k.name, k.w.slots, len(used))
	}
}

// checkGrant checks that a grant gives the job no additional slot on a drained TaskManager.
func (l *leader) checkGrant(g taskmanagers.Grant) {
	for _, name := range g.TaskManagers {
		if l.w.undrained[name] || !drained(l.w.store.exclusions, name) || l.epoch != l.w.store.epoch {
			continue
		}
		if now, before := count(g.TaskManagers, name), count(l.granted, name); now > before {
			l.w.fail("I32", "%s is drained, and the job gets %d slots there instead of %d", name, now, before)
		}
	}
}

func count(names []string, name string) (n int) {
	for _, other := range names {
		if other == name {
			n++
		}
	}
	return n
}

// checkPool checks that every slot is either free or assigned to exactly one job.
func (l *leader) checkPool() {
	for _, k := range l.w.hosts {
		n := l.pool.FreeOn(k.name)
		for _, has := range l.pool.On(k.name) {
			n += has
		}
		if l.sessions[k.name] != nil && n != l.w.slots {
			l.w.fail("I32", "%s has %d slots, %d are free or assigned", k.name, l.w.slots, n)
		}
	}
}
