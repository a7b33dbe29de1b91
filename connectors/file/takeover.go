package file

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
)

// recountTimeout limits how long recount delays an ordinary start.
const recountTimeout = 10 * time.Second

var errNoLedger = errors.New("the snapshot does not list the files that the sink has published before it")

// locateFolder returns the unique form of the path or URL of a sink's folder.
func locateFolder(dir string) (string, error) {
	if isRemote(dir) {
		return objstore.Locate(dir)
	}
	return absolute(dir)
}

// inFolder reports whether name is the folder dir, or below it.
func inFolder(dir, name string) bool {
	return strings.HasPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
}

func (w *files) nowMs() int64 { return w.setup.Runtime().Now().UnixMilli() }

// restoredOwners returns the owners of the files that the restored state knows.
func (w *files) restoredOwners(old ledger) map[string]bool {
	owners := map[string]bool{}
	for _, t := range old.Tallies {
		owners[t.Series.Owner] = true
	}
	for _, p := range w.list.Get() {
		id, _ := identifyFile(p.Finished)
		owners[id.Owner] = true
	}
	return owners
}

// inventory lists the files in the present folder that the restored state knows, or that have the
// sink's uid.
func (w *files) inventory(ctx context.Context, old ledger) (*inventory, error) {
	owners := w.restoredOwners(old)
	prefix := strings.TrimSuffix(ownerOf(w.setup.UID(), ""), "-")
	return takeInventory(ctx, w.ledger.Location, w.folders || old.Subfolders, func(s series) bool {
		job, ok := strings.CutPrefix(s.Owner, prefix)
		return owners[s.Owner] || ok && strings.Count(job, "-") == 1 && strings.HasSuffix(job, "-")
	}, w.listing.note)
}

// audit compares the restored state with the present folder.
func (w *files) audit(old ledger) (*audit, error) {
	v, err := w.inventory(w.setup.Runtime().Context, old)
	defer v.close()
	if err != nil {
		return nil, err
	}
	return newAudit(v, old.Tallies, w.list.Get(), w.nowMs())
}

// CheckTarget tells weir recover which results of the restored snapshot the folder lacks and a
// restore can't publish. It changes nothing.
func (w *files) CheckTarget() (lacks string, err error) {
	w.ledger.Location, err = locateFolder(w.config.dir)
	if err != nil {
		return "", err
	}
	old := uniteLedgers(w.ledgers.Get())
	h := uniteHistories(w.histories.Get())
	h.addRecovery(old.Tallies, w.list.Get())
	w.listing = w.newOutputListing(old, h.Recoveries)
	a, err := w.audit(old)
	if err != nil {
		return "", err
	}
	for _, s := range a.salvages {
		w.listing.note(s.target, s.size, 0)
	}
	batches, err := w.compact.lacks()
	if batches != "" || err != nil {
		h.distrustRecoveries()
	}
	lacks = a.lacks()
	if lacks != "" {
		h.noteLack()
	}
	w.listing.recoveries = h.Recoveries
	switch {
	case lacks != "":
		return lacks, nil
	case batches == "" && err == nil && old.Location == "":
		return "", errNoLedger
	}
	return batches, err
}

// takeOver makes subtask 0 responsible for the restored files of all subtasks.
func (w *files) takeOver() error {
	rt := w.setup.Runtime()
	old := uniteLedgers(w.ledgers.Get())
	w.ledger.Subfolders = w.folders || old.Subfolders
	h := uniteHistories(w.histories.Get())
	switch {
	case !rt.Restored || rt.OnCopy && rt.Drill:
	case rt.OnCopy:
		if err := w.continueOnCopy(old, &h); err != nil {
			return err
		}
	case old.Location == w.ledger.Location:
		w.ledger.Tallies = old.Tallies
	default:
		w.recount(old)
		h.distrustRecoveries() // the results that were published again may be in the previous folder
	}
	w.history.Recoveries = h.Recoveries
	w.history.Unsure = h.Unsure && h.Author == w.history.Author
	restored := w.list.Get()
	w.restored = len(restored) > 0
	left, err := w.at.restore(restored)
	if err != nil {
		return err
	}
	w.list.Set(left)
	for _, p := range restored {
		if !p.Growing || !inFolder(w.ledger.Location, p.Finished) {
			continue
		}
		name := p.restoredName()
		waits := slices.ContainsFunc(left, func(q pending) bool { return path.Base(q.Finished) == name })
		if !waits && p.partPublished() {
			w.ledger.add(name, p.Size, w.nowMs())
		}
	}
	w.ledger.bound(oldTallies+2*len(w.ledgers.Get()), w.nowMs())
	w.inherited = len(w.ledger.Tallies)
	return nil
}

