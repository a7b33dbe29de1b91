package run

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// Run is one run of a list.
type Run struct {
	ID      string // unique in the store for ever: attempt and counter
	Files   []File // disjoint, in key order; none if Inline
	Inline  []byte // instead of files: the content of one small file
	Digest  []byte // of Inline
	Visible stream.KeyGroupRange
	Entries uint64 // of all groups
	Bytes   int64  // of the files or of Inline

	Plain    bool   // its files, or the first ones, are plain files, not SSTables; see plain.go
	Attempt  string // that wrote the run
	FirstAck uint64 // checkpoint whose ack listed the run first; 0: none yet
}

// File is one file of a run.
type File struct {
	Name       string // object name, relative to the job's checkpoint folder
	Size       int64
	Offset     int64 // in the pack
	PackSize   int64 // of the whole pack; 0: the object is the file
	TailSize   int64 // bytes after the last data block
	TailDigest []byte
	Digest     []byte // of the whole file
	Sum        uint32 // CRC32C of the whole file, for a store (objstore.LocalFile); 0: not known
	// Smallest and Largest are the first and the last key, or bounds below and above them.
	Smallest, Largest []byte
}

// Base returns the file's name without folders: its name in a local folder, unless it is a part of
// a pack.
func (f File) Base() string { return path.Base(f.Name) }

// Moved returns a copy of r whose file n is an object of its own with that name.
func (r Run) Moved(n int, name string) Run {
	r.Files = slices.Clone(r.Files)
	f := &r.Files[n]
	f.Name, f.Offset, f.PackSize = name, 0, 0
	return r
}

// FileName returns the name that a Writer gives to a file of run id.
func FileName(id string, number int) string { return fmt.Sprintf("%s-%d.sst", id, number) }

// Empty reports whether the run has no entries. Empty runs are not listed.
func (r Run) Empty() bool { return r.Entries == 0 }

// Clip returns the run with only those of its visible groups that are in groups; ok is false if
// there are none. The files are not changed.
func (r Run) Clip(groups stream.KeyGroupRange) (clipped Run, ok bool) {
	r.Visible, ok = r.Visible.Intersect(groups)
	return r, ok
}

// List is the snapshot of a subtask's keyed state: oldest run first.
type List []Run

// Clip clips every run to groups, and leaves out runs that have none of them.
func (l List) Clip(groups stream.KeyGroupRange) List {
	clipped := make(List, 0, len(l))
	for _, r := range l {
		if r, ok := r.Clip(groups); ok {
			clipped = append(clipped, r)
		}
	}
	return clipped
}

// Bytes returns the size of all runs.
func (l List) Bytes() (n int64) {
	for _, r := range l {
		n += r.Bytes
	}
	return n
}

// span is a key range [lo, hi).
type span struct{ lo, hi []byte }

// spans returns the visible key ranges of the run, in order. Ranges that touch are joined.
func (r Run) spans() (s []span) {
	from, to := statebackend.GroupStart(r.Visible.First), statebackend.GroupEnd(r.Visible.Last)
	if r.Inline != nil {
		return []span{{from, to}}
	}
	for _, f := range r.Files {
		end := append(bytes.Clone(f.Largest), 0) // Largest may be a key of the file
		v := span{MaxKey(f.Smallest, from), MinKey(end, to)}
		if bytes.Compare(v.lo, v.hi) >= 0 {
			continue
		}
		if n := len(s); n > 0 && bytes.Compare(s[n-1].hi, v.lo) >= 0 {
			s[n-1].hi = v.hi
		} else {
			s = append(s, v)
		}
	}
	return s
}

// MinKey returns the smaller of two keys.
func MinKey(a, b []byte) []byte {
	if bytes.Compare(a, b) < 0 {
		return a
	}
	return b
}

// MaxKey returns the greater of two keys.
func MaxKey(a, b []byte) []byte {
	if bytes.Compare(a, b) < 0 {
		return b
	}
	return a
}

// Overlap returns the greatest number of runs that may have an entry for the same key.
func (l List) Overlap() int { return len(l.deepestOverlap()) }

