//go:build cluster && servers

package robustness

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
	"github.com/weirstream/weir/savepoint"
)

// This file has the drill of TestOperations, and the checks of what weir recover lists and restores.

// recoverable is an element of the output of weir recover.
type recoverable struct {
	ID, State, Snapshot, Problem string
	TakenAt                      time.Time `json:"taken-at"`
	Args, Sinks                  []string

	program *program // the one that Args select
	alone   bool     // no other lineage has a state that a start of all would refuse
}

// newStateReplica returns a replica of the running job's checkpoints that is up to date.
func (u *user) newStateReplica() *replica {
	u.awaitSelfContained()
	from := u.jobCheckpointDir()
	if below(from, u.storage) && u.oneIn(2) {
		from = u.storage
	}
	u.pauseJobManagers() // a scan beside deletions may miss a file of each checkpoint
	defer u.resumeJobManagers()
	return newReplica(u.T, from, u.newFolder(), u.rand.Uint64())
}

// replicate lets r lag while the job publishes results, and perhaps is upgraded. Before the last scan
// it calls end.
func (u *user) replicate(r *replica, end func()) {
	lag := oneOf(u, 5, 20, 40, 80)
	r.follow(u.T, lag, func() {
		u.awaitOutput()
		if u.oneIn(2) {
			u.executeStep(&step{commands: []*command{u.upgrade("")}})
		}
	})
	u.awaitOutput() // replication stalls, so that the replica lacks the newest checkpoint
	end()
	r.lastScan(u.T, lag)
}

// awaitRecoverable lists the replica, and lets more changes arrive until it has a snapshot of the current
// lineage from which the job has the results that the oracle expects now.
func (u *user) awaitRecoverable(r *replica) recoverable {
	o := u.programOf(u.job).output
	for {
		l := u.listReplica(r)
		u.T.Logf("with %d changes pending, the replica has %+v", len(r.pending), l)
		if l.Problem == "" && l.program != nil && l.program.output == o && l.program.flaw == "" && l.TakenAt.After(o.since) {
			return l
		}
		if !r.advance(u.T) {
			u.T.Fatalf("the replica has caught up, and lineage %s can't be recovered: %+v", u.lineage.ID, l)
		}
	}
}

// listReplica returns what weir recover says about the current lineage, and checks it.
func (u *user) listReplica(r *replica) (found recoverable) {
	var all []recoverable
	if s := u.expect([]int{0, 3}, "recover", "-o", "json", r.to); s.Code == 3 {
		return found
	} else if err := json.Unmarshal([]byte(s.Stdout), &all); err != nil {
		u.T.Fatalf("%v: %v", err, s)
	}
	alone := true
	for _, l := range all {
		if l.ID == u.lineage.ID {
			found = l
		} else if l.State == api.StateRunning {
			u.T.Fatalf("lineage %s had ended before the replication began, but would be started: %+v", l.ID, l)
		}
		alone = alone && (l.State == api.StateRunning || api.Terminal(l.State) && l.ID != u.lineage.ID)
	}
	if found.alone = alone; found.Snapshot != "" && !u.wholeIn(r, found.Snapshot) {
		u.T.Fatalf("%s is not whole in the replica", found.Snapshot)
	}
	if i := slices.Index(found.Args, "--name"); i >= 0 {
		found.program = u.programs[slices.IndexFunc(u.programs, func(p *program) bool { return p.name == found.Args[i+1] })]
	}
	if found.Snapshot == "" || found.Problem != "" {
		return found
	}
	// The job of the chosen checkpoint has no newer one that is whole.
	others, err := filepath.Glob(filepath.Join(filepath.Dir(found.Snapshot), "chk-*"))
	for _, path := range others {
		if d, _ := savepoint.Describe(u.T.Context(), path); err != nil || u.wholeIn(r, path) && d.TriggeredAt.After(found.TakenAt) {
			u.T.Fatalf("%s is whole, and newer than %s: %v", path, found.Snapshot, err)
		}
	}
	return found
}

