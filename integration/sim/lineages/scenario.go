package lineages

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// commands lists the user commands; repeated entries are drawn more often. The suffix -s means
// "with a snapshot", and -0.1 means the command of that release.
var commands = []string{
	"run", "run-s", "run-s", "savepoint", "savepoint", "stop", "drain", "cancel", "cancel", "cancel-s", "rescale",
	"start", "start", "start", "start-s", "upgrade", "upgrade", "upgrade", "upgrade", "blue-green", "blue-green",
	"install", "install", "install", "install-0.1", "uninstall", "upgrade-0.1", "dispose", "delete-unneeded",
	"delete-unneeded", "expire", "end-input", "start-held",
}

// command runs a user command. id is unique for each invocation.
type command func(id string) error

// scenario drives one run: first commands and faults, then a phase without faults in which
// everything must end.
func (w *world) scenario() {
	w.enter(pick(w, "run", "install"), true)
	if w.release {
		for range 1 + w.rng.IntN(6) {
			w.enter(pick(w, "upgrade-0.1", "upgrade-0.1", "upgrade-0.1", "savepoint", "run-s", "expire"), true)
		}
		w.enter("upgrade-0.1", false)
		w.sleep(w.upToOneOf(100, 1000))
		w.log("the cluster is upgraded from 0.1")
		w.until(func() bool { return w.leader.ready })
		w.killLeader()
		w.release = false
	}
	var travels []string
	if len(w.clusters) == 1 {
		travels = strings.Fields(pick(w, "", "", "", "drill", "drill", "move", "move move", "move drill", "neighbour"))
	}
	w.work(10+w.rng.IntN(20), travels)
}

// work issues n commands, takes the steps of travel between them, and then finishes.
func (w *world) work(n int, travels []string) {
	for i := range n {
		if len(travels) > 0 && w.chance(2/float64(n-i)) {
			w.travel(travels[0])
			travels = travels[1:]
		}
		if len(w.clusters) > 1 && w.chance(0.3) {
			w.enter(pick(w, "dispose", "dispose", "run-s"), false)
		}
		w.fault()
		if w.someJob(true) == "none" && w.chance(0.7) {
			w.enter(pick(w, "start", "start", "install", "run-s", "run"), true)
		}
		w.enter(pick(w, commands...), w.chance(0.4))
		w.sleep(w.upToOneOf(20, 300, 2000))
	}
	w.log("faults end")
	w.faulty, w.outageUntil = false, 0
	w.finish()
	w.users.dead = true
}

func (w *world) fault() {
	switch n := w.rng.IntN(20); {
	case n < 3:
		w.killCountdown = 1 + w.rng.IntN(pick(w, 20, 150))
	case n < 5:
		id := w.someJob(true)
		w.after(&w.users, w.upTo(time.Second), func() {
			if m := w.leader.masters[id]; m != nil && !m.dead && w.faulty {
				w.Counts["worker-kills"]++
				m.killWorker("its worker is killed")
			}
		})
	case n < 6:
		w.after(&w.users, w.upTo(300*time.Millisecond), func() {
			if w.faulty {
				w.outage = pick(w, "/", "/sp", w.checkpointDir+"/", volumes, w.checkpointDir+"/"+w.someJob(w.chance(0.5)))
				w.outageUntil = w.now + w.upTo(5*time.Second)
				w.log("%s can't be reached until %.3f", w.outage, w.outageUntil.Seconds())
				w.Counts["outages"]++
			}
		})
	case n < 7 && w.losses:
		w.loseDeletes(w.someJob(true))
	}
}

