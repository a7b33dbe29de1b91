package backend

import (
	"context"
	"slices"
	"sync"
)

// downloadOrder decides which of a list's downloads gets the bandwidth. The files wait in a queue,
// with the files of the smallest run first. Only the first file in the queue may request pieces,
// which are ranges of pieceSize bytes. The zero value is ready to use.
//
// This order speeds up the cold tier's key lookups during the download. Each lookup costs one
// request to the store for every run that has no Bloom filter and has not been downloaded yet. Most
// runs are small, so downloading the small runs first removes most of these requests early. If all
// files shared the bandwidth, no file would be complete until the whole download was nearly over.
type downloadOrder struct {
	mu sync.Mutex
	// The field queue has the fetches that have not yet requested all pieces of their files from the
	// store. Only the first fetch in the queue may send requests.
	queue   []*fetch
	changed chan struct{} // closed when the first fetch leaves the queue; nil if nobody waits
}

// join adds f to the queue, behind all fetches whose run is no larger than the run of f.
func (o *downloadOrder) join(f *fetch) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.IndexFunc(o.queue, func(x *fetch) bool { return x.part.Run.Bytes > f.part.Run.Bytes })
	if i < 0 {
		i = len(o.queue)
	}
	o.queue = slices.Insert(o.queue, i, f)
}

// leave removes the fetch f from the queue, so that the next fetch can download. It is called when
// f has sent its last download request, or has failed.
func (o *downloadOrder) leave(f *fetch) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queue[0] == f && o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
	o.queue = slices.DeleteFunc(o.queue, func(x *fetch) bool { return x == f })
}

// await waits until f is first in the queue. It returns false if ctx ends before that.
func (o *downloadOrder) await(ctx context.Context, f *fetch) bool {
	for ctx.Err() == nil {
		o.mu.Lock()
		if o.queue[0] == f {
			o.mu.Unlock()
			return true
		}
		if o.changed == nil {
			o.changed = make(chan struct{})
		}
		changed := o.changed
		o.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return false
}
