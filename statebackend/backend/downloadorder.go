package backend

import (
	"context"
	"slices"
	"sync"
)

// downloadOrder lets the downloads of a list request their pieces one file after the other, those of the smallest run
// first. A key costs a request for each run without a filter that is still in the store, and most runs are small. If all
// files shared the bandwidth, they would all arrive in the end. The zero value is ready.
type downloadOrder struct {
	mu      sync.Mutex
	queue   []*fetch      // that have pieces left to request; it is the turn of the first
	changed chan struct{} // closed when the first leaves; nil: none waits
}

// join adds f behind the files of runs that are not larger.
func (o *downloadOrder) join(f *fetch) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.IndexFunc(o.queue, func(x *fetch) bool { return x.part.Run.Bytes > f.part.Run.Bytes })
	if i < 0 {
		i = len(o.queue)
	}
	o.queue = slices.Insert(o.queue, i, f)
}

// leave removes f, which has requested its last piece or has failed.
func (o *downloadOrder) leave(f *fetch) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queue[0] == f && o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
	o.queue = slices.DeleteFunc(o.queue, func(x *fetch) bool { return x == f })
}

// await waits for the turn of f, and reports whether ctx has not ended.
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
