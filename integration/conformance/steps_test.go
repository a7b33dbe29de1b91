package conformance

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// step is something that happens to a job. It begins when a committed checkpoint has all records
// that were read, and it leaves a job running.
type step struct {
	name string
	take func(r *run)
}

var steps = []step{
	{"kill", (*run).killBetweenCheckpoints},
	{"kill-at-barrier", func(r *run) { r.killAt(barrier) }},
	{"kill-at-commit", func(r *run) { r.killAt(commit) }},
	{"rescale", (*run).rescale},
	{"type", (*run).upgradeType},
	{"uid", (*run).upgradeMappedUID},
	{"uid-dropped", (*run).upgradeDroppedUID},
	{"target", (*run).upgradeTarget},
	{"stateless", (*run).upgradeStateless},
	{"rollback", (*run).rollBack},
	{"stop", (*run).stopAndStart},
	{"no-claim", func(r *run) { r.restore(api.RestoreNoClaim) }},
	{"claim", func(r *run) { r.restore(api.RestoreClaim) }},
	{"legacy", func(r *run) { r.restore(api.RestoreLegacy) }},
	{"type-from-savepoint", (*run).restoreOtherType},
	{"uid-from-savepoint", (*run).restoreOtherUID},
	{"uid-before-commit", (*run).dropBeforeCommit},
	{"older-savepoint", (*run).restoreOlder},
	{"fork", (*run).fork},
	{"same-job-id", (*run).sameJobID},
	{"on-copy", (*run).continueOnCopy},
	{"predecessor", (*run).abortPredecessor},
	{"target-behind", (*run).recoverBehind},
	{"drill", func(r *run) { r.drillBeside() }},
	{"drill-with-sink-that-ignores-drills", (*run).drillWithUnawareSink},
	{"reload", (*run).reload},
	{"target-emptied", (*run).emptyTarget},
	{"quiet", (*run).quiet},
	{"outage", (*run).outage},
	{"password", (*run).newPassword},
}

// kill ends a TaskManager of the job, and waits until the job runs again.
func (r *run) kill() {
	r.t.Helper()
	r.replaceTaskManager()
	r.awaitRunning(r.main)
}

// replaceTaskManager ends a TaskManager of the job, and waits until the job restarts.
func (r *run) replaceTaskManager() {
	r.t.Helper()
	before := r.awaitRunning(r.main)
	subtasks := before.Vertices[0].Subtasks
	victim := subtasks[r.rand.IntN(len(subtasks))].TaskManagerID
	for i := range r.members {
		if r.cluster.TaskManagerID(i) == victim {
			r.must(r.cluster.StopTaskManager(i))
		}
	}
	r.must(r.cluster.AddTaskManager())
	r.members++
	// A move does not count among the restarts.
	r.await(func() string {
		return unless(r.alive(r.main).Incarnation > before.Incarnation, "the job has not restarted")
	})
}

// killBetweenCheckpoints restores a checkpoint that is committed, while the sinks have later records.
// A source that loses these must warn.
func (r *run) killBetweenCheckpoints() {
	r.send(r.main)
	r.kill()
	r.await(func() string {
		warned := slices.ContainsFunc(r.events(r.main.job), func(e string) bool { return strings.Contains(e, "can't repeat records") })
		return unless(warned == (r.adapter.guarantee == atMostOnce), fmt.Sprint("the job warns of lost records: ", warned))
	})
}

// hold sends records, calls request for a checkpoint, and returns when the ledger holds that at the
// given moment. With commit, it also returns the result of the request.
func (r *run) hold(at moment, request func(*pipeline) (trigger string)) (result *api.OperationResult, release func()) {
	r.t.Helper()
	r.checkpoint(r.main) // a job that has just started has not committed its snapshot yet
	r.send(r.main)
	output, before := r.main.program.Output, r.alive(r.main)
	release = r.ledger.hold(output, at)
	defer r.ledger.holdNoMore(output)
	trigger := request(r.main)
	r.await(func() string {
		restarted := r.alive(r.main).Restarts > before.Restarts
		holding := r.ledger.holding(output)
		if at == barrier {
			return unless(len(holding) > 0, "no barrier has reached the ledger")
		}
		o, err := r.api().Operation(r.ctx, r.main.job, trigger)
		r.must(err)
		var ended bool
		result, ended, err = o.Ended()
		r.must(err)
		// A job also takes checkpoints by itself, such as at the end of a careful replay. The commit of
		// one would block the barrier of the request. A commit that was held before the request's
		// checkpoint had completed is another one's.
		for id := range holding {
			if ended && id < result.CheckpointID || !ended && o.Progress.Subtasks > 0 {
				r.ledger.letPass(output, id)
			}
		}
		return unless(ended && (restarted || holding[result.CheckpointID] >= r.ledgerSubtasks(before)),
			"the commit has not reached the ledger")
	})
	return result, release
}

