package jobmaster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/jobmanager/execgraph"
	"github.com/weirstream/weir/jobmanager/jobcore"
	"github.com/weirstream/weir/jobmanager/submission"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// startLoad reads the _metadata of the retained checkpoints in the background.
func (m *Master) startLoad() {
	// If the job will not run again, unreadable checkpoints are not an error.
	lenient := m.core.Cancelled() || m.state.Result != nil
	pointers, rec := m.state.Pointers, m.core.Record()
	sourceFirst := m.core.NeedsSource() && !m.NeedsTakeover() // see jobcore.SourceRead
	var size uint64
	for _, p := range pointers {
		size += p.Size
	}
	m.loop.Go("load", func(ctx context.Context) event {
		l := new(loadedCheckpoints)
		err := m.storeWork.do("the read of the checkpoints", size, func() error { return m.load(ctx, l, pointers, lenient) })
		if err == nil && sourceFirst {
			source := m.readSource(ctx, rec)
			if l.source = &source; source.Source == nil && !source.Lost {
				err = fmt.Errorf("read the snapshot to start from: %s", source.Problem)
			}
		}
		if err != nil {
			err = errors.Join(err, objstore.Close(l.store))
			return func(m *Master) { m.retryLoad(err) }
		}
		return func(m *Master) { m.loaded(l) }
	})
}

// load opens the job's checkpoint folder, and reads its checkpoints into l. It runs outside the loop. If
// lenient is set, unreadable checkpoints are not an error.
func (m *Master) load(ctx context.Context, l *loadedCheckpoints, pointers []*metapb.CheckpointPointer, lenient bool) error {
	store, err := openStore(m.o, m.CheckpointFolder(), len(pointers) > 0)
	if err != nil {
		return fmt.Errorf("open the checkpoint folder: %w", err)
	}
	l.store = store
	gone, err := l.read(ctx, pointers, lenient)
	if err != nil || !gone || lenient {
		return err
	}
	// All checkpoints are missing. They are lost only if the folder has other files.
	switch empty, err := objstore.IsEmpty(ctx, store); {
	case err != nil:
		return err
	case empty:
		return fmt.Errorf("%s is %w, where the job has checkpoints: is its file system mounted?", m.CheckpointFolder(), errEmptyFolder)
	}
	_, err = l.read(ctx, pointers, lenient) // the files may just have come back
	return err
}

var errEmptyFolder = errors.New("empty or missing")

// readSource reads the snapshot that a job without checkpoints starts from. It runs outside the loop.
func (m *Master) readSource(ctx context.Context, rec *metapb.JobRecord) jobcore.SourceRead {
	source, err := m.readSnapshot(ctx, rec.RestoreFrom)
	if err == nil {
		err = source.CheckOrigin(rec)
	}
	if err != nil {
		return jobcore.SourceRead{Problem: err.Error(), Lost: submission.IsLost(err)}
	}
	return jobcore.SourceRead{Source: source, Problem: source.Problem}
}

// sourcePatience is the time after which a read of that snapshot is reported as hanging. The read continues.
const sourcePatience = 10 * time.Second

// seekSource reads that snapshot beside a takeover, until it succeeds or the job no longer needs it.
func (m *Master) seekSource() {
	if !m.core.NeedsSource() {
		return
	}
	rec := m.core.Record()
	hangs := m.loop.After(sourcePatience, send(jobcore.SourceRead{
		Problem: fmt.Sprintf("the read of %s does not return", objstore.Redact(rec.RestoreFrom)),
	}))
	m.loop.Go("read source", func(ctx context.Context) event {
		e := m.readSource(ctx, rec)
		if e.Problem == "" {
			if err := e.Source.CheckFiles(ctx, rec); err != nil {
				e.Problem = err.Error()
			}
		}
		return func(m *Master) {
			hangs.Stop()
			if m.core.Send(e); e.Source == nil {
				m.loop.After(loadRetry, (*Master).seekSource)
			}
		}
	})
}

// read reads the _metadata file of each checkpoint in pointers. The result gone is true if pointers
// is not empty but none of these files exists. An error means that a checkpoint is temporarily
// unreadable. If lenient is set, such a checkpoint is treated as damaged instead.
func (l *loadedCheckpoints) read(
	ctx context.Context, pointers []*metapb.CheckpointPointer, lenient bool,
) (gone bool, _ error) {
	l.completed, gone = nil, len(pointers) > 0
	for _, p := range pointers {
		c := coordinator.Completed{Pointer: p}
		meta, damaged, err := submission.ReadCheckpoint(ctx, l.store, p)
		if err != nil && !damaged && !lenient {
			return false, fmt.Errorf("read checkpoint %d: %w", p.CheckpointId, err)
		}
		if c.Metadata = meta; err != nil {
			c.Problem = err.Error()
		}
		gone = gone && errors.Is(err, objstore.ErrNotFound)
		l.completed = append(l.completed, c)
	}
	return gone, nil
}

// openStore opens a job's checkpoint folder. If the job has checkpoints, a missing folder is not
// created, because it may not be mounted, or be about to be moved back. An empty store stands for it.
func openStore(o Options, folder string, hasCheckpoints bool) (objstore.Store, error) {
	if hasCheckpoints && isMissing(folder, ".") {
		return objstore.NewMemory(folder), nil
	}
	return o.Stores(folder)
}

// loadRetry is the delay before a failed load of the checkpoints is retried.
const loadRetry = 2 * time.Second

// retryLoad schedules another attempt to read the checkpoints. Only the first error is added to the
// job's failures, because the text of err may differ with each attempt.
func (m *Master) retryLoad(err error) {
	if !m.loadFailed {
		m.loadFailed = true
		m.log.Error("the job cannot be taken over yet; trying again", "cause", err)
		m.reportFailure(execgraph.RegionFailed{Failure: execgraph.Failure{
			Time: m.loop.Now(), Cause: "the job cannot be taken over yet: " + err.Error(),
		}})
	}
	m.loop.After(loadRetry, (*Master).startLoad)
}

// loadedCheckpoints holds the job's persisted checkpoints with their _metadata.
type loadedCheckpoints struct {
	store     objstore.Store // the job's checkpoint folder
	completed []coordinator.Completed
	source    *jobcore.SourceRead // nil unless the job starts from a snapshot and was never deployed
}

// loaded is called once the job's checkpoints have been read.
func (m *Master) loaded(l *loadedCheckpoints) {
	m.store = l.store
	if l.source != nil {
		m.core.Send(*l.source)
	}
	m.core.Send(jobcore.Loaded{Completed: l.completed})
	if !m.NeedsTakeover() {
		return
	}
	m.seekSource()
	if n := len(l.completed); n > 0 && l.completed[n-1].Pointer.Terminal {
		m.log.Info("the job's terminal checkpoint is complete; only its commits are left")
	}
	m.loop.After(probeInterval, (*Master).probe)
}

// takenOver is called when the graph has decided which executions of the previous leader keep
// running. It logs and reports that outcome.
func (m *Master) takenOver(f execgraph.TakenOver) {
	for _, why := range f.Reasons {
		m.log.Warn("a region is not adopted; it starts from the newest checkpoint", "cause", why)
	}
	m.log.Info("taken over", "adopted", f.Adopted, "restarted", f.Restarted)
	m.logEvent(api.Event{
		Type: api.EventTakenOver, Text: fmt.Sprintf("%d adopted, %d restarted", f.Adopted, f.Restarted),
	})
	m.o.Leader.TakenOver(m.id, f.Adopted, f.Restarted)
}