// enter issues a command, sometimes twice. If patient is set, it waits for the command and for any
// upgrade to end.
func (w *world) enter(kind string, patient bool) {
	text, do := w.choose(kind)
	running := 0
	once := func(delay time.Duration) {
		running++
		w.runningCommands++
		w.spawn(&w.users, func() {
			w.sleep(delay)
			id := w.newID("j")
			w.log("$ %s %s (%s)", kind, text, id)
			err := do(id)
			if w.log("$ %s (%s) returns %v", kind, id, err); err == nil {
				w.Counts[kind]++
			} else {
				w.Counts["refused"]++
			}
			running--
			w.runningCommands--
		})
	}
	if once(0); !w.release && w.chance(0.2) {
		once(w.upToOneOf(5, 200, 5000))
	}
	if patient {
		w.within(6*time.Second, func() bool { return running == 0 && len(w.leader.upgrading) == 0 })
	}
}

// choose draws the arguments of a command, and returns them as text along with the command.
func (w *world) choose(kind string) (string, command) {
	live, ended, name := w.someJob(true), w.someJob(false), pick(w, "a", "a", "b")
	program := pick(w, pick(w, "v1", "v2", "v3"),
		pick(w, "v1", "v2", "v3", failing, failing, flaky, silent, incompatible))
	if len(w.facts) == 0 || w.release && program == incompatible {
		program = "v1"
	}
	outside := !w.release && w.chance(w.outside)
	submit := func(rec *metapb.JobRecord, from api.Restore) error {
		return w.call(func(l *leader) error {
			l.setDir(rec, outside)
			return l.submit(lineage.Request{Record: rec}, from, intent{})
		})
	}
	switch kind {
	case "run", "run-s":
		var from api.Restore
		if kind == "run-s" {
			from = w.someSnapshot()
		}
		return fmt.Sprint(program, " ", from.Path, " ", from.Mode), func(id string) error {
			return submit(&metapb.JobRecord{JobId: id, BinarySha256: []byte(program)}, from)
		}
	case "start", "start-s":
		var r startRequest
		if kind == "start-s" && w.chance(0.7) {
			r.from = w.someSnapshot()
		}
		r.withoutState = kind == "start-s" && r.from.Path == ""
		return fmt.Sprint(ended, " ", r.from.Path, " ", r.from.Mode), func(id string) error {
			return w.call(func(l *leader) error {
				return l.startAgain(ended, startRequest{id, "", r.from, r.withoutState})
			})
		}
	case "upgrade", "blue-green":
		return live + " " + program, func(id string) error {
			return w.call(func(l *leader) error {
				return l.beginUpgrade(live, upgradeRequest{id: id, program: program, blueGreen: kind == "blue-green", outside: outside})
			})
		}
	case "upgrade-0.1":
		follow := w.chance(0.2)
		return fmt.Sprint(live, " ", program, " follow=", follow), func(id string) error {
			return w.upgradeAsReleased(live, id, program, follow)
		}
	case "install", "install-0.1": // the command of 0.1 submits a new job if the old one has left the history
		mode := pick(w, api.ModeSavepoint, api.ModeLastState, api.ModeStateless)
		var first api.Restore // -s is used if the name is new
		if !w.release && w.chance(0.6) {
			first = w.someSnapshot()
		}
		blueGreen := mode != api.ModeStateless && w.chance(0.2)
		text := fmt.Sprint(name, " ", program, " ", mode, " blue-green=", blueGreen, " ", first.Path, " ", first.Mode)
		return text, func(id string) error {
			if x := lineage.Table(w.lineages).Named(name); x != nil && kind == "install" {
				return w.call(func(l *leader) error {
					return l.beginUpgrade(x.JobId, upgradeRequest{id, program, name, mode, blueGreen, outside})
				})
			}
			return submit(installed(id, program, name), first)
		}
	}
	return w.chooseWithoutProgram(kind, live, name)
}

