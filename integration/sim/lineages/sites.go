package lineages

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/lineage"
)

// This file has what users do with whole clusters: they copy a storage folder for a drill, move it,
// or start an unrelated cluster in the same checkpoint folder.

// site is where a cluster runs. A move gives the cluster another site.
type site struct {
	number        int // unique in a run; the oracle records it for each folder that the site writes
	clusterID     string
	storage       string
	checkpointDir string // the default for jobs
	replica       bool   // storage is the copy of another cluster's
	torn          bool   // the copy was made over time, so it need not match the HA metadata
}

// below reports whether the path at is folder or lies below it.
func below(at, folder string) bool {
	rest, ok := strings.CutPrefix(at, folder)
	return ok && (rest == "" || rest[0] == '/')
}

// newSite returns a site with a storage folder, which is at a random depth if storage is empty.
func (w *world) newSite(clusterID, storage string) site {
	if storage == "" {
		storage = pick(w, "", "/far") + "/" + w.newID("site")
	}
	w.ids++
	return site{number: w.ids, clusterID: clusterID, storage: storage, checkpointDir: storage + "/chk"}
}

// travel runs one of the steps that change the sites. A copy or a move mostly interrupts a command.
func (w *world) travel(step string) {
	if step != "neighbour" {
		w.enter(pick(w, "upgrade", "upgrade", "blue-green", "blue-green", "install", "stop", "cancel", "dispose"), false)
		w.within(w.upToOneOf(100, 1000, 4000), pick(w, func() bool { return false }, w.switching, w.deleting))
		w.sleep(w.upToOneOf(1, 50))
	}
	switch w.Counts[step+"s"]++; step {
	case "neighbour":
		n := w.newCluster(w.newSite("other", ""), w.settings)
		n.checkpointDir = w.checkpointDir
		n.lead()
		n.spawn(&n.users, n.scenario)
	case "drill":
		w.drill()
	case "move":
		w.move()
		w.releaseSoon()
	}
}

// switching reports whether an upgrade has ended its old job, and has not ended itself.
func (w *world) switching() bool {
	for _, x := range w.lineages {
		if s := w.jobs[lineage.InProgress(x).GetOldJob()]; s != nil && s.Result != nil {
			return true
		}
	}
	return false
}

// deleting reports whether the cluster has deleted a snapshot in part.
func (w *world) deleting() bool {
	for _, s := range w.snapshots {
		if s.deleting && w.owns(s.base(s.path)) {
			return true
		}
	}
	return false
}

// releaseSoon is what users do first at a new site.
func (w *world) releaseSoon() {
	for range w.rng.IntN(3) {
		w.enter(pick(w, "install", "dispose", "delete-unneeded", "expire"), true)
	}
	if w.chance(0.8) {
		w.enter("start-held", true)
	}
}

// transfer carries objects from the storage folder of one site to that of another.
type transfer struct {
	*world   // the cluster at the new site
	from     site
	arrivals map[*snapshot]*snapshot // the copies of snapshots
}

func (t transfer) path(at string) string {
	if below(at, t.from.storage) {
		return t.storage + at[len(t.from.storage):]
	}
	return at
}

// objects lists the first site's storage folder. A file without a Name stands for a _metadata.
func (t transfer) objects() (all []file) {
	for f := range t.files {
		all = append(all, f)
	}
	for at := range t.snapshots {
		all = append(all, file{Folder: at})
	}
	all = slices.DeleteFunc(all, func(f file) bool { return !below(f.Folder, t.from.storage) })
	slices.SortFunc(all, func(a, b file) int { return strings.Compare(a.Folder+"/"+a.Name, b.Folder+"/"+b.Name) })
	return all
}

// copyOf returns the copy of s, which need not have arrived.
func (t transfer) copyOf(s *snapshot) *snapshot {
	if s == nil || !below(s.path, t.from.storage) {
		return s
	}
	if t.arrivals[s] == nil {
		c := *s
		c.path, c.orphaned = t.path(s.path), true
		t.arrivals[s] = &c
	}
	return t.arrivals[s]
}

