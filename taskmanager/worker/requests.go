package worker

import (
	"context"
	"fmt"
	"io"
	"runtime/pprof"
	"slices"
	"strconv"

	"github.com/weirstream/weir/internal/cluster/inspect"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/taskmanager/task"
)

// respond responds to a request of the agent, in the background.
func (w *Worker) respond(q *weirpb.Ask) {
	write := w.responseWriter(q)
	w.loop.Go("respond", func(ctx context.Context) event {
		err := inspect.Reply(ctx, w.agent, q.Id, write)
		return func(w *Worker) {
			if err != nil {
				w.log.Debug("a response was not delivered", "question", fmt.Sprintf("%T", q.Question), "cause", err)
			}
		}
	})
}

// responseWriter returns the function that writes the response to q. That function runs outside the
// loop.
func (w *Worker) responseWriter(q *weirpb.Ask) func(context.Context, io.Writer) error {
	if m := q.GetProfile(); m != nil {
		vertices := w.profiled()
		return func(ctx context.Context, to io.Writer) error { return inspect.WriteProfile(ctx, to, m, vertices) }
	}
	return func(context.Context, io.Writer) error {
		return &inspect.Error{
			Kind: "invalid request", Code: "UNKNOWN_QUESTION",
			Text: fmt.Sprintf("this program does not support the request %T; is the cluster newer?", q.Question),
		}
	}
}

// labels returns the pprof labels of a subtask's goroutines, for profiles and stack dumps.
func (w *Worker) labels(t *task.Task) pprof.LabelSet {
	return pprof.Labels("job", w.start.JobName, "uid", t.UID(), "subtask", strconv.Itoa(t.Subtask().Index))
}

// profiled describes the vertices that have subtasks here.
func (w *Worker) profiled() (all []*weirpb.ProfiledVertex) {
	for _, d := range w.deployments {
		for _, t := range d.tasks {
			if !slices.ContainsFunc(all, func(v *weirpb.ProfiledVertex) bool { return v.Uid == t.UID() }) {
				if v := t.Profiled(); v != nil {
					all = append(all, v)
				}
			}
		}
	}
	return all
}
