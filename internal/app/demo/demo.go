package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weirstream/weir/client"
	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/app/localcluster"
	"github.com/weirstream/weir/internal/base/exit"
)

// Options configures the demo.
type Options struct {
	CI       bool          // run unattended: kill processes and upgrade the job automatically
	Load     time.Duration // with CI: duration of the input; default 40 s
	Rate     float64       // records per second; default 20,000
	Sabotage string        // "", "drop" or "double": a fault that the auditor must find
	Dir      string        // folder for all files; default: a temporary one, deleted at the end
	Keep     bool          // do not delete Dir

	Stdout, Stderr io.Writer
	// Keys receives the pressed keys; nil with CI.
	Keys <-chan byte
}

// ErrNotExact means that records were lost or duplicated, or that a kill or an upgrade did not
// work.
var ErrNotExact = errors.New("the demo failed")

// demo holds the state of a running demo.
type demo struct {
	o                   Options
	cluster             *localcluster.Cluster
	client              *client.Client
	audit               *auditor
	job                 string // id of the newest job
	n                   int64  // number of records that the source must emit
	emitted             uint64 // number of records that it did emit, from the job's result
	kills               kills
	upgrades, rollbacks int
	started             time.Time
}

// kills counts the processes killed so far, and the recoveries that followed.
type kills struct {
	taskManagers int
	leaders      int
	adopted      int // attempts that new leaders adopted
	restarted    int // subtasks that new leaders restarted
	recoveries   []time.Duration
}

// endless is the duration of the input in an interactive demo.
const endless = 24 * time.Hour

