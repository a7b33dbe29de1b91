//go:build cluster && servers

package robustness

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/integration/harness"
)

// This file has the steps of TestOperations in which the job goes to a second site and back.
// losses_test.go has the way there after a loss.

// journey says how the job gets to a second site, and how it returns.
type journey struct {
	// output says how far the replica of the output is when the site is lost. It is "" for a planned move.
	output string
	// hint says when the user follows the hint to the snapshot that the sink agrees with. With "" the
	// user accepts the lack.
	hint string
	// first says how the first site returns. With "" it does not.
	first string
	// samePaths is set if the copies of the input and the output have the paths of the originals.
	samePaths bool
}

const (
	outputBehind = "behind"
	outputAhead  = "ahead"
	outputLags   = "lags"   // it may be behind, ahead, or both
	outputShared = "shared" // the input and the output survive the site

	hintOfDryRun = "of a dry run"
	hintOfStart  = "of the start"

	firstIdle       = "idle" // it has kept running, without the job
	firstHeld       = "held"
	firstUnattended = "unattended"
)

// journeys lists the journeys, which the seeds take in turn. Their number and that of the HA stores
// have no common divisor.
var journeys = []journey{
	{output: outputBehind, hint: hintOfDryRun, first: firstHeld},
	{output: outputBehind, samePaths: true},
	{first: firstIdle},
	{output: outputAhead, first: firstUnattended},
	{output: outputBehind, hint: hintOfStart, first: firstHeld},
	{output: outputShared},
	{output: outputBehind, first: firstUnattended},
	{first: firstIdle},
	{output: outputLags, first: firstHeld},
	{output: outputBehind, hint: hintOfStart, first: firstUnattended},
}

func (j journey) run(u *user) {
	var first *home
	if j.output == "" {
		first = u.moveAway()
	} else {
		first = u.loseSite(j)
	}
	if j.first != "" && u.oneIn(2) {
		o := u.upgrade(oneOf(u, "", "", "failing"))
		o.alone = true
		u.perform(o)
		u.awaitOutput()
	}
	if changes := first.digests.Changes(harness.DigestsOf(u.T, first.untouched...)); len(changes) > 0 {
		u.T.Fatalf("the second site has changed files of the first: %q", changes)
	}
	if j.first != "" {
		u.comeBack(first, j.first)
	}
	u.checkFrozen()
}

// home is what the model knows about a site that the job has left.
type home struct {
	*site
	job                 *api.Job
	otherDirs           []string
	savepoints, claimed map[string]bool
	skips               int

	input  string  // the watched folder
	output *output // as that site sees it

	untouched []string        // folders that must not change until the job returns
	digests   harness.Digests // their files
}

// leave makes a new cluster the current one, and returns the old one.
func (u *user) leave() *home {
	h := &home{site: u.site, job: u.job, otherDirs: u.otherDirs, savepoints: u.savepoints, claimed: u.claimed, skips: u.skips}
	u.enter(&home{site: newSite(u.T, u.layout), savepoints: map[string]bool{}, claimed: map[string]bool{}})
	u.start()
	o := u.programOf(u.job).output
	u.readOutput(o)
	h.input = o.input.dir
	h.output = o.fork()
	return h
}

// enter makes h the current site.
func (u *user) enter(h *home) {
	u.site = h.site
	u.otherDirs = h.otherDirs
	u.savepoints = h.savepoints
	u.claimed = h.claimed
	u.skips = h.skips
}

// protect notes folders that must not change until the job returns.
func (h *home) protect(folders ...string) {
	h.untouched = folders
	h.digests = harness.DigestsOf(h.T, folders...)
}

// fork returns an independent view of o, in which no further result may be repeated.
func (o *output) fork() *output {
	f := *o
	f.files = maps.Clone(o.files)
	f.lines = maps.Clone(o.lines)
	f.presentFiles = maps.Clone(o.presentFiles)
	f.presentLines = maps.Clone(o.presentLines)
	f.lost = maps.Clone(o.lost)
	f.warnings = nil
	return &f
}