// deepestOverlap returns the runs (by index, ascending) at the key where most runs overlap.
func (l List) deepestOverlap() []int {
	type event struct {
		key  []byte
		end  bool
		runs int
	}
	var events []event
	for i, r := range l {
		for _, s := range r.spans() {
			events = append(events, event{s.lo, false, i}, event{s.hi, true, i})
		}
	}
	slices.SortFunc(events, func(a, b event) int {
		if c := bytes.Compare(a.key, b.key); c != 0 {
			return c
		}
		if a.end != b.end {
			if a.end {
				return -1 // a range does not include its end
			}
			return 1
		}
		return cmp.Compare(a.runs, b.runs)
	})
	open := map[int]bool{}
	var deepest []int
	for _, e := range events {
		if e.end {
			delete(open, e.runs)
			continue
		}
		open[e.runs] = true
		if len(open) > len(deepest) {
			deepest = deepest[:0]
			for i := range open {
				deepest = append(deepest, i)
			}
		}
	}
	slices.Sort(deepest)
	return deepest
}

// PlanRebase chooses adjacent runs l[from:to] to be merged, so that no more than maxRuns runs overlap
// at a key. from == to: nothing needs to be merged. If too many runs overlap at several keys, the
// plan is for the worst of them; call PlanRebase again after the merge.
//
// At that key it takes the newest runs, and as many older ones as gives the smallest ratio
// between the oldest run taken and all newer ones, but never fewer than needed. With maxRuns = 8 a
// byte is rewritten 5.7 times in 4,096 cuts of equal size, and 9.4 times in 40,000 (simulated).
func (l List) PlanRebase(maxRuns int) (from, to int) {
	runs := l.deepestOverlap()
	if maxRuns = max(maxRuns, 1); len(runs) <= maxRuns {
		return 0, 0
	}
	to = runs[len(runs)-1] + 1
	best := math.Inf(1)
	for i := maxRuns - 1; i >= 0; i-- {
		at := runs[i]
		ratio := float64(l[at].Bytes) / float64(max(l[at+1:to].Bytes(), 1))
		if ratio < best { // if equal, fewer runs
			best, from = ratio, at
		}
	}
	return from, to
}

// PlanSmall is PlanRebase for a merge that must end soon: it takes as few of the newest runs as
// needed, and older ones only while each is no larger than all newer ones together, and the
// total is at most bytes.
func (l List) PlanSmall(maxRuns int, bytes int64) (from, to int) {
	runs := l.deepestOverlap()
	if maxRuns = max(maxRuns, 1); len(runs) <= maxRuns {
		return 0, 0
	}
	to = runs[len(runs)-1] + 1
	i := maxRuns - 1
	for i > 0 && l[runs[i-1]].Bytes <= l[runs[i]:to].Bytes() && l[runs[i-1]:to].Bytes() <= bytes {
		i--
	}
	return runs[i], to
}

// Proto returns the run as it is listed in an ack and in _metadata.
func (r Run) Proto() *metapb.Run {
	p := &metapb.Run{
		Id: r.ID, InlineTable: r.Inline, InlineDigest: r.Digest,
		FirstGroup: uint32(r.Visible.First), LastGroup: uint32(r.Visible.Last),
		Entries: r.Entries, Bytes: uint64(r.Bytes), FirstAck: r.FirstAck, Attempt: r.Attempt, Plain: r.Plain,
	}
	for _, f := range r.Files {
		p.Files = append(p.Files, &metapb.RunFile{
			Name: f.Name, Size: uint64(f.Size), TailDigest: f.TailDigest, TailSize: uint32(f.TailSize),
			Digest: f.Digest, Smallest: f.Smallest, Largest: f.Largest, Offset: uint64(f.Offset), PackSize: uint64(f.PackSize),
		})
	}
	return p
}

// Proto returns the list as it is in an ack and in _metadata.
func (l List) Proto() []*metapb.Run {
	p := make([]*metapb.Run, len(l))
	for i, r := range l {
		p[i] = r.Proto()
	}
	return p
}

// FromProto is the inverse of List.Proto. Values that no writer produces are an ErrCorrupt.
func FromProto(p []*metapb.Run) (List, error) {
	l := make(List, len(p))
	for i, p := range p {
		r, err := runFromProto(p)
		if err != nil {
			return nil, fmt.Errorf("run %d of the list (%.80q): %w: %w", i, p.GetId(), err, ErrCorrupt)
		}
		l[i] = r
	}
	return l, nil
}