// Run runs the demo and returns when it has ended.
func Run(ctx context.Context, o Options) (err error) {
	o.Load = cmp.Or(o.Load, 40*time.Second)
	o.Rate = cmp.Or(o.Rate, 20_000)
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	if o.Dir == "" {
		if o.Dir, err = os.MkdirTemp("", "weir-demo"); err != nil {
			return fmt.Errorf("make folder for the demo: %w", err)
		}
		defer func() {
			if o.Keep || err != nil {
				fmt.Fprintf(o.Stderr, "logs and files are in %s\n", o.Dir)
				return
			}
			err = os.RemoveAll(o.Dir)
		}()
	}
	if o.Dir, err = filepath.Abs(o.Dir); err != nil {
		return fmt.Errorf("find the folder of the demo: %w", err)
	}
	// The token of the web UI may write savepoints only below the cluster's folder for them.
	c, err := localcluster.Start(ctx, o.Dir, localcluster.Options{
		Slots: 1, Settings: []string{"execution.checkpointing.savepoint-dir=" + filepath.Join(o.Dir, "savepoints")},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	webUI, stop, err := serveWebUI(c)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	d := &demo{o: o, cluster: c, client: c.Client, audit: newAuditor(filepath.Join(o.Dir, "out")), started: time.Now()}
	d.say("web UI: %s", webUI)
	d.say("command line: WEIR_TOKEN_FILE=%s %s -m %s list",
		exit.Quote(c.TokenFile()), exit.Quote(exe), strings.Join(c.Layout.REST, ","))
	return d.run(ctx, exe)
}

func (d *demo) run(ctx context.Context, exe string) error {
	d.n = int64(d.o.Rate * d.o.Load.Seconds())
	if !d.o.CI {
		d.n = int64(d.o.Rate * endless.Seconds())
	}
	if err := d.submit(ctx, exe); err != nil {
		return err
	}
	if d.o.CI {
		return d.runUnattended(ctx)
	}
	return d.runInteractive(ctx)
}

// say prints a message with the time since the start.
func (d *demo) say(format string, args ...any) {
	line := fmt.Sprintf("%7s  %s", seconds(time.Since(d.started)), fmt.Sprintf(format, args...))
	if !d.o.CI { // the terminal is in raw mode, and the status line is at the cursor
		line = "\r\x1b[K" + line + "\r"
	}
	fmt.Fprintln(d.o.Stderr, line)
}

// pauses returns the folder in which the job logs the pauses between its records.
func (d *demo) pauses() string { return filepath.Join(d.o.Dir, "pauses") }

// args returns the arguments of the job.
func (d *demo) args() []string {
	return jobArgs(d.n, d.o.Rate, filepath.Join(d.o.Dir, "out"), d.pauses(), d.o.Sabotage)
}

// submit gets the plan of the job and submits this binary as its program.
func (d *demo) submit(ctx context.Context, exe string) error {
	out := filepath.Join(d.o.Dir, "out")
	if err := os.MkdirAll(out, 0o700); err != nil {
		return fmt.Errorf("make folder of the sink: %w", err)
	}
	planFile := filepath.Join(d.o.Dir, "plan")
	if err := os.MkdirAll(d.pauses(), 0o700); err != nil {
		return fmt.Errorf("make folder for the pauses: %w", err)
	}
	cmd := exec.CommandContext(ctx, exe, d.args()...)
	cmd.Env = append(os.Environ(), "WEIR_PLAN="+planFile)
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("plan the demo's job: %w: %s", err, text)
	}
	plan, err := os.ReadFile(planFile)
	if err != nil {
		return fmt.Errorf("plan the demo's job: %w", err)
	}
	submitted, err := d.client.Submit(ctx, client.Submission{Binary: exe, Plan: plan})
	if err != nil {
		return fmt.Errorf("submit the demo's job: %w", err)
	}
	d.job = submitted.JobID
	d.say("job %s submitted to %d JobManagers and %d TaskManagers", d.job[:8], localcluster.JobManagers, localcluster.TaskManagers)
	return nil
}

// pollInterval is the time between two requests to the cluster.
const pollInterval = 50 * time.Millisecond

// status formats the auditor's counts.
func (d *demo) status() string {
	return fmt.Sprintf("in %s · out %s · lost %d · duplicated %d",
		groupDigits(d.audit.in()), groupDigits(d.audit.out), d.audit.gaps()+d.audit.damaged, d.audit.duplicated)
}

// groupDigits formats n with thousands separators.
func groupDigits(n uint64) string {
	s := strconv.FormatUint(n, 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// running returns the job, and whether all of its subtasks are RUNNING. It returns an error if the
// job has ended, and a nil job if the request failed.
func (d *demo) running(ctx context.Context) (j *api.Job, all bool, err error) {
	if err := d.cluster.Err(); err != nil {
		return nil, false, err
	}
	j, err = d.client.Job(ctx, d.job)
	switch {
	case err != nil:
		return nil, false, nil // there is temporarily no leader
	case api.Terminal(j.State):
		return nil, false, endError(j)
	}
	return j, localcluster.AllRunning(j), nil
}

// endError returns the error for a job that ended unexpectedly.
func endError(j *api.Job) error {
	cause := ""
	if j.LastFailure != nil {
		cause = ": " + j.LastFailure.Cause
	}
	return fmt.Errorf("%w: the job is %s%s", ErrNotExact, j.State, cause)
}

// recoveryTimeout limits the wait for a recovery. It is generous: even a leader is replaced as soon
// as its lease of 3 s has expired.
const recoveryTimeout = 60 * time.Second

// killTaskManager kills a TaskManager that runs a part of the job, and waits until the whole job runs in a new
// incarnation.
func (d *demo) killTaskManager(ctx context.Context) error {
	j, err := d.awaitRunning(ctx, 0)
	if err != nil {
		return err
	}
	subtasks := j.Vertices[0].Subtasks
	p, err := d.cluster.TaskManager(subtasks[rand.IntN(len(subtasks))].TaskManagerPID)
	if err != nil {
		return err
	}
	at := time.Now()
	heal, err := p.Injure(localcluster.Killed)
	if err != nil {
		return err
	}
	d.say("killed %s (pid %d, SIGKILL)", p.Name, p.PID())
	if _, err := d.awaitRunning(ctx, j.Incarnation); err != nil {
		return err
	}
	took := time.Since(at)
	d.kills.taskManagers++
	d.kills.recoveries = append(d.kills.recoveries, took)
	d.say("the job runs again after %d ms", took.Milliseconds())
	return heal()
}

// killLeader kills the leading JobManager, and waits until the next leader has taken over the job.
// It records the longest pause between records as the recovery time.
func (d *demo) killLeader(ctx context.Context) error {
	if _, err := d.awaitRunning(ctx, 0); err != nil {
		return err
	}
	p, epoch, err := d.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	at := time.Now()
	heal, err := p.Injure(localcluster.Killed)
	if err != nil {
		return err
	}
	d.say("killed %s (pid %d, SIGKILL), the leader", p.Name, p.PID())
	r, err := d.awaitTakeover(ctx, epoch)
	if err != nil {
		return err
	}
	if _, err := d.awaitRunning(ctx, 0); err != nil {
		return err
	}
	pause, err := longestPause(d.pauses(), at, time.Now())
	if err != nil {
		return err
	}
	d.kills.leaders++
	d.kills.adopted += r.Adopted
	d.kills.restarted += r.Restarted
	d.kills.recoveries = append(d.kills.recoveries, pause)
	d.say("another JobManager has taken over after %d ms: adopted=%d restarted=%d; longest pause between records: %d ms",
		time.Since(at).Milliseconds(), r.Adopted, r.Restarted, pause.Milliseconds())
	return heal()
}

// awaitTakeover waits until a leader of a later epoch has taken over all jobs.
func (d *demo) awaitTakeover(ctx context.Context, epoch uint64) (*api.Takeover, error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for {
		l, err := d.client.Takeover(ctx)
		if err == nil && l.Epoch > epoch && l.Takeover != nil && l.Takeover.Open == 0 {
			return l.Takeover, nil
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: no other JobManager has taken over the job within %v (%w)", ErrNotExact,
				recoveryTimeout, err)
		}
	}
}

// awaitRunning waits until the whole job is running, with an incarnation greater than after.
func (d *demo) awaitRunning(ctx context.Context, after uint64) (*api.Job, error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for {
		j, all, err := d.running(ctx)
		if err != nil || all && j.Incarnation > after {
			return j, err
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: the job does not run again after %v (%w)", ErrNotExact, recoveryTimeout,
				context.Cause(ctx))
		}
	}
}

// runUnattended runs the demo with --ci. While records flow, it kills three TaskManagers and the
// leader, upgrades the job, and provokes the rollback of a second upgrade. Then it waits until the
// job has finished, and verifies the output.
func (d *demo) runUnattended(ctx context.Context) error {
	if _, err := d.awaitRunning(ctx, 0); err != nil {
		return err
	}
	d.say("the job runs; %d records at %.0f/s", d.n, d.o.Rate)
	steps := []func(context.Context) error{
		d.killTaskManager, d.upgrade, d.killTaskManager, d.upgradeToBug, d.killTaskManager, d.killLeader,
	}
	pause := d.o.Load / time.Duration(2*len(steps)) // records also flow during the steps
	for _, step := range steps {
		if err := d.auditFor(ctx, pause); err != nil {
			return err
		}
		if err := step(ctx); err != nil {
			return err
		}
	}
	if err := d.awaitEnd(ctx); err != nil {
		return err
	}
	return d.reportResult()
}

// auditFor audits newly published files for the duration t, and then prints the counts.
func (d *demo) auditFor(ctx context.Context, t time.Duration) error {
	end := time.After(t)
	for {
		if err := d.audit.scan(); err != nil {
			return err
		}
		select {
		case <-time.After(pollInterval):
		case <-end:
			d.say("%s", d.status())
			return d.cluster.Err()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// awaitEnd waits until the job has finished.
func (d *demo) awaitEnd(ctx context.Context) error {
	for {
		j, err := d.client.Job(ctx, d.job)
		if err == nil && api.Terminal(j.State) {
			if j.State != api.StateFinished {
				return endError(j)
			}
			if j.Result != nil {
				d.emitted = j.Result.Sums[resultEmitted]
			}
			d.say("the job is %s", j.State)
			return d.audit.scan()
		}
		if err := d.auditFor(ctx, time.Second); err != nil {
			return err
		}
	}
}

// reportResult prints the result line. It returns an error if a record was lost or duplicated, or
// if an unattended demo skipped a step.
func (d *demo) reportResult() error {
	in, lost := d.emitted, d.audit.lost(d.emitted)
	var ms []string
	for _, r := range d.kills.recoveries {
		ms = append(ms, fmt.Sprintf("%dms", r.Milliseconds()))
	}
	end := "\n"
	if !d.o.CI { // the terminal is in raw mode
		end = "\r\n"
	}
	fmt.Fprintf(d.o.Stdout,
		"demo: in=%d out=%d lost=%d duplicated=%d taskmanager-kills=%d leader-kills=%d adopted=%d restarted=%d upgrades=%d rollbacks=%d recoveries=[%s]%s",
		in, d.audit.out, lost, d.audit.duplicated, d.kills.taskManagers, d.kills.leaders, d.kills.adopted, d.kills.restarted,
		d.upgrades, d.rollbacks, strings.Join(ms, " "), end)
	switch {
	case d.o.CI && in != uint64(d.n):
		return fmt.Errorf("%w: the source has emitted %d records instead of %d", ErrNotExact, in, d.n)
	case lost > 0 || d.audit.duplicated > 0:
		return fmt.Errorf("%w: %d records lost, %d duplicated, %d damaged", ErrNotExact, lost, d.audit.duplicated,
			d.audit.damaged)
	case d.o.CI && (d.kills.taskManagers < 3 || d.kills.leaders < 1):
		return fmt.Errorf("%w: only %d TaskManagers and %d leaders were killed", ErrNotExact, d.kills.taskManagers,
			d.kills.leaders)
	case d.o.CI && (d.upgrades < 1 || d.rollbacks < 1):
		return fmt.Errorf("%w: there were %d upgrades and %d rollbacks", ErrNotExact, d.upgrades, d.rollbacks)
	}
	return nil
}

// handleKeys runs the action of each key in turn, and drains the job on q. The job's input is
// endless, so any other end of the job is a failure.
func (d *demo) handleKeys(ctx context.Context, keys <-chan byte) error {
	events := map[byte]func(context.Context) error{
		'k': d.killTaskManager, 'j': d.killLeader, 'u': d.upgrade, 'r': d.upgradeToBug,
	}
	for {
		_, _, err := d.running(ctx)
		if err != nil {
			return err
		}
		select {
		case k := <-keys:
			if k == 'q' {
				return d.drain(ctx)
			}
			if event := events[k]; event != nil {
				err = event(ctx)
			}
		case <-time.After(time.Second):
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// drain ends the job as if its input had ended, so that all records can be counted.
func (d *demo) drain(ctx context.Context) error {
	if _, err := d.awaitRunning(ctx, 0); err != nil {
		return err
	}
	op, err := d.client.Stop(ctx, d.job, api.StopRequest{Drain: true})
	if err == nil {
		_, err = d.client.Watch(ctx, op, nil)
	}
	if err != nil {
		return fmt.Errorf("stop the demo's job: %w", err)
	}
	return nil
}

// typedAhead is the number of keys that are buffered while an action is in progress.
const typedAhead = 8

// runInteractive runs the demo under keyboard control, and verifies the output after q has ended
// the job.
func (d *demo) runInteractive(ctx context.Context) error {
	d.say("k kills a TaskManager, j the leading JobManager, u upgrades the job, r tries an upgrade that is rolled back, q ends the job")
	keys, ended := make(chan byte, typedAhead), make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	var handler sync.WaitGroup
	defer handler.Wait() // it must not start a process after the cluster is closed
	defer cancel()
	handler.Go(func() { ended <- d.handleKeys(ctx, keys) })
	for {
		if err := d.audit.scan(); err != nil {
			return err
		}
		fmt.Fprintf(d.o.Stderr, "\r\x1b[K%7s  %s", seconds(time.Since(d.started)), d.status())
		select {
		case k := <-d.o.Keys:
			if k == 3 { // Ctrl-C in raw mode
				fmt.Fprint(d.o.Stderr, "\r\n")
				return nil
			}
			select {
			case keys <- k:
			default:
			}
		case err := <-ended:
			if err == nil {
				err = d.awaitEnd(ctx)
			}
			if err != nil {
				return err
			}
			return d.reportResult()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(200 * time.Millisecond):
		}
	}
}