// join adds the results that another site has published in the fork f.
func (o *output) join(f *output) {
	maps.Copy(o.files, f.files)
	for line, times := range f.lines {
		o.lines[line] = slices.Concat(o.lines[line], times)
	}
	o.due = max(o.due, f.due)
	o.clicks = max(o.clicks, f.clicks)
}

// continueIn tells the model that the input and the output are now the copies in these folders.
func (o *output) continueIn(input, dir string) {
	o.input.dir = input
	o.dir = dir
	clear(o.presentFiles)
	clear(o.presentLines)
}

// copyOf returns a complete copy of a folder.
func (u *user) copyOf(folder string) string { return newReplica(u.T, folder, u.newFolder(), 0).to }

// move is a recovery, as the user types it.
type move struct {
	replica string
	words   []string // the lineage, flags and the program's arguments
	program *program
	lineage api.Lineage // as the other site has it
}

// command returns the command that starts the job, and must print no warning.
func (m move) command() *command {
	return &command{args: append([]string{"recover", "--start", m.replica}, m.words...), program: m.program, starts: true}
}

func (u *user) stop() {
	o := &command{args: []string{"stop", u.job.ID, "--type", oneOf(u, "canonical", "native")}, ends: true}
	u.executeStep(&step{commands: []*command{o}})
}

// stopForMove stops the job, and copies its state.
func (u *user) stopForMove() move {
	u.stop()
	m := move{words: []string{u.lineage.ID}, program: u.programOf(u.job), lineage: u.lineage}
	if below(u.jobCheckpointDir(), u.storage) {
		m.replica = u.copyOf(u.storage)
	} else {
		m.replica = u.copyOf(u.jobCheckpointDir())
		m.words = append(m.words, "-s", u.copyOf(u.lineage.Snapshot))
	}
	return m
}

// moveAway makes a planned move to a new site.
func (u *user) moveAway() *home {
	m := u.stopForMove()
	first := u.leave()
	first.protect(first.input, first.output.dir)
	m.program.output.continueIn(u.copyOf(first.input), u.copyOf(first.output.dir))
	m.words = append(m.words, u.programArgs(m.program)[1:]...)
	o := m.command()
	o.parallelism = u.job.Parallelism
	u.arrive(m, func() { u.recoverWith(o) })
	return first
}

// recoverWith runs the recovery o.
func (u *user) recoverWith(o *command) *step {
	s := &step{commands: []*command{o}}
	if u.oneIn(3) {
		s = &step{commands: []*command{o, o}, how: "twice at the same time"}
	}
	u.executeStep(s)
	return s
}

// arrive calls start, which recovers the job. It then repeats the command of m, and removes the
// replica as soon as the job does not need it.
func (u *user) arrive(m move, start func()) {
	digests := harness.DigestsOf(u.T, m.replica)
	start()
	if u.lineage.ID != m.lineage.ID || u.lineage.Name != m.lineage.Name {
		u.T.Fatalf("%+v is recovered as %+v", m.lineage, u.lineage)
	}
	u.awaitSelfContained()
	recovered := u.job.ID
	warnings := u.recoverWith(m.command()).claims()
	if u.job.ID != recovered || len(warnings) > 0 {
		u.T.Fatalf("job %s was recovered, and after the same command job %s runs, with the warnings %q", recovered, u.job.ID, warnings)
	}
	if u.oneIn(2) && !slices.Contains(m.words, "-s") { // this cluster has the newest state now
		u.stop()
		u.recoverWith(m.command())
		u.awaitSelfContained()
	}
	if changes := digests.Changes(harness.DigestsOf(u.T, m.replica)); len(changes) > 0 {
		u.T.Fatalf("the recovery has changed the replica: %q", changes)
	}
	maps.DeleteFunc(u.savepoints, func(path string, _ bool) bool { return below(path, m.replica) })
	u.remove(m.replica)
	u.restartJob()
}