func runFromProto(p *metapb.Run) (Run, error) {
	if err := validID(p.GetId()); err != nil {
		return Run{}, err
	}
	if p.FirstGroup > p.LastGroup || p.LastGroup >= stream.KeyGroups {
		return Run{}, fmt.Errorf("key groups %d to %d", p.FirstGroup, p.LastGroup)
	}
	if (len(p.InlineTable) > 0) == (len(p.Files) > 0) {
		return Run{}, fmt.Errorf("%d files and %d bytes inline", len(p.Files), len(p.InlineTable))
	}
	if p.Bytes > math.MaxInt64 {
		return Run{}, fmt.Errorf("%d bytes", p.Bytes)
	}
	r := Run{
		ID:      p.Id,
		Visible: stream.KeyGroupRange{First: stream.KeyGroup(p.FirstGroup), Last: stream.KeyGroup(p.LastGroup)},
		Entries: p.Entries, Bytes: int64(p.Bytes), FirstAck: p.FirstAck, Attempt: p.Attempt, Plain: p.Plain,
	}
	if len(p.InlineTable) > 0 {
		r.Inline, r.Digest = p.InlineTable, p.InlineDigest
		if len(r.Digest) != DigestSize || r.Bytes != int64(len(r.Inline)) {
			return Run{}, fmt.Errorf("inline run of %d bytes, expected %d, with a digest of %d bytes", len(r.Inline), r.Bytes, len(r.Digest))
		}
		return r, nil
	}
	var size uint64
	for i, f := range p.Files {
		file, err := fileFromProto(f)
		if err != nil {
			return Run{}, fmt.Errorf("file %d (%.200q): %w", i, f.GetName(), err)
		}
		if i > 0 && bytes.Compare(r.Files[i-1].Largest, file.Smallest) > 0 {
			return Run{}, fmt.Errorf("file %d (%.200q) overlaps the one before", i, f.Name)
		}
		r.Files = append(r.Files, file)
		size += f.Size
	}
	if size != p.Bytes {
		return Run{}, fmt.Errorf("files of %d bytes, expected %d", size, p.Bytes)
	}
	return r, nil
}

func fileFromProto(f *metapb.RunFile) (File, error) {
	if err := objstore.ValidName(f.GetName()); err != nil {
		return File{}, err
	}
	if f.Size > math.MaxInt64/2 || uint64(f.TailSize) > f.Size || f.TailSize == 0 || f.TailSize > maxTail {
		return File{}, fmt.Errorf("%d bytes with a tail of %d", f.Size, f.TailSize)
	}
	if f.PackSize > math.MaxInt64/2 || f.Offset > f.PackSize || f.PackSize > 0 && f.Size > f.PackSize-f.Offset {
		return File{}, fmt.Errorf("%d bytes at %d of a pack of %d", f.Size, f.Offset, f.PackSize)
	}
	if len(f.Digest) != DigestSize || len(f.TailDigest) != DigestSize {
		return File{}, fmt.Errorf("digests of %d and %d bytes", len(f.Digest), len(f.TailDigest))
	}
	if len(f.Smallest) < 2 || len(f.Largest) < 2 || bytes.Compare(f.Smallest, f.Largest) > 0 {
		return File{}, fmt.Errorf("keys from %.40x to %.40x", userdata.Of(f.Smallest), userdata.Of(f.Largest))
	}
	return File{
		Name: f.Name, Size: int64(f.Size), TailSize: int64(f.TailSize), TailDigest: f.TailDigest,
		Digest: f.Digest, Smallest: f.Smallest, Largest: f.Largest, Offset: int64(f.Offset), PackSize: int64(f.PackSize),
	}, nil
}

// validID returns an error if id cannot be the id of a run. Ids become parts of file names.
func validID(id string) error {
	if len(id) > 160 || strings.Contains(id, "/") {
		return fmt.Errorf("run id %.200q is longer than 160 bytes or contains a slash", id)
	}
	return objstore.ValidName(id)
}
