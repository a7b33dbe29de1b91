package jobmaster

import "github.com/weirstream/weir/proto/weirpb"

// relayPaused tells the job's other workers that the worker on a TaskManager is paused, so that they
// do not take their links to it for lost.
func (m *Master) relayPaused(taskManager string, p *weirpb.WorkerPaused) {
	if w, ok := m.graph.WorkerOn(taskManager); !ok || w.ID != p.WorkerId {
		return
	}
	told := map[string]bool{taskManager: true}
	for _, s := range m.graph.Job().Subtasks() {
		if x, ok := m.graph.Execution(s); ok && x.State.Live() && !told[x.TaskManager] {
			told[x.TaskManager] = true
			m.toSubtasks(x.TaskManager, &weirpb.ToSubtasks{Command: &weirpb.ToSubtasks_Paused{Paused: p}})
		}
	}
}
