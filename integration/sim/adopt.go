package main

import (
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/execgraph"
)

// takenOver continues the takeover once the leader knows which executions are running.
func (l *leader) takenOver(f execgraph.TakenOver) {
	l.fromMaster.send("the job is taken over", func() { l.reconciling = false })
	if f.Adopted > 0 {
		l.w.Adoptions++
	} else {
		l.w.Refused++
	}
}

// confirm asks the workers of adopted executions to confirm that they accept this leader.
func (l *leader) confirm(f execgraph.Confirm) {
	asked := map[execgraph.Confirmed]bool{}
	for _, x := range f.Executions {
		if e := (execgraph.Confirmed{TaskManager: x.TaskManager, Incarnation: x.Incarnation}); !asked[e] {
			asked[e] = true
			l.command(e.TaskManager, "continue under this leader", func(k *taskManager) {
				if k.worker != nil && k.worker.paused <= k.w.now {
					k.worker.leaderFound()
					k.send("knows the leader", func(l *leader) { l.send(e) })
				}
			})
		}
	}
}

// adoptInPart implements the mutant AdoptInPart, which restarts only the missing subtasks. Subtasks
// on TaskManagers that have not registered restore the checkpoint, while the others run on ahead of
// it. The execution graph is made to believe that they all still run where they did.
func (l *leader) adoptInPart() {
	w, s := l.w, l.w.store
	g, all := l.graph.Job(), s.read(s.metadata().Pointers)
	if st, _ := l.graph.State(); st != execgraph.Reconciling || len(all) == 0 || g.Slots() > w.slots || w.hasLinks() {
		return
	}
	from, inc := all[len(all)-1], s.deployment
	var home *session
	for _, name := range inc.Taskmanagers {
		if x := l.sessions[name]; x != nil && !x.k.runsOther && x.k.worker != nil && x.k.worker.phase == ready {
			home = x
		}
	}
	parts, err := restore.Plan(from.Metadata, g, restore.Options{Folder: "/job"})
	if err != nil {
		w.fail("BUG", "%v", err)
	}
	if home == nil {
		return
	}
	for i, name := range inc.Taskmanagers {
		if l.sessions[name] != nil {
			continue
		}
		l.sessions[name] = home
		l.pool.Add(name, w.slots)
		l.pool.Reserve(thisJob, name, 1, 1)
		e := execgraph.Registered{
			TaskManager: name, Worker: &execgraph.Worker{TaskManager: name, ID: home.k.worker.id, Ready: true},
		}
		for _, p := range parts {
			if p.ID.Index != i {
				continue
			}
			x := job.Execution{
				Subtask: p.ID, Attempt: job.Attempt{Epoch: inc.LeaderEpoch, N: inc.Attempt}, Incarnation: s.incarnation,
			}
			home.k.deploy(x, deployment{graph: g, part: p, from: from.Pointer, channels: w.fabric[x.Incarnation]})
			e.Executions = append(e.Executions,
				execgraph.Status{Execution: x, TaskManager: name, State: execgraph.TaskRunning})
		}
		l.send(e)
	}
}
