package taskmanager

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/proto/weirpb"
)

// respond responds to a request of the JobManager, in the background.
func (t *TaskManager) respond(s *session, q *weirpb.Ask) {
	write := t.responseWriter(s, q)
	t.loop.Go("respond", func(ctx context.Context) event {
		err := inspect.Reply(ctx, s.client, q.Id, write)
		return func(t *TaskManager) {
			if err != nil {
				t.log.Debug("a response was not delivered", "question", fmt.Sprintf("%T", q.Question), "cause", err)
			}
		}
	})
}

// responseWriter returns the function that writes the response to q. That function runs outside the
// loop.
func (t *TaskManager) responseWriter(s *session, q *weirpb.Ask) func(context.Context, io.Writer) error {
	if q.JobId != "" {
		return t.forwardToWorker(q)
	}
	switch m := q.Question.(type) {
	case *weirpb.Ask_ListLogs:
		return t.listLogs
	case *weirpb.Ask_ReadLog:
		return func(_ context.Context, to io.Writer) error { return t.readLog(to, m.ReadLog) }
	case *weirpb.Ask_ReadLines:
		return func(ctx context.Context, to io.Writer) error { return t.readLines(ctx, to, m.ReadLines) }
	case *weirpb.Ask_MakePlan:
		return t.planWriter(s, m.MakePlan)
	case *weirpb.Ask_ProbeStore:
		return t.probeWriter(m.ProbeStore)
	case *weirpb.Ask_Profile:
		return func(ctx context.Context, to io.Writer) error {
			return inspect.WriteProfile(ctx, to, m.Profile, nil)
		}
	}
	return func(context.Context, io.Writer) error { return unknownRequest(q) }
}

func unknownRequest(q *weirpb.Ask) error {
	return &inspect.Error{
		Kind: "invalid request", Code: "UNKNOWN_QUESTION",
		Text: fmt.Sprintf("this process does not support the request %T; is the JobManager newer?", q.Question),
	}
}

// forwardToWorker returns a function that forwards q to the worker of its job and copies the
// response.
func (t *TaskManager) forwardToWorker(q *weirpb.Ask) func(context.Context, io.Writer) error {
	var at *worker
	for _, w := range t.workers {
		if w.start.JobId == q.JobId && w.phase == workerReady {
			at = w
		}
	}
	return func(ctx context.Context, to io.Writer) error {
		if at == nil {
			return &inspect.Error{
				Kind: "not found", Code: "NO_WORKER",
				Text: fmt.Sprintf("job %s has no worker on this TaskManager", q.JobId),
			}
		}
		from, err := t.inspections.Ask(ctx, &weirpb.Ask{JobId: q.JobId, Question: q.Question}, func(m *weirpb.Ask) {
			t.do(func(*TaskManager) {
				at.send(&weirpb.ToWorker{LeaderEpoch: t.epoch, Message: &weirpb.ToWorker_Ask{Ask: m}})
			})
		})
		if errors.Is(err, inspect.ErrNoResponse) {
			return &inspect.Error{
				Kind: "conflict", Code: "WORKER_SILENT",
				Text: fmt.Sprintf("the worker of job %s, process %d on TaskManager %s (%s), does not respond", q.JobId,
					at.hello.Pid, t.cfg.ID, t.cfg.Host),
			}
		}
		if err != nil {
			return err
		}
		defer from.Close()
		_, err = io.Copy(to, from)
		return err
	}
}