func (r *run) killAt(at moment) {
	_, release := r.hold(at, r.requestCheckpoint)
	defer release()
	r.kill()
}

func (r *run) rescale() {
	r.send(r.main)
	now := r.alive(r.main).Parallelism
	r.operate(r.main, r.api().Rescale, api.RescaleRequest{Parallelism: 1 + (now+r.rand.IntN(maxParallelism-1))%maxParallelism})
}

// runUpgrade performs an upgrade to its end. It calls started once the new job runs, unless the
// upgrade ends earlier.
func (r *run) runUpgrade(next program, request api.UpgradeRequest, started func(id job.ID)) *api.Upgrade {
	r.t.Helper()
	request.Args = r.args(next)
	request.Settings = r.anyParallelism()
	u, err := r.api().Upgrade(r.ctx, r.main.job, request)
	r.must(err)
	r.await(func() string {
		u, err = r.api().UpgradeStatus(r.ctx, u.ID)
		r.must(err)
		if id := job.ID(u.NewJob); u.Phase == api.UpgradeStart && started != nil && running(r.describe(id)) {
			started(id)
			started = nil
		}
		return unless(u.Ended(), "the upgrade is in the phase "+u.Phase)
	})
	r.absorb(r.main)
	r.main.job = job.ID(u.Job)
	return u
}

// hurry requests the first checkpoint of an upgrade's new job, for which the cluster would wait.
func (r *run) hurry(id job.ID) {
	_, _ = r.api().Checkpoint(r.ctx, id, api.CheckpointRequest{}) // the upgrade reports a job that has ended
}

// upgrade replaces the program. The stop of the old job must publish all its results.
func (r *run) upgrade(next program, request api.UpgradeRequest) {
	r.t.Helper()
	if u := r.runUpgrade(next, request, r.hurry); u.Phase != api.UpgradeCompleted {
		r.fail("the upgrade is %s: %v", u.Phase, u.Error)
	}
	output := r.main.program.Output
	r.main.program = next
	r.verify(output, true)
}

func (r *run) upgradeType() {
	r.send(r.main)
	next := r.main.program
	next.OtherType = !next.OtherType
	r.upgrade(next, api.UpgradeRequest{})
}

// upgradeMappedUID gives the connector another uid, and its state with it.
func (r *run) upgradeMappedUID() {
	r.send(r.main)
	next := r.main.program
	next.UID = r.newName("uid")
	r.upgrade(next, api.UpgradeRequest{
		Restore: api.Restore{MapUIDs: map[string]string{r.main.program.UID: next.UID}}, BlueGreen: r.rand.IntN(2) == 0,
	})
}

// prepareToLeave precedes a step that abandons the state of the connector, or its target. A sink gets
// records that only the stop can publish. A bounded source shows first that it has skipped nothing.
func (r *run) prepareToLeave() {
	switch {
	case r.sink != nil:
		r.send(r.main)
	case r.bounded:
		r.finish(r.main)
		r.main.read = table{}
		r.submit(r.main, "", api.Restore{})
		r.advance(r.main)
	}
}

// forget tells the oracle that the source has lost its state. The new job must not have committed
// any record yet.
func (r *run) forget() {
	if !r.adapter.consumes {
		r.main.read = table{}
	}
}

// upgradeForgetting is an upgrade after which the source reads its input again.
func (r *run) upgradeForgetting(next program, request api.UpgradeRequest) {
	r.t.Helper()
	r.forget() // the old job has nothing left to commit
	r.upgrade(next, request)
}

// upgradeDroppedUID gives the connector another uid, and drops its state with -n.
func (r *run) upgradeDroppedUID() {
	r.prepareToLeave()
	next, request := r.main.program, api.UpgradeRequest{Restore: api.Restore{AllowNonRestored: true}}
	if next.UID = r.newName("uid"); r.sink != nil {
		r.upgrade(next, request)
	} else {
		r.upgradeForgetting(next, request)
	}
}

