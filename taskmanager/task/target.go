package task

import (
	"cmp"
	"context"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/proto/weirpb"
)

// CheckTarget makes the writer of one sink, as subtask 0 of 1, and asks it whether its target has
// the results of o.Restored. sink is an index into the plan. CheckTarget sets the graph and the
// reporter of o itself. It returns nil if the writer is no connector.TargetChecker. Unless
// run is empty, it also asks what the target has beyond those results; see connector.Branches.
func CheckTarget(ctx context.Context, o Options, sink int, run string, abandoned map[string]string) *weirpb.TargetCheck {
	o.Graph = &job.Graph{Plan: o.Program.Plan, Vertices: []job.Vertex{{Operators: []int{sink}, Parallelism: 1}}}
	o.Reporter = struct{ Reporter }{} // only a running attempt reports
	t, err := New(o)
	if err != nil {
		return &weirpb.TargetCheck{Problem: err.Error()}
	}
	defer t.stop(errCanceled)
	defer context.AfterFunc(ctx, func() { t.stop(context.Cause(ctx)) })()
	var answer *weirpb.TargetCheck
	err = t.guard(func() error {
		err := t.linkChain()
		if err != nil || t.chain[0].checker == nil {
			return err
		}
		lacks, err := t.chain[0].checker.CheckTarget()
		if err != nil {
			return err
		}
		answer = &weirpb.TargetCheck{Lacks: lacks}
		if run != "" {
			b := connector.Branches{Job: run, Checkpoint: o.RestoredCheckpoint, Abandoned: abandoned}
			answer.Surplus, err = describeSurplus(t.chain[0].describers, b)
		}
		if err != nil && lacks == "" { // a loss matters more than this error
			return err
		}
		return t.failed()
	})
	if err != nil {
		return &weirpb.TargetCheck{Problem: cmp.Or(userdata.Text(err), "an error without a text")}
	}
	return answer
}

// describeSurplus returns the answers of the built-in writers of one sink.
func describeSurplus(all []connector.SurplusDescriber, b connector.Branches) (texts []string, _ error) {
	for _, d := range all {
		text, err := d.DescribeSurplus(b)
		if err != nil {
			return texts, err
		}
		if text != "" {
			texts = append(texts, text)
		}
	}
	return texts, nil
}
