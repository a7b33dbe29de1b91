package backend

import (
	"context"
	"fmt"
	"math"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/run"
)

// intoMemory merges the list into one inline run, for a job that keeps its checkpoints in the
// JobManager's memory. The run is sent in the ack, and becomes a part of the checkpoint's metadata
// (_metadata). The caller holds List.change.
func (l *List) intoMemory(ctx context.Context) (written int64, err error) {
	old := l.listed()
	if len(old) == 0 || len(old) == 1 && old[0].run.Inline != nil {
		return 0, nil
	}
	if err := l.waitCopied(ctx); err != nil {
		return 0, err
	}
	sizes := map[statebackend.StateID]int64{}
	e, err := write(ctx, l.nextRun(math.MaxInt32), func(w *run.Writer) error {
		return l.each(ctx, old, true, func(e run.Entry) error {
			id := statebackend.StateOf(e.Key)
			sizes[id] += int64(len(e.Key) + len(e.Value))
			if sizes[id] > l.o.MemoryLimit {
				return l.tooLarge(id)
			}
			return w.Set(e.Key, e.Value)
		})
	})
	if err != nil {
		l.noteDamage("merge", old, err)
		return 0, err
	}
	if e.run.Empty() {
		e = nil
	} else {
		written = e.run.Bytes
	}
	l.replace(old, e)
	return written, l.removeLocal(old)
}

func (l *List) tooLarge(id statebackend.StateID) error {
	name := fmt.Sprintf("number %d", id)
	for _, d := range l.states() {
		if d.ID == id {
			name = fmt.Sprintf("%q", d.Name)
		}
	}
	return fmt.Errorf("state %s has more than %d bytes in one subtask, the limit for checkpoints in the JobManager's memory: %w (use execution.checkpointing.storage: filesystem, or raise execution.checkpointing.jobmanager-storage.max-state-size)",
		name, l.o.MemoryLimit, statebackend.ErrTooLarge)
}
