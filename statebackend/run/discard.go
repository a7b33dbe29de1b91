package run

import "github.com/weirstream/weir/statebackend/objstore"

// Discarder is a reader that may be reading an unverified copy of its file, and that can read the
// original instead. ReadIndex, ReadTimerIndex and Cursor use no byte whose checksum or digest they
// have not compared, so they can repeat a read that has failed.
type Discarder interface {
	// Discard gives up the copy, because a read has failed with cause. It reports whether that read
	// may have used the copy. Several goroutines may call it.
	Discard(cause error) bool
}

// discards reports whether a read of r that has failed with err is worth repeating.
func discards(r objstore.Reader, err error) bool {
	d, ok := r.(Discarder)
	return ok && d.Discard(err)
}

// readTwice calls read, which reads a block, and calls it again if it has failed at a copy.
func (c *Cursor) readTwice(read func() ([]byte, error)) ([]byte, error) {
	loaded := c.loaded
	data, err := read()
	if err == nil || !discards(c.x.r, err) {
		return data, err
	}
	c.loaded, c.ahead = loaded, c.ahead[:0]
	return read()
}

// SetReader makes cursors read the blocks from r, another reader of the same file. No cursor may
// have used the index yet.
func (x *Index) SetReader(r objstore.Reader) {
	x.r = r
	x.prefetcher, _ = r.(Prefetcher)
}
