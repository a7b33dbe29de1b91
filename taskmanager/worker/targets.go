package worker

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/internal/cluster/stores"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// targetTimeout limits the check of one snapshot. A recovery waits for it.
const targetTimeout = 30 * time.Second

// surplusBytes limits a text about a surplus, which has a command with the names of files.
const surplusBytes = 128 << 10

var errTargetTimeout = fmt.Errorf("the check has not ended within %v", targetTimeout)

// ServeTargetChecks is the program's side of weirpb.EnvCheckTargets. It writes the answers for each
// snapshot immediately, so that they outlast a crash. Concatenated messages decode as one.
func ServeTargetChecks(ctx context.Context, newProgram func() (*task.Program, error), in io.Reader, out io.Writer) error {
	q := new(weirpb.CheckTargets)
	request, err := io.ReadAll(in)
	if err == nil {
		err = proto.Unmarshal(request, q)
	}
	if err != nil {
		return fmt.Errorf("read the request to check targets: %w", err)
	}
	write := func(piece *weirpb.ProgramPlan) error {
		b, err := proto.Marshal(piece)
		if err == nil {
			_, err = out.Write(b)
		}
		return err
	}
	err = CheckTargets(ctx, newProgram, q, func(answers []*weirpb.TargetCheck) error {
		return write(&weirpb.ProgramPlan{TargetChecks: answers})
	})
	if err != nil {
		return write(&weirpb.ProgramPlan{Problem: []string{shown(err.Error())}})
	}
	return nil
}

// CheckTargets asks the sinks of a program about the snapshots of q, until no target lacks anything.
// It calls report once for each snapshot. A sink that has had a problem is not asked again.
func CheckTargets(
	ctx context.Context, newProgram func() (*task.Program, error), q *weirpb.CheckTargets, report func([]*weirpb.TargetCheck) error,
) error {
	c, err := config.OfSettings(q.Config)
	if err != nil {
		return fmt.Errorf("read the job's settings: %w", err)
	}
	if err := stores.Use(settingsOf(q.Config)); err != nil {
		return err
	}
	p, err := newProgram()
	if err != nil {
		return fmt.Errorf("build the program: %w", err)
	}
	check := targetCheck{newProgram: newProgram, request: q, options: task.Options{
		JobID:   job.ID(fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())),
		JobName: config.JobName(p.Plan, settingsOf(q.Config)), Incarnation: 1,
		OnCopy: true, CheckpointWithin: checkpointWithin(c),
		Store: &inlineOnly{}, // task-owned files are read from the snapshot, and none is written or deleted
	}}
	for i, op := range p.Plan.Operators {
		if op.Kind == metapb.OperatorKind_OPERATOR_KIND_SINK && len(op.States) > 0 {
			check.sinks = append(check.sinks, i)
		}
	}
	for _, path := range q.Snapshots {
		answers, err := check.askAll(ctx, path)
		if err == nil {
			err = report(answers)
		}
		if err != nil || !slices.ContainsFunc(answers, func(a *weirpb.TargetCheck) bool { return a.Lacks != "" }) {
			return err
		}
	}
	return nil
}

// targetCheck is the state of one call of CheckTargets.
type targetCheck struct {
	newProgram func() (*task.Program, error)
	request    *weirpb.CheckTargets
	options    task.Options // those that all sinks and snapshots have in common
	sinks      []int        // indexes into the plan of the sinks that are still asked
}

// askAll asks the sinks about one snapshot. They run at the same time, so that a target that hangs
// does not use up the time of the others.
func (c *targetCheck) askAll(ctx context.Context, path string) ([]*weirpb.TargetCheck, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, targetTimeout, errTargetTimeout)
	defer cancel()
	read := sync.OnceValues(func() (*snapshot.Snapshot, error) {
		s, err := snapshot.Open(ctx, path)
		if err != nil {
			return nil, err
		}
		return s, s.Close() // only the metadata is used
	})
	answers := make([]*weirpb.TargetCheck, len(c.sinks))
	var asking sync.WaitGroup
	for i, sink := range c.sinks {
		p, err := c.newProgram() // as for attempts, so that writers share no captured variables
		if err != nil {
			return nil, fmt.Errorf("build the program: %w", err)
		}
		asking.Go(func() {
			a := awaitAnswer(ctx, func() *weirpb.TargetCheck { return c.ask(ctx, p, sink, read) })
			if a != nil {
				answers[i] = &weirpb.TargetCheck{
					Snapshot: path, Uid: p.Plan.Operators[sink].Uid,
					Lacks: stats.Shorten(shown(a.Lacks), errorBytes), Problem: stats.Shorten(shown(a.Problem), errorBytes),
				}
				for _, text := range a.Surplus {
					answers[i].Surplus = append(answers[i].Surplus, stats.Shorten(shown(text), surplusBytes))
				}
			}
		})
	}
	asking.Wait()
	var remaining []int
	for i, a := range answers {
		if a.GetProblem() == "" {
			remaining = append(remaining, c.sinks[i])
		}
	}
	c.sinks = remaining
	return slices.DeleteFunc(answers, func(a *weirpb.TargetCheck) bool { return a == nil }), nil
}

// ask returns nil if the sink has no state in the snapshot, or can't check its target.
func (c *targetCheck) ask(ctx context.Context, p *task.Program, sink int, read func() (*snapshot.Snapshot, error)) *weirpb.TargetCheck {
	s, err := read()
	if err != nil {
		return &weirpb.TargetCheck{Problem: err.Error()}
	}
	state, err := restore.Undivided(s.Meta, p.Plan.Operators[sink], restore.Options{AllowNonRestored: true, Folder: s.Base(), Foreign: true})
	if err != nil {
		return &weirpb.TargetCheck{Problem: err.Error()}
	}
	if len(state.Operators) == 0 {
		return nil
	}
	o := c.options
	o.Program = p
	o.ClusterID = s.Meta.ClusterId
	o.RestoredCheckpoint = stream.CheckpointID(s.Meta.CheckpointId)
	o.Restored = state.Copies()
	return task.CheckTarget(ctx, o, sink, c.request.RunId, c.request.Abandoned)
}

// awaitAnswer returns the result of ask, or abandons ask when ctx is done.
func awaitAnswer(ctx context.Context, ask func() *weirpb.TargetCheck) *weirpb.TargetCheck {
	answer := make(chan *weirpb.TargetCheck, 1)
	go func() { answer <- ask() }()
	select {
	case a := <-answer:
		return a
	case <-ctx.Done():
		return &weirpb.TargetCheck{Problem: context.Cause(ctx).Error()}
	}
}
