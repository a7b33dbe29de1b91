package backend

import (
	"context"
	"slices"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// PauseBackgroundReads keeps the lists with the cache from verifying restored runs and from copying
// them, as a slow store does.
func PauseBackgroundReads(c *Cache) (resume func()) {
	c.verifying <- struct{}{}
	for range maxDownloads {
		c.downloads <- struct{}{}
	}
	return func() {
		<-c.verifying
		for range maxDownloads {
			<-c.downloads
		}
	}
}

// Cache returns the cache of the backend.
func (b *Backend) Cache() *Cache { return b.list.o.Cache }

// LoadWhileCopying lets Advance load entries before the restored files have arrived, as it does if
// they are in the cache.
func (b *Backend) LoadWhileCopying() { b.list.downloading.Store(false) }

// WaitCopied waits until the restored files are on the local disk.
func (b *Backend) WaitCopied() error { return b.list.waitCopied(context.Background()) }

// FreezeFull is Freeze with a cut that has every entry, unless the cold tier has more.
func (b *Backend) FreezeFull(id stream.CheckpointID) (statebackend.Snapshot, error) {
	return b.cuts.freeze(id, true, false)
}

// ReadsInStore reports whether the cold tier reads restored runs in the checkpoint folder.
func (b *Backend) ReadsInStore() bool {
	b.list.mu.Lock()
	defer b.list.mu.Unlock()
	return slices.ContainsFunc(b.list.mu.entries, func(e *entry) bool { return e.pinned })
}

// WaitMerged waits until no merge runs, and the files of merged runs are closed.
func (b *Backend) WaitMerged() {
	b.list.mu.Lock()
	r := b.list.mu.rebase
	b.list.mu.Unlock()
	if r != nil {
		<-r.done
	}
	b.cuts.Resolve()
	b.list.removing.Wait()
}

// Unindexed returns the number of files whose index or timer index the cold tier has yet to read.
func (b *Backend) Unindexed() (n int) {
	for _, e := range b.cold.entries {
		for _, f := range e.cold {
			if f.index.Load() == nil || f.timers.Load() == nil {
				n++
			}
		}
	}
	return n
}

// IndexesOnHeap returns the bytes of the indexes that are not mapped.
func (b *Backend) IndexesOnHeap() int64 { return b.cold.indexBytes.Load() }
