package backend

import "github.com/weirstream/weir/statebackend"

// MaxPrefetches is the number of requests for blocks in flight.
const MaxPrefetches = maxPrefetches

// DropPrefetched makes the next reads go to the store again.
func (b *Backend) DropPrefetched() { b.cold.prefetched.clear() }

// PrefetchedBytes returns the size of the blocks that were requested and are kept.
func (b *Backend) PrefetchedBytes() int64 { return b.cold.prefetched.bytes }

// WriteNoTimerIndex makes the backend write files as earlier releases do.
func (b *Backend) WriteNoTimerIndex() {
	b.list.states = func() []statebackend.Descriptor { return nil }
}

// SeemRemote makes the backend behave as if its files were in a remote store, or ends that. They must have arrived.
func (b *Backend) SeemRemote(on bool) { b.list.downloading.Store(on) }