// chooseWithoutProgram is choose for the commands that name no program. live is a running job, and
// name an install name.
func (w *world) chooseWithoutProgram(kind, live, name string) (string, command) {
	switch kind {
	case "start-held":
		return "", func(string) error { return w.startHeld() }
	case "uninstall":
		return name, func(string) error { return w.call(func(l *leader) error { return l.uninstall(name) }) }
	case "dispose":
		at := pick(w, "", mount) + pick(w, w.visible()...)
		return at, func(string) error { return w.dispose(at) }
	case "delete-unneeded":
		return "", func(string) error { return w.deleteUnneeded(0.7) }
	case "expire":
		return "", func(string) error {
			w.expired = w.clock().UnixMilli()
			return w.call(func(l *leader) error { l.forgetOld(); return nil })
		}
	}
	return live, func(id string) error { return w.toJob(kind, live, id) }
}

// toJob runs a command that addresses a running job.
func (w *world) toJob(kind, job, id string) error {
	f := w.facts[job]
	if f == nil || f.output == nil && kind != "cancel" {
		return errNotFound
	}
	o := &metapb.Operation{TriggerId: id, Target: "/sp/" + id, Kind: metapb.Operation_KIND_STOP, Drain: kind == "drain"}
	if !w.release && w.chance(0.5) {
		o.Target = w.storage + o.Target
	}
	switch kind {
	case "cancel":
		return w.cancel(job)
	case "end-input":
		f.output.ends = true
		if m := w.leader.masters[job]; m != nil && m.task != nil && m.task.running {
			m.task.endInput()
		}
		return nil
	case "savepoint":
		o.Kind = metapb.Operation_KIND_SAVEPOINT
	case "rescale":
		o.Kind, o.JobParallelism = metapb.Operation_KIND_RESCALE, 2
		if s := w.jobs[job]; s != nil && s.Record.JobParallelism == 2 {
			o.JobParallelism = 1
		}
	case "cancel-s":
		o.Kind, f.disturbed = metapb.Operation_KIND_CANCEL, true
	default:
		f.disturbed = true
	}
	err := w.operate(job, o)
	if err == nil && kind != "rescale" && !w.linked && w == w.clusters[0] {
		w.target = o.Target
	}
	return err
}

// someJob returns the id of a random running or ended job, preferring the newest, or "none".
func (w *world) someJob(live bool) string {
	all := slices.DeleteFunc(values(w.jobs), func(s *ha.JobState) bool { return live != (s.Result == nil) })
	slices.SortStableFunc(all, func(a, b *ha.JobState) int {
		return int(b.Record.SubmittedAtMs - a.Record.SubmittedAtMs)
	})
	if len(all) == 0 {
		return "none"
	}
	return pick(w, all[0], pick(w, all...)).Record.JobId
}

// someSnapshot returns a random snapshot to start from, under one of the paths that lead to it.
func (w *world) someSnapshot() api.Restore {
	from := api.Restore{
		Path: pick(w, link, pick(w, "", "", mount)+pick(w, w.visible()...)),
		Mode: pick(w, api.RestoreNoClaim, api.RestoreClaim, api.RestoreLegacy),
	}
	if s := w.jobs[w.someJob(w.chance(0.7))]; s != nil && len(s.Pointers) > 0 && w.chance(0.4) {
		if from.Path = s.Pointers[len(s.Pointers)-1].Path; s.Result == nil {
			from.Mode = api.RestoreNoClaim
		}
	}
	// A user may claim a snapshot of an unknown job, and thereby says that no other cluster needs it.
	if s := w.snapshots[w.real(from.Path)]; from.Path == link && w != w.clusters[0] || s != nil && w.facts[s.by.id] == nil {
		from.Mode = api.RestoreNoClaim
	}
	if w.release { // release 0.1 does not resolve the link, so the link must not change
		from.Path, w.linked = link, w.linked || w.target != ""
		if slices.ContainsFunc(values(w.facts), func(f *facts) bool {
			return f.origin != nil && f.origin.path == w.target
		}) {
			from.Path = "/sp/none"
		}
	}
	return from
}