func (r *run) upgradeStateless() {
	r.prepareToLeave()
	next, request := r.main.program, api.UpgradeRequest{Mode: api.ModeStateless}
	if r.sink == nil {
		r.upgradeForgetting(next, request)
		return
	}
	next.Input = r.newInput() // the same records again could hide a loss
	r.upgrade(next, request)
}

// upgradeTarget names another folder, topic, table, queue or URL. The old one is no longer used.
func (r *run) upgradeTarget() {
	r.prepareToLeave()
	old, next := r.main.program, r.main.program
	if r.sink != nil {
		next.Output = r.newOutput()
	} else {
		next.Input = r.newInput()
	}
	var request api.UpgradeRequest
	if r.adapter.tied {
		if u := r.runUpgrade(next, request, nil); u.Phase != api.UpgradeFailed || !strings.Contains(fmt.Sprint(u.Error), "another uid") {
			r.fail("the upgrade was not refused with advice: it is %s: %v", u.Phase, u.Error)
		}
		r.advance(r.main)
		next.UID, request.Restore.AllowNonRestored = r.newName("uid"), true
	}
	r.upgrade(next, request)
	if !r.bounded {
		r.offer(&pipeline{program: old})
	}
}

// rollBack upgrades to a program that processes records, and fails before its first checkpoint.
func (r *run) rollBack() {
	r.send(r.main)
	next := r.main.program
	next.Broken = true
	u := r.runUpgrade(next, api.UpgradeRequest{}, func(id job.ID) {
		before := r.written(r.main)
		r.offer(r.main)
		r.await(func() string {
			return unless(r.written(r.main) > before || !running(r.describe(id)), "the new program has read nothing")
		})
		r.hurry(id)
	})
	if u.Phase != api.UpgradeFailed || u.Job == u.OldJob {
		r.fail("the upgrade was not rolled back: it is %s: %v", u.Phase, u.Error)
	}
}

// stop stops the job, which must publish all its results.
func (r *run) stop() {
	r.t.Helper()
	r.operate(r.main, r.api().Stop, api.StopRequest{})
	r.awaitEnd(r.main, api.StateFinished)
	r.verify(r.main.program.Output, true)
}

func (r *run) stopAndStart() {
	r.send(r.main)
	r.stop()
	r.must(r.start(r.main.program, api.Restore{}))
}

// requestSavepoint requests a savepoint in a random format.
func (r *run) requestSavepoint(p *pipeline) (trigger string) {
	r.t.Helper()
	format := []string{api.FormatCanonical, api.FormatNative}[r.rand.IntN(2)]
	trigger, err := r.api().Savepoint(r.ctx, p.job, api.SavepointRequest{FormatType: format})
	r.must(err)
	return trigger
}

func (r *run) savepoint() *api.OperationResult {
	r.t.Helper()
	result, err := r.outcome(r.main, r.requestSavepoint(r.main))
	r.must(err)
	return result
}

// cancelBeforeCommit cancels the job after a savepoint with results that are not published.
func (r *run) cancelBeforeCommit() (path string) {
	r.t.Helper()
	savepoint, release := r.hold(commit, r.requestSavepoint)
	defer release()
	r.must(r.api().Cancel(r.ctx, r.main.job))
	r.awaitEnd(r.main, api.StateCanceled)
	return savepoint.Location
}

// cancelAfterCommit cancels the job after a savepoint with new results. Only those that the sink
// holds back are not published.
func (r *run) cancelAfterCommit() (path string) {
	r.t.Helper()
	r.send(r.main)
	path = r.savepoint().Location
	r.checkpoint(r.main)
	r.verify(r.main.program.Output, !r.adapter.holdsBack)
	r.must(r.api().Cancel(r.ctx, r.main.job))
	r.awaitEnd(r.main, api.StateCanceled)
	return path
}

// restore continues from a savepoint, and then from the new job's first checkpoint. By then it must
// not need a savepoint that it has not claimed.
func (r *run) restore(mode string) {
	path := r.cancelBeforeCommit()
	r.must(r.start(r.main.program, api.Restore{Path: path, Mode: mode}))
	r.checkpoint(r.main)
	if mode == api.RestoreNoClaim {
		r.must(os.RemoveAll(path))
	}
	r.send(r.main)
	r.kill()
}

// restoreOrRefuse continues from a savepoint with the program next. If that is refused, the present
// program must be able to continue.
func (r *run) restoreOrRefuse(next program, from api.Restore) (accepted bool) {
	r.t.Helper()
	err := r.start(next, from)
	if err != nil {
		r.t.Logf("%s is refused: %v", r.step, err)
		r.must(r.start(r.main.program, api.Restore{Path: from.Path}))
	}
	return err == nil
}

