package main

import (
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/retention"
)

// This file models a second job. It starts from a checkpoint of the main job, pins that checkpoint
// for a while, and occupies one slot.

// otherPin is the pin of the other job.
var otherPin = retention.PinOf(string(otherJob))

// startOther starts the other job from the newest checkpoint.
func (w *world) startOther() {
	w.otherActive = true
	w.pinned = w.store.newest()
	w.leader.ask(jobcore.Pin{Checkpoint: w.pinned, By: otherJob})
	w.leader.requestOtherSlot()
	w.after(w.stretched(50, 250), "the other job ends", w.endOther)
}

// endOther ends the other job and releases its pin. It repeats until the run is over, because a
// leader may die before the release is persisted.
func (w *world) endOther() {
	if w.over {
		return
	}
	w.after(w.stretched(20, 60), "the other job asks again", w.endOther)
	l := w.leader
	if w.otherActive = false; l.leads() {
		l.stopOther(l.otherOn)
	}
	l.ask(jobcore.Unpin{By: otherJob})
}

// requestOtherSlot requests a slot for the other job, if that job should be running.
func (l *leader) requestOtherSlot() {
	if l.w.otherActive && l.leads() {
		l.otherRequests++
		l.pool.Request(otherJob, l.otherRequests, 1, []string{l.otherOn}, 1)
		l.grant()
	}
}

// adoptOther handles a TaskManager that registers with a worker of the other job.
func (l *leader) adoptOther(name string) {
	if !l.w.otherActive || l.otherOn != "" {
		l.stopOther(name)
		return
	}
	l.otherOn = name
	l.requestOtherSlot()
}

func (l *leader) deployOther(name string) {
	if name == "" || name == l.otherOn {
		return
	}
	l.otherOn = name
	l.command(name, "the other job is deployed", func(k *taskManager) {
		k.runsOther = true
		k.checkSlots()
	})
}

func (l *leader) stopOther(name string) {
	if name == "" {
		return
	}
	l.command(name, "the other job is stopped", func(k *taskManager) { k.runsOther = false })
	if name == l.otherOn {
		l.otherOn = ""
		l.pool.Release(otherJob)
		l.grant()
	}
}