// wholeIn reports whether the replica has all files of a snapshot.
func (u *user) wholeIn(r *replica, path string) bool {
	d, err := savepoint.Describe(u.T.Context(), path)
	return err == nil && whole(u.T, path) && !slices.ContainsFunc(d.RefersTo, func(folder string) bool { return !below(folder, r.to) })
}

// drillRecovery lets a second cluster continue from a replica while the job runs, with another output.
func (u *user) drillRecovery() {
	r := u.newStateReplica()
	u.replicate(r, u.pauseJobManagers)
	u.resumeJobManagers()
	l := u.awaitRecoverable(r)
	u.freeze(r.to)
	published, p := l.program.output, *l.program
	p.output = u.outputIn(u.newFolder())
	u.pay(published.input)
	p.output.input = &input{dir: u.copyOf(published.input.dir), results: published.input.results}
	u.undisturbedBy(func() {
		s := newSite(u.T, u.smallLayout())
		defer s.Close()
		s.start()
		other := u.at(s)
		args := slices.Concat([]string{"recover", "--drill", "-o", "name", r.to, l.ID, "-D", "execution.checkpointing.interval=300ms"},
			u.programArgs(&p)[1:], hurried)
		started := other.must(args...)
		other.job = s.AwaitJob(started.LastLine(), "runs", harness.IsRunning)
		u.checkContinuation(published, p.output, func() {})
		other.checkClaims(append(claimsIn(started), other.loggedWarnings()...))
		other.must("cancel", other.job.ID)
		u.deleteAt(other)
		other.deleteUnneeded("", ^uint64(0))
	})
	u.checkFrozen()
}

// hurried has the arguments of a job that only serves to check a state.
var hurried = []string{"--rate", "5000", "--interval", "300ms"}

// checkState checks that the state of the running job equals the oracle's. It continues a savepoint in
// one process, with another output.
func (u *user) checkState() {
	p := *u.programOf(u.job)
	published, from := p.output, u.must("savepoint", u.job.ID).LastLine()
	p.output = u.outputIn(u.newFolder())
	p.output.input = published.input
	u.pay(published.input)
	job := &harness.Process{
		Name: "visits", Log: p.output.dir + ".log", Program: u.visits, Args: append(u.programArgs(&p)[2:], hurried...),
		Env: append(slices.Clone(u.Env), "WEIR_EXECUTION_STATE_RECOVERY_PATH="+from),
	}
	job.Start(u.T)
	defer job.Close()
	u.checkContinuation(published, p.output, func() {
		if !job.Running() {
			u.T.Fatalf("the job does not continue from %s in one process:\n%s", from, job.Output())
		}
	})
}

// checkContinuation checks the output rest of a running job that has started from a snapshot of the
// output published. Together they must be the output of an undisturbed run, for so many clicks that every
// timer and session of the snapshot ends, and nearly every account is read. The last payment must be
// newer than the snapshot. poll is called while it waits.
func (u *user) checkContinuation(published, rest *output, poll func()) {
	u.readOutput(published)
	end := published.due + 5000
	want := u.undisturbed(referenceClicks(end), published.repairs)
	u.awaitNone("results that the snapshot's job does not publish", func() (left []string) {
		poll()
		u.readOutput(rest)
		u.readOutput(published)
		for line := range rest.lines {
			if want.lines[line] == nil && dueOf(line) < end && !slices.Contains(rest.input.results, line) {
				u.T.Fatalf("the state differs from the oracle's: %s has %q", rest.dir, line)
			}
		}
		for line := range want.lines {
			if rest.lines[line] == nil && published.lines[line] == nil && !published.lost[line] && dueOf(line) < end {
				left = append(left, line)
			}
		}
		if last := rest.input.results[len(rest.input.results)-1]; rest.lines[last] == nil {
			left = append(left, last)
		}
		return left
	})
	for line := range rest.lines {
		if strings.HasPrefix(line, "0 click ") {
			u.T.Fatalf("%s has the first click, so its job has started without state", rest.dir)
		}
	}
}