// send copies an object as it is now, unless it is gone or the copy has had it before.
func (t transfer) send(f file) {
	to := file{Folder: t.path(f.Folder), Name: f.Name}
	switch s := t.snapshots[f.Folder]; {
	case t.deletedBy[to] != 0:
	case f.Name != "" && t.files[f]:
		t.files[to], t.owners[to.Folder] = true, t.number
	case f.Name == "" && s != nil && t.snapshots[to.Folder] == nil:
		c := t.copyOf(s)
		c.deleting = s.deleting
		// A claimed snapshot counts as deleted once the cluster has found it missing. And a user who
		// deletes a checkpoint in an incomplete copy may delete files of one that arrives later.
		c.orphaned = c.orphaned || c.released && t.missed[c.path] || slices.ContainsFunc(c.files, func(f file) bool {
			return f.Folder == "" && t.deletedBy[file{Folder: c.base(c.path), Name: f.Name}] == t.number
		})
		t.snapshots[c.path], t.owners[c.base(c.path)] = c, t.number
	}
	t.changed = true
}

// drill starts a second cluster on a copy of the storage folder and of the HA metadata. Half of the
// copies are made at one moment. The others are made as by rsync or bucket replication: objects
// arrive late, in any order or never, deletions do not arrive, and the second cluster does not wait.
func (w *world) drill() {
	c := w.newCluster(w.newSite(w.clusterID, ""), w.settings)
	c.replica, c.torn = true, w.chance(0.5)
	t := transfer{c, w.site, map[*snapshot]*snapshot{}}
	w.log("%s is copied to %s, torn=%v", w.storage, c.storage, c.torn)
	c.spawn(&c.users, func() {
		if c.torn {
			c.Counts["torn-copies"]++
			c.spawn(&c.users, t.replicate)
			c.sleep(c.upToOneOf(100, 1000, 3000))
		}
		t.copyMetadata(w)
		if !c.torn {
			for _, f := range t.objects() {
				t.send(f)
			}
			c.arrived(t.from)
		}
		c.sleep(c.upToOneOf(100, 3000))
		c.lead()
		c.releaseSoon()
		c.work(5+c.rng.IntN(10), nil)
	})
}

func (t transfer) replicate() {
	lost := pick(t.world, 0, 0.1, 0.3)
	for range 1 + t.rng.IntN(3) {
		all := t.objects()
		t.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		for _, f := range all {
			if t.sleep(t.upTo(80 * time.Millisecond)); !t.chance(lost) {
				t.send(f)
			}
		}
	}
}

// copyMetadata gives the second cluster the HA store and the oracle of the first, as they are now.
func (t transfer) copyMetadata(first *world) {
	t.log("the HA metadata is copied")
	for id, s := range first.jobs {
		t.jobs[id] = copyOf(s)
	}
	t.accepted, t.lineages, t.retired = maps.Clone(first.accepted), maps.Clone(first.lineages), maps.Clone(first.retired)
	t.entries, t.disposals, t.installed = maps.Clone(first.entries), maps.Clone(first.disposals), maps.Clone(first.installed)
	t.movingFrom = append(slices.Clone(first.movingFrom), t.from.storage)
	t.untidy, t.disposed = first.untidy, maps.Clone(first.disposed)
	for _, s := range first.snapshots {
		if c := t.copyOf(s); c != s {
			c.offered, c.released, c.due, c.orphaned = s.offered, s.released, s.due, s.orphaned
		}
	}
	outputs := map[*output]*output{}
	for id, f := range first.facts {
		c := *f
		c.cuts, c.origin, c.original = slices.Clone(f.cuts), t.copyOf(f.origin), f
		if f.output != nil {
			if outputs[f.output] == nil {
				outputs[f.output] = new(*f.output)
			}
			// The first site publishes the results of its completed checkpoints.
			c.output = outputs[f.output]
			for _, x := range f.cuts {
				c.output.position, c.output.finished = max(c.output.position, x.position), c.output.finished || x.last
			}
		}
		t.facts[id] = &c
	}
	t.inheritOracle(slices.Collect(maps.Values(t.arrivals)))
}