// restoreOtherType gives unpublished results to a program with another type of records.
func (r *run) restoreOtherType() {
	path, next := r.cancelBeforeCommit(), r.main.program
	next.OtherType = !next.OtherType
	r.restoreOrRefuse(next, api.Restore{Path: path})
}

// restoreOtherUID asks to drop the connector's state. That must be possible unless a sink holds
// results back.
func (r *run) restoreOtherUID() {
	next := r.main.program
	next.UID = r.newName("uid")
	if r.sink != nil {
		if r.restoreOrRefuse(next, api.Restore{Path: r.cancelAfterCommit(), AllowNonRestored: true}) {
			r.checkpoint(r.main)
			r.verify(next.Output, true)
		} else if !r.adapter.holdsBack {
			r.fail("the start was refused, although all results are published")
		}
		return
	}
	r.prepareToLeave()
	path := r.savepoint().Location
	r.stop()
	r.must(r.start(next, api.Restore{Path: path, AllowNonRestored: true}))
	r.forget()
}

// dropBeforeCommit asks to drop the state of a sink whose last commit has not happened. Unless that is
// refused, the results must be published.
func (r *run) dropBeforeCommit() {
	path, next := r.cancelBeforeCommit(), r.main.program
	next.UID = r.newName("uid")
	if r.restoreOrRefuse(next, api.Restore{Path: path, AllowNonRestored: true}) {
		r.checkpoint(r.main)
		r.verify(next.Output, true)
	}
}

// restoreOlder goes back to a savepoint after which the job has published more. Those records are
// read and published again, and so may be the results that were waiting in the savepoint.
func (r *run) restoreOlder() {
	r.send(r.main)
	older := r.savepoint()
	r.awaitCommit(r.main, older.CheckpointID)
	r.absorbUpTo(r.main, older.CheckpointID)
	read := maps.Clone(r.main.read)
	var waiting []int64
	if r.adapter.holdsBack {
		waiting = r.unpublished(r.main.program.Output)
	}
	r.advance(r.main)
	r.advance(r.main)
	r.stop()
	for _, id := range waiting {
		r.oracle.expect(r.main.program.Output, id, bounds{0, 1})
	}
	r.main.read = read
	r.must(r.start(r.main.program, api.Restore{Path: older.Location}))
}

// fork runs a second job, with a target of its own, from a savepoint that the first job is slow to
// commit. The first job's target must get each record once. The second one's gets the results that
// were waiting in the savepoint, and its own.
func (r *run) fork() {
	output := r.main.program.Output
	savepoint, release := r.hold(commit, r.requestSavepoint)
	second := &pipeline{program: r.main.program}
	second.program.Output = r.newOutput()
	said := r.submit(second, "", api.Restore{Path: savepoint.Location})
	r.awaitCommit(second, r.operate(second, r.api().Checkpoint, api.CheckpointRequest{}).CheckpointID)
	earlier := maps.Clone(r.main.read)
	r.absorb(r.main) // the second job has committed the savepoint to the ledger
	before := r.unpublished(output)
	if r.sink != nil && r.adapter.replaces {
		// After older-savepoint the first table may already have the rows that wait in this savepoint.
		before = slices.DeleteFunc(slices.Collect(maps.Keys(r.main.read)), func(id int64) bool { return id < 0 || earlier[id] != 0 })
		r.oracle.inherited[second.program.Output] = maps.Clone(r.oracle.last[output])
	}
	second.read = maps.Clone(r.main.read)
	r.advance(second)
	r.finish(second)
	release()
	r.checkpoint(r.main)
	r.checkpoint(r.main) // its barrier follows the sink's commit of the first
	var waiting []int64
	if r.adapter.holdsBack {
		waiting = r.unpublished(output)
	}
	for _, id := range before {
		if slices.Contains(waiting, id) {
			r.oracle.expect(second.program.Output, id, bounds{1, 1})
		} else {
			r.oracle.expect(second.program.Output, id, bounds{0, 1})
		}
	}
	r.verify(second.program.Output, true)
	names := func(s string) bool { return strings.Contains(s, second.program.Output) }
	r.await(func() string { // events are written in the background
		return unless(len(waiting) == 0 || slices.ContainsFunc(append(r.events(second.job), said...), names),
			"the second job has published waiting results, and no warning or event names their folder")
	})
}

