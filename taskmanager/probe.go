package taskmanager

import (
	"context"
	"errors"
	"io"

	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/proto/weirpb"
)

// ErrNoProbe means that a probe by this process would not show whether workers can use the store. The
// leader tells it from the errors of stores by its code.
var ErrNoProbe error = &inspect.Error{
	Kind: "conflict", Code: "NO_PROBE", Text: "this TaskManager can't use the store as its workers do",
}

// storeStall is what the heartbeats of a worker say about its calls of stores.
type storeStall struct {
	problem string // the last Heartbeat.stalled
	resumed bool   // a stall has ended since the last probe
}

func (s *storeStall) observe(problem string) {
	s.resumed = s.resumed || s.problem != "" && problem == ""
	s.problem = problem
}

// take returns the problem for a probe. There is none if a call has returned since the last probe,
// because a series of slow calls is progress.
func (s *storeStall) take() string {
	if s.resumed {
		s.resumed = false
		return ""
	}
	return s.problem
}

// probeWriter returns the function that responds to q. The job's worker may hang in a folder that
// works for the probe, so its report takes precedence.
func (t *TaskManager) probeWriter(q *weirpb.ProbeStore) func(context.Context, io.Writer) error {
	stalled := ""
	for _, w := range t.workers {
		if w.start.JobId == q.JobId && w.phase == workerReady {
			stalled = w.storeStall.take()
		}
	}
	return func(ctx context.Context, _ io.Writer) error {
		switch {
		case t.cfg.ProbeStore == nil:
			return ErrNoProbe
		case stalled != "":
			return errors.New(stalled)
		}
		// The probe outlives the request, so that it deletes what it has written.
		probe := func() error { return t.cfg.ProbeStore(context.WithoutCancel(ctx), q) }
		err := t.probes.Join(q.Folder, probe).Wait(ctx)
		if ctx.Err() != nil {
			return ErrNoProbe
		}
		return err
	}
}