// comeBack lets the first site return in the given way, and makes a planned move to it.
func (u *user) comeBack(first *home, how string) {
	u.T.Logf("== the way back to a site that is %s", how)
	switch how {
	case firstHeld:
		first.location = fmt.Sprint("returned-", u.derived)
		first.start()
	case firstUnattended:
		first.start()
		u.awaitUnattended(first)
	}
	m := u.stopForMove()
	parallelism := u.job.Parallelism
	u.Close()
	u.enter(first)
	u.settle()
	if how == firstHeld {
		u.relocate(u.storage)
		u.noteHeld()
		u.checkHeld(u)
	}
	out := m.program.output
	secondInput := out.input.dir
	secondOutput := out.dir
	if u.oneIn(3) {
		out.continueIn(u.newFolder(), u.newFolder())
	} else {
		out.continueIn(first.input, first.output.dir)
		u.allow(m.lineage.ID, saysCopiedOver)
	}
	m.words = append(m.words, u.programArgs(m.program)[1:]...)
	o := m.command()
	if how == firstUnattended {
		o = u.preferReplica(o)
		u.missing(first.output, 0)
		out.join(first.output) // the refusal has announced that both have the same results
	}
	o.parallelism = parallelism
	newReplica(u.T, secondInput, out.input.dir, 0)
	newReplica(u.T, secondOutput, out.dir, 0)
	u.freeze(secondInput, secondOutput)
	u.arrive(m, func() { u.recoverWith(o) })
	u.checkState()
}

// awaitUnattended waits until the first site, which knows nothing of the second, has continued its job.
func (u *user) awaitUnattended(first *home) {
	first.awaitCheckpoint(first.job.ID)
	u.readOutput(first.output)
	published := first.output.clicks
	harness.Until(u.T, "the first site publishes results", func() bool {
		first.awaitCheckpoint(first.job.ID)
		return len(u.missing(first.output, published)) == 0 && first.output.clicks > published
	})
}

// awaitCheckpoint waits until a job runs and has completed another checkpoint.
func (s *site) awaitCheckpoint(id string) {
	s.AwaitJob(id, "completes a checkpoint", func(j *api.Job) bool {
		return harness.IsRunning(j) && s.Run("checkpoint", id).Code == 0
	})
}

// preferReplica checks that the recovery o is refused, because both sites have run. It ends the job
// of this site as the hint says, and returns the rest of the hint.
func (u *user) preferReplica(o *command) *command {
	refused := u.expect([]int{4}, o.args...)
	if !strings.Contains(refused.Stderr, "BOTH_SITES_RAN") {
		u.T.Fatalf("both sites have run: %v", refused)
	}
	return &command{
		args: u.followHint(refused.Stderr), program: o.program, starts: true, goesBack: true,
		warns: "for input that the snapshot has not read",
	}
}

// followHint returns the arguments of the weir recover that text advises. If the hint makes a dry run
// and cancels the current job first, followHint does that.
func (u *user) followHint(text string) []string {
	_, hint, found := strings.Cut(text, ":  weir recover ")
	if !found {
		u.T.Fatalf("no hint to weir recover in:\n%s", text)
	}
	hint, _, _ = strings.Cut(hint, "\n")
	hint = "recover " + strings.ReplaceAll(hint, "'", "") // no argument has a space or a quote
	if check, start, cancels := strings.Cut(hint, " && { weir cancel "+u.job.ID+"; weir "); cancels {
		hint, _, _ = strings.Cut(start, "; }")
		u.must(strings.Fields(check)...)
		u.must("cancel", u.job.ID)
		u.settle()
		u.retained[u.job.ID] = !u.deletesOnCancel || u.lineage.Snapshot != ""
	}
	return strings.Fields(hint)
}
