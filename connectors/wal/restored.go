package wal

import (
	"errors"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// rememberer is a Verifier for which the state keeps the last batches of earlier jobs and subtasks
// until this subtask has written a later one. Nothing else would show that a copy lacks them.
type rememberer interface{ RememberEarlierJobs() }

// Package sqltable calls the following methods before Open, while the writer has the state of all
// subtasks.

// Restored returns the last batch that the target has accepted for each job, sink and subtask, and
// the batches that wait to be written.
func (w *core) Restored() (accepted, waiting []Batch) {
	for _, t := range w.taken.Get() {
		accepted = append(accepted, Batch{
			Job: t.Job, Operator: t.Operator, Subtask: int(t.Subtask), Checkpoint: stream.CheckpointID(t.Checkpoint),
		})
	}
	for _, p := range w.pending.Get() {
		waiting = append(waiting, Batch{
			ID: p.ID, Job: p.Job, Operator: p.Operator, Subtask: int(p.Subtask), Checkpoint: stream.CheckpointID(p.Checkpoint),
		})
	}
	return accepted, waiting
}

// Gone reports whether a file of a waiting batch is missing. A job deletes the files of a written
// batch although older checkpoints list them.
func (w *core) Gone(b Batch) (bool, error) {
	for _, p := range w.pending.Get() {
		if p.ID != b.ID {
			continue
		}
		for _, name := range p.Files {
			w.owned.Keep(name)
			_, err := w.file(p, name)
			w.owned.Forget(name)
			if errors.Is(err, operator.ErrNotOwned) {
				return true, nil
			}
			if err != nil {
				return false, err
			}
		}
	}
	return false, nil
}
