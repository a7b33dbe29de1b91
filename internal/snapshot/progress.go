package snapshot

import (
	"sync/atomic"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// ReportProgress makes the snapshot call see, unless that is nil, with the number of bytes that have
// been read from its files, and the size of all its runs.
func (s *Snapshot) ReportProgress(see func(done, all uint64)) {
	if see != nil {
		s.read = &progress{see: see, all: runBytes(s.Meta)}
	}
}

// FinishProgress reports that all bytes have been read.
func (s *Snapshot) FinishProgress() {
	if s.read != nil {
		s.read.see(s.read.all, s.read.all)
	}
}

// progress counts the bytes that are read from a snapshot's runs.
type progress struct {
	see  func(done, all uint64)
	all  uint64
	done atomic.Uint64
}

func (p *progress) add(n int) {
	if n > 0 {
		p.see(min(p.done.Add(uint64(n)), p.all), p.all)
	}
}

// runBytes returns the size of all run files that m lists, each counted once. Inline runs
// don't count, because they are part of _metadata.
func runBytes(m *metapb.CheckpointMetadata) (n uint64) {
	type place struct {
		base, name string
		offset     uint64
	}
	seen := map[place]bool{}
	for _, op := range m.Operators {
		for _, sub := range op.Subtasks {
			for _, r := range sub.Runs {
				for _, f := range r.Files {
					if at := (place{r.BasePath, f.Name, f.Offset}); !seen[at] {
						seen[at] = true
						n += f.Size
					}
				}
			}
		}
	}
	return n
}

// counted makes the reads of r count as progress.
func (s *Snapshot) counted(r objstore.Reader) objstore.Reader {
	if s.read == nil {
		return r
	}
	return countedReader{r, s.read}
}

// countedReader counts the bytes that are read.
type countedReader struct {
	objstore.Reader
	read *progress
}

// ReadAt implements io.ReaderAt.
func (r countedReader) ReadAt(b []byte, at int64) (int, error) {
	n, err := r.Reader.ReadAt(b, at)
	r.read.add(n)
	return n, err
}
