package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/internal/app/localcluster"
	"github.com/weirstream/weir/internal/base/exit"
	"github.com/weirstream/weir/internal/base/network"
	"github.com/weirstream/weir/internal/cluster/jobbinary"
	"github.com/weirstream/weir/proto/metapb"
)

// Options configures a test.
type Options struct {
	Program       jobbinary.Program
	Args, Environ []string
	Settings      map[string]string // of the job, by their current names
	Memory        string            // of each TaskManager
	Seed          uint64
	// Real, unless it is 0, is how long the job runs with its own sources and sinks. The shell
	// command Check then gives the verdict.
	Real  time.Duration
	Check string
	Keep  bool     // do not delete the logs and outputs
	Typed []string // the arguments of the weir command, for hints

	Stdout  io.Writer // gets the program's help
	Stderr  io.Writer // gets the progress, and the output of Check
	OnFault func(Fault)
}

// test is the state that the runs share.
type test struct {
	Options
	dir, socket string
	rng         *rand.Rand
	began, said time.Time
	report      Report

	plan        *metapb.Plan
	submission  client.Submission
	sources     *sources
	parallelism int
	rescaled    int // 0 if each operator has its own parallelism

	cluster   *localcluster.Cluster
	runs      int
	overrides map[string]string // settings of the current run
	input     map[string]int64  // the records of each source in the first run
	reference results           // of the first run
}

// Run runs a test. The report has no verdict if the test could not be completed, or the program was
// asked for help. Each verdict but Equal and Passed comes with an *exit.Error.
func Run(ctx context.Context, o Options) (Report, error) {
	t := &test{
		Options: o, rng: rand.New(rand.NewPCG(o.Seed, 0)), began: time.Now(),
		report: Report{Seed: o.Seed, Faults: []Fault{}, Outputs: []*Output{}},
	}
	dir, err := os.MkdirTemp("", "weir-chaos-")
	if err == nil {
		t.dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return t.report, fmt.Errorf("make folder for the test: %w", err)
	}
	if err = t.runAll(ctx); err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	}
	if e, ok := errors.AsType[*exit.Error](err); ok {
		switch e.Exit {
		case exit.CodeJob:
			t.report.Verdict = Failed
		case exit.CodeInconclusive:
			t.report.Verdict = Inconclusive
		}
	}
	if o.Keep {
		t.say("logs and outputs are in %s", t.dir)
		return t.report, err
	}
	return t.report, errors.Join(err, os.RemoveAll(t.dir))
}

func (t *test) runAll(ctx context.Context) (err error) {
	sockets, err := network.OpenSocketFolder(t.dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, sockets.Close()) }()
	t.socket = filepath.Join(sockets.Path, "monitor")
	if err := t.planJob(ctx); err != nil || t.plan == nil {
		return err
	}
	if t.Real > 0 {
		t.say("the sources, the sinks and the program's own calls to other systems are real; checkpoints are temporary")
	} else {
		t.say("sinks are replaced by a recorder, and checkpoints are temporary; the program's own calls to other systems are real")
	}
	if t.rescaled == 0 {
		t.say("the job will not be rescaled, because each operator sets its own parallelism")
	}
	t.say("starting etcd, %d JobManagers and %d TaskManagers", localcluster.JobManagers, localcluster.TaskManagers)
	layout := localcluster.Options{Slots: t.slots(), Memory: t.Memory}
	if t.hasCopies() {
		if layout.Hosts, err = localcluster.LoopbackHosts(localcluster.TaskManagers); err != nil {
			return err
		}
		t.say("the job keeps standby copies, so each TaskManager counts as a host")
	}
	if t.cluster, err = localcluster.Start(ctx, t.dir, layout); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.cluster.Close()) }()
	if t.Real > 0 {
		return t.runReal(ctx)
	}
	return t.runRecorded(ctx)
}

// say prints progress, with the time since the start.
func (t *test) say(format string, args ...any) {
	t.said = time.Now()
	fmt.Fprintf(t.Stderr, "%5.0f s  %s\n", t.said.Sub(t.began).Seconds(), fmt.Sprintf(format, args...))
}

func (t *test) addFault(f Fault) {
	t.said = time.Now()
	t.report.Faults = append(t.report.Faults, f)
	t.OnFault(f)
}

func noFault(reason, remedy string) error {
	return exit.New(exit.CodeInconclusive, "NO_FAULT_HIT", "no fault has hit a process with work: "+reason, remedy)
}
