package task

import (
	"fmt"

	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/align"
	"github.com/weirstream/weir/taskmanager/sourcecore"
)

// This file carries the commits of a source to a sink of whole transactions (stream.Barrier.AtCommit).

// linkCommits connects the subtask with its reader, if a sink needs the commits of that source.
func (t *Task) linkCommits(source *instance, can *connector.Reader) error {
	if !t.o.Program.Operators[source.index].ReportsCommits {
		return nil
	}
	if can.AtSourceCommit == nil {
		return operator.Fatal(fmt.Errorf("a sink needs whole transactions, and the reader of source %q has no method AtSourceCommit() bool; "+
			"define that method, or UnwrapConnector() any if the reader wraps one that has it", source.plan.Uid))
	}
	t.atSourceCommit = can.AtSourceCommit
	return t.needExactlyOnce("a sink could publish a part of a transaction")
}

// markCommit decides whether b leaves the subtask at a commit, and tells the sinks of the chain.
func (t *Task) markCommit(b *stream.Barrier) error {
	if t.reader != nil {
		atCommit := t.atSourceCommit != nil && t.atSourceCommit()
		if err := t.stepCore(sourcecore.Event{Kind: sourcecore.BarrierSent, Checkpoint: b.ID, AtCommit: atCommit}); err != nil {
			return err
		}
	}
	if t.atSourceCommit != nil {
		b.AtCommit = t.reader.AtCommit()
	}
	if t.backlog.pending() { // results of earlier records will follow the barrier
		b.AtCommit = false
	}
	if t.table != nil && !t.table.Status().Loaded { // it has rows that the source has deleted
		b.AtCommit = false
	}
	for _, in := range t.chain {
		if b.AtCommit && in.marker != nil {
			in.marker.MarkSourceCommit()
		}
	}
	return nil
}

// NeedExactlyOnce returns a fatal error if the job has the mode AT_LEAST_ONCE. risk says what could happen.
func (l *Linker) NeedExactlyOnce(risk string) error { return l.t.needExactlyOnce(risk) }

func (t *Task) needExactlyOnce(risk string) error {
	if t.o.Mode == align.AtLeastOnce {
		return operator.Fatal(fmt.Errorf("with AT_LEAST_ONCE, %s; set execution.checkpointing.mode to EXACTLY_ONCE", risk))
	}
	return nil
}