// call sends a request to the leader. If the leader dies, the client usually retries with the next
// one.
func (w *world) call(request func(*leader) error) error {
	for {
		w.until(func() bool { return w.leader.ready && !w.leader.dead })
		var err error
		l, done := w.leader, false
		l.run(func() { l.lag(); err = request(l); done = true })
		if w.until(func() bool { return done || l.dead }); done {
			return err
		}
		if w.chance(0.3) {
			return errUnavailable
		}
	}
}

func (w *world) operate(job string, o *metapb.Operation) error {
	return w.call(func(l *leader) error {
		m := l.masters[job]
		if m == nil {
			return errConflict
		}
		err := m.operate(o)
		if err == nil && !m.await(o.TriggerId, 20*time.Second, func() bool { return false }) {
			return errUnavailable
		}
		return err
	})
}

func (w *world) cancel(job string) error {
	return w.call(func(l *leader) error {
		if m := l.masters[job]; m != nil {
			m.facts.disturbed = true
			return m.cancel(false)
		}
		return errConflict
	})
}

func (w *world) dispose(at string) error {
	s := w.snapshots[w.real(at)]
	if s == nil {
		return errNotFound
	}
	w.disposed[s.path] = true
	trigger := w.newID("d")
	return w.call(func(l *leader) error { return l.disposal(trigger, at) })
}

// deleteUnneeded deletes the given fraction of the snapshots that no job needs.
func (w *world) deleteUnneeded(share float64) error {
	var paths []string
	err := w.call(func(l *leader) error { paths = l.unneeded(); return nil })
	for _, at := range paths {
		if w.chance(share) && w.dispose(at) == nil {
			w.Counts["deleted-snapshots"]++
		}
	}
	return err
}

// disposeAgain retries the disposals that failed, as a user would.
func (w *world) disposeAgain() {
	for _, s := range values(w.snapshots) {
		if s.deleting && w.disposed[s.path] && w.owns(s.base(s.path)) {
			s.blocked = w.dispose(s.path) == errInUse // checkLeftovers reports other failures
		}
	}
}

// uninstallAll removes all install names, because the last state of an installed job is a root.
func (w *world) uninstallAll() {
	for _, x := range values(w.lineages) {
		if x.InstallName != "" {
			// This may fail, because another job's pin can delay the end of the job.
			_ = w.call(func(l *leader) error { return l.uninstall(x.InstallName) })
		}
	}
}

// abandonHeld continues the jobs that are still held without state, because the deletions of their
// lineages wait for that.
func (w *world) abandonHeld() {
	for _, id := range keys(w.jobs) {
		if !w.leader.held(id) {
			continue
		}
		r := startRequest{id: w.newID("j"), withoutState: true}
		err := w.call(func(l *leader) error { return l.startAgain(id, r) })
		w.log("the start of %s without state returns %v", id, err)
	}
}

// finish ends all jobs, and then deletes all snapshots.
func (w *world) finish() {
	const long = 10 * time.Minute
	w.within(long, func() bool { return w.runningCommands == 0 && w.leader.ready && !w.leader.dead })
	l := w.leader
	if !w.within(long, func() bool { return len(l.upgrading) == 0 }) {
		w.fail("I36", "the upgrade of lineage %v does not end", keys(l.upgrading))
	}
	w.abandonHeld()
	for _, id := range keys(l.masters) {
		if w.chance(0.5) || w.toJob("stop", id, w.newID("j")) != nil {
			_ = w.cancel(id) // it may have ended
		}
	}
	w.sleep(2 * time.Minute)
	w.uninstallAll()
	w.disposeAgain()
	w.sleep(time.Minute)
	w.checkLeftovers()
	for before := -1; before != len(w.owned()); w.sleep(time.Minute) {
		before = len(w.owned())
		w.uninstallAll()
		_ = w.deleteUnneeded(1) // it can't fail, because the faults have stopped
		w.disposeAgain()
	}
	if len(w.owned()) > 0 && !w.untidy || len(l.masters) > 0 {
		w.fail("I35", "all is deleted that can be, and there are %v and jobs %v", w.owned(), keys(l.masters))
	}
}