// move stops the cluster, and moves its storage folder. The folder may keep its path, as on another
// host with another value of high-availability.location.
func (w *world) move() {
	w.killLeader()
	w.moveTo(pick(w, "", "", "", w.storage))
}

// moveTo gives a cluster without a leader a new site. storage is as for newSite.
func (w *world) moveTo(storage string) {
	t := transfer{world: w, from: w.site}
	w.site = w.newSite(w.clusterID, storage)
	w.log("%s is moved to %s", t.from.storage, w.storage)
	w.movingFrom = append(w.movingFrom, t.from.storage)
	var moved []*snapshot
	for _, f := range t.objects() {
		to := file{Folder: t.path(f.Folder), Name: f.Name}
		if to != f {
			w.deletedBy[f] = t.from.number
		}
		if f.Name != "" {
			delete(w.files, f)
			w.files[to], w.owners[to.Folder] = true, w.number
			continue
		}
		s := w.snapshots[f.Folder]
		delete(w.snapshots, s.path)
		s.path, moved = to.Folder, append(moved, s)
		w.snapshots[s.path], w.owners[s.base(s.path)] = s, w.number
	}
	t.inheritOracle(moved)
	w.arrived(t.from)
}

// startHeld models weir start --held. For a job whose state the copy lacks, the user then does what
// weir recover does: the lineage continues from its newest snapshot that is whole.
func (w *world) startHeld() error {
	var held []string
	err := w.call(func(l *leader) error {
		held = slices.DeleteFunc(keys(w.jobs), func(id string) bool { return !l.held(id) })
		return nil
	})
	for _, old := range held {
		r := startRequest{id: w.newID("j"), from: api.Restore{Mode: pick(w, "", "", api.RestoreClaim, api.RestoreLegacy)}}
		start := func(l *leader) error {
			err := l.startAgain(old, r)
			l.checkReleasable(old, err)
			return err
		}
		refusal := w.call(start)
		if w.log("the release of %s returns %v", old, refusal); refusal != errDamaged && refusal != errNotFound {
			continue
		}
		if s := w.newestWhole(old); s != nil {
			if r.from = (api.Restore{Path: s.path}); w.call(start) == nil {
				w.Counts["recoveries"]++
			}
		}
	}
	return err
}

// newestWhole returns the newest snapshot of a job's lineage that is whole within the storage folder.
func (w *world) newestWhole(id string) (newest *snapshot) {
	x := lineage.Table(w.lineages).Of(id)
	outside := func(f file) bool { return !w.files[f] || !below(f.Folder, w.storage) }
	for _, s := range values(w.snapshots) {
		if !s.deleting && slices.Contains(x.GetJobs(), s.by.id) && !slices.ContainsFunc(w.listed(s, s.path), outside) &&
			(newest == nil || s.metadata.TriggeredAtMs > newest.metadata.TriggeredAtMs) {
			newest = s
		}
	}
	return newest
}

// held reports whether weir list shows a job as held.
func (l *leader) held(id string) bool {
	s := l.ended[job.ID(id)]
	return s != nil && l.table.Held(s)
}

// visible returns the paths of the snapshots that the users of this cluster may name. Those of the
// first cluster keep away from a replica, whose snapshots it can't tell from backups of its own.
func (w *world) visible() []string {
	return slices.DeleteFunc(keys(w.snapshots), func(at string) bool {
		return slices.ContainsFunc(w.clusters, func(c *world) bool { return c != w && c.replica && below(at, c.storage) })
	})
}

// volume returns a checkpoint folder outside the storage folder, which users name only at this site.
func (w *world) volume() string { return fmt.Sprint(volumes, "/", w.number) }
