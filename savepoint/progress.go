package savepoint

import (
	"strings"
	"sync/atomic"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend/objstore"
)

// CopyOption configures Copy.
type CopyOption interface{ apply(*Snapshot) }

type copyOption func(*Snapshot)

func (f copyOption) apply(s *Snapshot) { f(s) }

// Progress makes Copy call see with the number of bytes that it has read, and the number of
// all bytes to read. see is called often and from several goroutines, so calls may be out
// of order. In the last call both numbers are equal.
func Progress(see func(done, all uint64)) CopyOption {
	return copyOption(func(s *Snapshot) {
		if see != nil {
			s.read = &progress{see: see, all: runBytes(s.meta)}
		}
	})
}

// progress counts the bytes that are read from a snapshot's runs.
type progress struct {
	see  func(done, all uint64)
	all  uint64
	done atomic.Uint64
}

func (p *progress) add(n int) {
	if p != nil && n > 0 {
		p.see(min(p.done.Add(uint64(n)), p.all), p.all)
	}
}

func (p *progress) finish() {
	if p != nil {
		p.see(p.all, p.all)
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

// isSnapshotFile reports whether an object with this name can be part of a self-contained
// snapshot.
func isSnapshotFile(name string) bool {
	return name == metapb.MetadataFile || strings.HasSuffix(name, ".sst") || strings.HasSuffix(name, channelSuffix) || strings.HasSuffix(name, ownedSuffix)
}
