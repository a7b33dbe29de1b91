package backend

import (
	"sync/atomic"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// remainingBytes counts the bytes of one file that are still to be downloaded. The field total
// points to the sum of these counts for all files of a list or preloader, and each change of the
// count also updates that sum. Calling subtract on a nil *remainingBytes does nothing.
type remainingBytes struct {
	total *atomic.Int64
	bytes atomic.Int64
}

func (n *remainingBytes) set(bytes int64) { n.total.Add(bytes - n.bytes.Swap(bytes)) }

// subtract records that some bytes have arrived. It never lowers the count below one byte, because
// a count of 0 means that the file is complete. The initial count is only an estimate and a
// download may be repeated, so the count could otherwise reach 0 too early. Only the method set can
// make the count 0.
func (n *remainingBytes) subtract(bytes int64) {
	for n != nil {
		before := n.bytes.Load()
		after := max(before-bytes, min(before, 1))
		if n.bytes.CompareAndSwap(before, after) {
			n.total.Add(after - before)
			return
		}
	}
}

// size estimates the number of bytes to download. The exact number is in the file's index, which
// has not been read yet.
func (f *fetch) size() int64 {
	file := f.file()
	if f.groups == stream.AllKeyGroups || file.PackSize > 0 {
		return file.Size
	}
	all := stream.KeyGroupRange{First: statebackend.GroupOf(file.Smallest), Last: statebackend.GroupOf(file.Largest)}
	return file.TailSize + int64(float64(file.Size-file.TailSize)*float64(f.groups.Size())/float64(all.Size()))
}

// Remaining returns the bytes of restored files that the backend has yet to download. Any goroutine
// may call it.
func (b *Backend) Remaining() int64 { return b.list.remaining.Load() }

// Remaining returns the bytes of files that the preloader has yet to download for the last call of
// Prepare or Preload.
func (p *Preloader) Remaining() int64 { return p.remaining.Load() }

// Unread returns the number of bytes that the preloader has yet to read from its local copies to
// prepare them for a cold tier. The preloader must read the index of each file. If a run has to be
// rewritten as SSTables, the preloader must read that whole run.
func (p *Preloader) Unread() int64 { return p.unread.Load() }