// sameJobID runs the job twice with an id that the client has chosen, each time on a new cluster and
// without state, as a scheduler does every night.
func (r *run) sameJobID() {
	id := fmt.Sprintf("%016x%016x", r.rand.Uint64(), r.rand.Uint64())
	for range 2 {
		if r.adapter.bounded {
			r.finish(r.main)
		} else {
			r.stop()
		}
		r.newCluster()
		clear(r.ledger.commits) // no job runs
		r.main.program.Input = r.newInput()
		r.submit(r.main, id, api.Restore{})
		r.advance(r.main)
		r.advance(r.main)
	}
}

// reload changes a table while its job is stopped, loses the deletes, and loads the table again. The
// job must read each row once more, and delete those that have vanished, also if it is killed.
func (r *run) reload() {
	r.stop()
	input := r.main.program.Input
	vanished := func(c record) bool { return c.Amount == deleted && r.main.read[c.ID] != 0 }
	r.source.loseDeletes(r.locate(input), func() {
		r.await(func() string {
			r.offer(r.main)
			return unless(slices.ContainsFunc(r.oracle.last[input].records(), vanished), "no row of the job was deleted")
		})
	})
	for id := range r.main.read {
		r.main.read[id] = 0 // the job has the row, and has yet to read or to delete it
	}
	settings := r.anyParallelism()
	settings["execution.state-recovery.reload"] = r.main.program.UID
	r.must(r.startWith(r.main.program, api.StartRequest{Settings: settings}))
	if r.rand.IntN(2) == 0 {
		r.kill()
	}
	r.catchUp(r.main) // before new changes replace the vanished rows
}

// quiet lets a job go without records: over checkpoints, the loss of its idle connections, and a new
// leader. The sinks have records from before that. At last the job restores a checkpoint without any.
func (r *run) quiet() {
	r.send(r.main)
	r.must(r.cluster.ReplaceJobManager())
	r.await(func() string {
		_, err := r.api().Job(r.ctx, r.main.job)
		return unless(err == nil, fmt.Sprint("the new leader does not have the job: ", err))
	})
	for range 3 {
		r.checkpoint(r.main)
	}
	if p := r.system.proxy; p != nil {
		p.Cut(true)
		p.Heal()
	}
	r.checkpoint(r.main)
	r.kill()
}

// provoke offers records and requests checkpoints until the job has noticed a fault, or has shown that
// it does not need its server for them.
func (r *run) provoke(noticed func() bool) {
	r.t.Helper()
	restarts, before := r.alive(r.main).Restarts, r.written(r.main)
	r.offer(r.main)
	trigger := ""
	r.await(func() string {
		j := r.alive(r.main)
		if j.Restarts > restarts || noticed() || r.sink == nil && r.written(r.main) > before {
			return ""
		}
		if trigger == "" && r.written(r.main) > before {
			trigger = r.requestCheckpoint(r.main)
		}
		return "the job neither continues nor restarts"
	})
}

// outageLength is how long a server refuses connections.
const outageLength = 700 * time.Millisecond

// outage loses the requests or the responses of the connector, and then refuses its connections.
func (r *run) outage() {
	p := r.system.proxy
	if p == nil {
		r.fail("the adapter has no proxy, and does not declare why")
	}
	held, requests := p.Held(), r.rand.IntN(2) == 0
	p.Silence(requests, !requests)
	if r.adapter.holdsBack { // its checkpoints do not need the server, but its start does
		before := r.written(r.main)
		r.offer(r.main)
		r.await(func() string { // a sink that is still publishing restored results is blocked
			return unless(r.written(r.main) > before || p.Held() > held, "the job neither reads nor calls its server")
		})
		r.replaceTaskManager()
		r.await(func() string { return unless(p.Held() > held, "the sink has not called its server") })
	} else {
		r.provoke(func() bool { return p.Held() > held })
	}
	p.Cut(true)
	<-time.After(outageLength)
	p.Heal()
}

// newPassword changes the password at the server and ends the connections. The job gets the password
// only after it has failed without it.
func (r *run) newPassword() {
	if r.system.setPassword == nil {
		r.fail("the adapter has no password, and does not declare why")
	}
	r.changePassword()
	r.system.proxy.Cut(true)
	r.system.proxy.Heal()
	r.provoke(func() bool { return false })
	r.writeSecret()
	r.advance(r.main)
	for _, text := range r.events(r.main.job) {
		r.checkNoPassword(text)
	}
}
