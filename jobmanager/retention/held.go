package retention

import "slices"

// A claim takes effect, and a scheduled savepoint expires, because a newer snapshot has the state. In a
// copy of the storage folder that one may lack files, and weir recover then needs an older one. So the
// deletions of a held lineage wait until a job continues it, whose start checks the files (I34).
// These snapshots are not roots: a user may delete them.

// awaitsRelease reports whether the deletion of the claimed snapshot at path waits for the release of a
// held job. It does if a job of that lineage has claimed it, or may reference its files.
func (c Cluster) awaitsRelease(store Store, path string) bool {
	for _, e := range c.Entries {
		if c.HeldLineages[e.JobId] && sameSnapshot(store, e.Snapshot, path) {
			return true
		}
	}
	hasFiles := func(folder string) bool {
		id := store.Identity(folder)
		return id == store.Identity(path) || id == store.Identity(parent(path))
	}
	return slices.ContainsFunc(c.Jobs, func(j Job) bool {
		return c.HeldLineages[j.Record.JobId] && slices.ContainsFunc(c.referenced(j), hasFiles)
	})
}