// recount fills the ledger from a listing, because the snapshot has none for the present folder. The
// folder may be new, or have been moved. A job does not need the ledger to run, so after an error the
// ledger has the files that were listed.
func (w *files) recount(old ledger) {
	ctx, cancel := context.WithTimeout(w.setup.Runtime().Context, recountTimeout)
	defer cancel()
	v, err := w.inventory(ctx, old)
	defer v.close()
	if err != nil {
		w.setup.Runtime().Warn(w.setup.UID(), fmt.Sprintf("a recovery may not notice if a copy lacks files from before this job: %v", err))
	}
	named := pendingIDs(w.list.Get())
	w.ledger.Tallies = v.finished.count(v.finished.pages(), 0, w.nowMs(), func(id fileID) bool { return !named[id] })
}

// continueOnCopy publishes the restored files in the present folder, warns of those that it lacks,
// and removes the other drafts of the predecessors. It never uses the folder that the snapshot names.
// It adds the recovery to h.
func (w *files) continueOnCopy(old ledger, h *history) error {
	rt := w.setup.Runtime()
	a, err := w.audit(old)
	if err != nil {
		return err
	}
	for _, s := range a.salvages {
		err := w.at.salvage(s)
		if s.name == "" && errors.Is(err, objstore.ErrNotFound) { // the listed upload is another one
			a.unfound = append(a.unfound, path.Base(s.target))
		} else if err != nil {
			return fmt.Errorf("publish output file %s: %w", path.Base(s.target), err)
		}
	}
	h.addRecovery(old.Tallies, w.list.Get())
	if lacks := a.lacks(); lacks != "" {
		h.noteLack()
		rt.Warn(w.setup.UID(), fmt.Sprintf("the folder %s lacks %s: unless a reader has moved them, their results are lost "+
			"until you copy them from the other site or start from an older snapshot", a.location, lacks))
	}
	if old.Location == "" {
		rt.Warn(w.setup.UID(), fmt.Sprintf("%v, so check yourself that %s has them", errNoLedger, a.location))
	}
	replaced := map[string]bool{}
	for _, job := range rt.Predecessors {
		replaced[ownerOf(w.setup.UID(), job)] = true
	}
	delete(replaced, w.names.owner) // the other subtasks may be writing
	var stale []hiddenFile
	for id, drafts := range a.hidden {
		if replaced[id.Owner] && !a.remnants[id] {
			stale = append(stale, drafts...)
		}
	}
	if err := w.at.discard(stale); err != nil {
		return fmt.Errorf("remove unpublished files of the replaced jobs: %w", err)
	}
	w.ledger.Tallies = a.present.Tallies
	w.list.Set(nil)
	return nil
}

// HandlesDrills implements connector.DrillHandler.
func (*files) HandlesDrills() bool { return true }

// beginDrill drops the restored results. It returns an error if the sink's folder is production's, or
// a replica of it. Each subtask calls it before it changes anything.
func (w *files) beginDrill() error {
	rt := w.setup.Runtime()
	old := uniteLedgers(w.ledgers.Get())
	refuse := func(reason string) error {
		return operator.Fatal(fmt.Errorf("a drill must not write to %s, because %s: "+
			"give sink %q a folder of its own with the program's arguments after --", w.config.dir, reason, w.setup.UID()))
	}
	if old.Location != "" && leadsInto(old.Location, w.ledger.Location) {
		return refuse("the original job writes to " + old.Location)
	}
	for _, p := range w.list.Get() {
		if objstore.Parent(p.Finished) == w.ledger.Location {
			return refuse("the original job writes there")
		}
	}
	v, err := w.inventory(rt.Context, old)
	defer v.close()
	if err != nil {
		return fatalUnlessTransient(err, false)
	}
	owners := w.restoredOwners(old)
	ids := slices.AppendSeq(v.finished.pages(), maps.Keys(v.hidden))
	ids = slices.DeleteFunc(ids, func(id fileID) bool { return id.Owner == w.names.owner })
	if slices.ContainsFunc(ids, func(id fileID) bool { return owners[id.Owner] }) {
		return refuse("it has files of the original job, so it is that job's folder or a replica")
	}
	if len(owners) == 0 && len(ids) > 0 && old.Location == "" && rt.Subtask == 0 {
		rt.Warn(w.setup.UID(), fmt.Sprintf("the drill writes to %s, which has files of another job: if that is production, cancel the drill "+
			"and remove the files whose names begin with %s", w.config.dir, w.names.owner))
	}
	w.list.Set(nil)
	w.ledgers.Set(nil)
	w.histories.Set(nil)
	w.compact.state.Set(nil)
	return nil
}

// leadsInto reports whether location is the folder dir or below it, also by way of a link. It does not
// access dir.
func leadsInto(dir, location string) bool {
	if isRemote(location) {
		return inFolder(objstore.Identity(dir), objstore.Identity(location))
	}
	resolved, err := filepath.EvalSymlinks(location)
	if err != nil && location != filepath.Dir(location) { // it may not exist yet
		return location == dir || leadsInto(dir, filepath.Dir(location))
	}
	return inFolder(dir, location) || inFolder(dir, resolved)
}
