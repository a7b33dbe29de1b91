package lineages

import (
	"fmt"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/jobmanager/lineage"
	"github.com/weirstream/weir/proto/metapb"
)

// journey is a run in which one lineage goes to a second site and back, several times.
type journey struct {
	lineage string
	jobs    []*facts // of both sites, without drills, in the order of their starts
}

// station is what a cluster has only in a journey.
type station struct {
	lost      bool
	mirror    *mirror
	manifests map[string]*metapb.Manifest // by checkpoint folder
	results   map[*cut]bool               // the site's output

	// For the oracle.
	shown, shownEnded map[string]bool // jobs of the other site, as of the last recovery
}

// thereAndBack is the scenario of a journey.
func (w *world) thereAndBack() {
	w.journey = &journey{lineage: w.newID("j")}
	w.release = false
	w.losses = false
	w.savepoints = lineage.Policy{}
	w.checkpoints.Interval = pick(w, time.Second, 2*time.Second)
	w.checkpoints.Retained = pick(w, 2, 4)
	w.checkpoints.Retention = pick(w, w.checkpoints.Retention, coordinator.RetainOnCancellation)
	second := w.newCluster(w.newSite("second", "/second"), w.settings)
	second.lead()
	for _, c := range w.clusters {
		c.station = station{
			manifests: map[string]*metapb.Manifest{}, results: map[*cut]bool{}, shown: map[string]bool{}, shownEnded: map[string]bool{},
		}
		c.mirror = c.newMirror()
	}
	for w.newestJob() == nil {
		w.try("install", func(l *leader) error {
			rec := installed(w.journey.lineage, "v1", pick(w, "a", "a", ""))
			l.setDir(rec, false)
			return l.submit(lineage.Request{Record: rec}, api.Restore{}, intent{})
		})
	}
	for i := range 2 + w.rng.IntN(4) {
		here := w.clusters[i%2]
		there := w.clusters[1-i%2]
		here.stay()
		if there.lost {
			there.comeBack(here)
		}
		if w.chance(0.2) {
			there.rehearse(here)
		}
		there.takeOver(here.leave(there))
	}
	w.users.dead = true
	second.users.dead = true
}

// try sends a request that may be refused.
func (w *world) try(what string, request func(*leader) error) {
	w.log("$ %s", what)
	err := w.call(request)
	w.log("$ %s returns %v", what, err)
}

// newestJob returns the newest job of the journey's lineage at this site, or nil.
func (w *world) newestJob() *facts { return w.facts[w.newestID()] }

func (w *world) newestID() string { return w.lineages[w.journey.lineage].GetJobId() }

// idle reports whether the journey's lineage has ended at this site, or has never run there.
func (w *world) idle() bool {
	x := w.lineages[w.journey.lineage]
	return x == nil || x.State != "" && lineage.InProgress(x) == nil
}

// stay runs the lineage for a while, with faults, upgrades and restarts.
func (w *world) stay() {
	w.sleep(w.upTo(4 * time.Second))
	for range w.rng.IntN(3) {
		w.fault()
		if w.chance(0.5) {
			w.upgradeNewest()
		} else {
			w.halt(w.chance(0.5))
			w.startNewest()
		}
		w.sleep(w.upTo(3 * time.Second))
	}
}

func (w *world) upgradeNewest() {
	r := upgradeRequest{id: w.newID("j"), program: pick(w, "v1", "v3", "v4", failing), blueGreen: w.chance(0.3)}
	w.try("upgrade to "+r.program, func(l *leader) error { return l.beginUpgrade(w.newestID(), r) })
}

func (w *world) startNewest() {
	r := startRequest{id: w.newID("j")}
	w.try("start", func(l *leader) error { return l.startAgain(w.newestID(), r) })
}

// halt ends the lineage at this site. If stop is set, it first tries a stop with a savepoint.
func (w *world) halt(stop bool) {
	for ; !w.idle(); stop = false {
		w.within(20*time.Second, func() bool { return lineage.InProgress(w.lineages[w.journey.lineage]) == nil })
		f := w.newestJob()
		f.disturbed = true
		if stop {
			o := &metapb.Operation{TriggerId: w.newID("s"), Kind: metapb.Operation_KIND_STOP}
			o.Target = fmt.Sprintf("%s/sp/savepoint-%.6s-%s", w.storage, f.id, o.TriggerId)
			_ = w.operate(f.id, o) // the loop checks the effect
		} else {
			_ = w.cancel(f.id) // the loop checks the effect
		}
		w.within(5*time.Second, w.idle)
	}
}

// leave ends the stay at this site with a planned move or a loss. It returns the replica at the site to.
func (w *world) leave(to *world) *replica {
	if w.chance(0.5) {
		w.halt(true)
		return to.receive(w, w.chance(0.9))
	}
	if w.chance(0.4) {
		w.upgradeNewest()
		w.within(3*time.Second, w.switching)
		w.sleep(w.upToOneOf(30, 1000))
	}
	w.until(func() bool { return w.leader.ready && !w.leader.dead })
	w.log("the site is lost")
	w.Counts["lost-sites"]++
	if w.switching() {
		w.Counts["lost-in-upgrades"]++
	}
	w.lost = true
	w.leader.dead = true
	w.sleep(time.Second)
	return to.receive(w, w.chance(0.2))
}

// comeBack starts the cluster of a lost site, while the lineage is at the site other.
func (w *world) comeBack(other *world) {
	w.lost = false
	if w.chance(0.6) {
		w.Counts["held-returns"]++
		w.moveTo(w.storage)
		w.lead()
		w.until(func() bool { return w.leader.ready })
		return
	}
	w.log("the site returns unattended")
	w.Counts["unattended-returns"]++
	w.lead()
	w.sleep(w.upToOneOf(1000, 6000, 6000))
	if w.chance(0.4) {
		_, _ = other.recover(recoverRequest{replica: other.receive(w, w.chance(0.5))}) // the oracle checks the result
	}
	if w.chance(0.7) {
		w.halt(w.chance(0.3))
	}
}

// rehearse runs a drill with the replica of the site from.
func (w *world) rehearse(from *world) {
	id, _ := w.recover(recoverRequest{replica: w.receive(from, false), drill: true}) // the oracle checks the result
	w.sleep(w.upTo(3 * time.Second))
	if w.chance(0.8) {
		_ = w.cancel(id) // it may not have started
	}
}

// takeOver continues the lineage at this site. The user then may repeat the command, or go back.
func (w *world) takeOver(from *replica) {
	r := recoverRequest{replica: from, older: w.chance(0.1)}
	for range 1 + w.rng.IntN(3) {
		_, err := w.recover(r)
		if hasCode(err, bothSitesRan) {
			w.halt(false)
			if w.chance(0.7) {
				r.again = true
				_, _ = w.recover(r) // the oracle checks the result
			} else {
				w.startNewest()
			}
		}
		w.sleep(w.upToOneOf(300, 4000, 4000))
		r = recoverRequest{replica: r.replica, again: w.chance(0.25), older: w.chance(0.2)}
		if w.chance(0.2) { // the rest of the replica arrives
			r.replica = w.receive(from.of, true)
		}
		if w.chance(0.3) {
			w.halt(w.chance(0.5))
			_, _ = w.recover(r) // the oracle checks the result
		}
	}
}
