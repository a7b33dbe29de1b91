package checkpoint

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/snapshot/flink/javaio"
)

const (
	metadataMagic    = 0x4960672D
	masterStateMagic = 0xC96B1696
	// maxKeyGroups is Flink's limit for the maximum parallelism.
	maxKeyGroups = 1 << 15
)

// Tags of the handles in _metadata. Those that end in 2 are later forms with more fields.
const (
	tagNone = iota
	tagInline
	tagAbsolute
	tagKeyGroups
	tagLists
	tagRocksDB
	tagRelative
	tagCanonical
	tagChangelog
	tagChangesInline
	tagChangesInFiles
	tagRocksDB2
	tagKeyGroups2
	tagChangesInFiles2
	tagChangelog2
	tagSegment
	tagEmptySegment
	tagMergedLists
)

// handle refers to bytes: inside _metadata, a whole file, or a segment of one.
type handle struct {
	tag         uint8
	path        string
	start, size int64
	data        []byte
	subtask     int
}

// name returns the path of the file that has the bytes.
func (h *handle) name() string { return cmp.Or(h.path, metadataFile) }

// subtask is the state of one subtask. Each part may be nil.
type subtask struct {
	index         int
	lists         *listsHandle
	keyed, timers *keyedHandle // timers is raw keyed state
}

// keyedHandle is the state of the key groups from first to first+count-1.
type keyedHandle struct {
	layout       Layout // empty until the header is read, if the tag does not tell
	first, count int
	stream       *handle // for RocksDB, it holds only the header
	offsets      []int64 // of each key group in stream
	files        []rocksFile
	header
}

// rocksFile is a file of RocksDB, with the name that it has in the database.
type rocksFile struct {
	name string
	*handle
}

// listsHandle is operator state.
type listsHandle struct {
	stream *handle
	lists  []list
	header
}

// list has the offsets of an operator state's elements.
type list struct {
	name    string
	kind    Kind
	offsets []int64
	end     int64 // of the last element; known once the header is read
}

func (c *Checkpoint) readMetadata(r *javaio.Reader) {
	if r.Int32() != metadataMagic {
		r.Fail(fmt.Errorf("%w: if it is a snapshot of Weir, it needs no import; %v",
			unsupported("a file that does not begin like Flink's _metadata"), advice.RunFrom(c.Folder)))
	}
	c.Version = int(r.Int32())
	switch {
	case c.Version < 3:
		r.Fail(fmt.Errorf("%w: take a savepoint with Flink 1.15 to 2.3", unsupported("version %d, of Flink before 1.11,", c.Version)))
	case c.Version > 6:
		r.Unsupported("version %d, of Flink after 2.3,", c.Version)
	}
	c.ID = r.Int64()
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		if uint32(r.Int32()) != masterStateMagic {
			r.Damaged("no master state begins here")
		}
		state := javaio.FromBytes(r.Blob())
		state.Int32() // its version
		c.MasterStates = append(c.MasterStates, state.UTF())
		state.Blob()
		r.Fail(state.End())
	}
	ids := map[string]bool{}
	for n := r.Count(); n > 0 && r.Err() == nil; n-- {
		o := &Operator{files: c.files}
		parser{Reader: r, o: o, version: c.Version}.operator()
		if ids[o.ID] {
			r.Damaged("operator %s occurs twice", o.ID)
		}
		ids[o.ID] = true
		c.Operators = append(c.Operators, o)
	}
	if c.Version >= 4 {
		c.Type, c.Ending = readProperties(r)
	}
}

// parser reads an operator's part of _metadata.
type parser struct {
	*javaio.Reader
	o       *Operator
	version int
	index   int // of the subtask
}

// each reads a count, and calls f that often or until an error.
func (p parser) each(f func()) {
	for n := p.Count(); n > 0 && p.Err() == nil; n-- {
		f()
	}
}

// header returns an empty header for the release of Flink that wrote _metadata.
func (p parser) header() header {
	if p.version < 5 {
		return header{release: 1}
	}
	return header{release: 2}
}

func (p parser) operator() {
	o := p.o
	if p.version >= 5 {
		o.Name, o.UID = p.UTF(), p.UTF()
	}
	o.ID = hex.EncodeToString(p.Take(16))
	o.Parallelism, o.MaxParallelism = int(p.Int32()), int(p.Int32())
	if o.Parallelism < 0 || o.MaxParallelism < max(1, o.Parallelism) || o.MaxParallelism > maxKeyGroups {
		p.Damaged("a parallelism of %d with a maximum of %d", o.Parallelism, o.MaxParallelism)
	}
	o.coordinator = p.stream()
	o.HasCoordinator = o.coordinator != nil
	n := p.Int32()
	if n == -1 {
		o.Finished = o.Parallelism
	} else if n < 0 || int(n) > o.Parallelism {
		p.Damaged("%d subtasks at a parallelism of %d", n, o.Parallelism)
	}
	seen := map[int]bool{}
	for ; n > 0 && p.Err() == nil; n-- {
		index := int(p.Int32())
		if index < 0 {
			index = -index - 1
			o.Finished++
		} else {
			o.subtasks = append(o.subtasks, p.subtask(index))
		}
		if index >= o.Parallelism || seen[index] {
			p.Damaged("subtask %d occurs twice or exceeds the parallelism of %d", index, o.Parallelism)
		}
		seen[index] = true
	}
	slices.SortFunc(o.subtasks, func(a, b *subtask) int { return cmp.Compare(a.index, b.index) })
	p.checkKeyGroups()
}

// checkKeyGroups fails unless the subtasks have distinct key groups, in ascending order.
func (p parser) checkKeyGroups() {
	next := 0
	for _, s := range p.o.subtasks {
		h := cmp.Or(s.keyed, s.timers)
		if h == nil {
			continue
		}
		if h.first < next || s.timers != nil && (s.timers.first != h.first || s.timers.count != h.count) {
			p.Damaged("the key groups of subtask %d do not fit those before them", s.index)
		}
		next = h.first + h.count
	}
}

func (p parser) subtask(index int) *subtask {
	p.index = index
	s := &subtask{index: index, lists: p.optionalLists()}
	if p.optionalLists() != nil {
		p.o.refuse(p.o.fail(unsupported("raw operator state, which only the operator's own code can read,"), nil, nil))
	}
	s.keyed, s.timers = p.keyed(), p.keyed()
	if s.timers != nil && s.timers.layout != "" {
		p.Damaged("raw keyed state has the layout %s", s.timers.layout)
	}
	p.each(p.inFlight) // of the inputs
	p.each(p.inFlight) // of the outputs
	return s
}

// inFlight skips a handle of records in flight.
func (p parser) inFlight() {
	err := unsupported("an unaligned checkpoint with records in flight")
	p.o.refuse(p.o.fail(fmt.Errorf("%w: take a savepoint", err), nil, nil))
	// From version 6 on, the tags 1 and 2 stand for one channel, and 3 and 4 for several.
	if p.version >= 6 && p.Uint8() > 2 {
		p.Take(4 + 8) // the subtask and the size
		p.stream()
		p.Blob() // the offsets
		return
	}
	p.Take(3 * 4) // the subtask and the channel
	p.offsets()
	p.Int64() // the size
	p.stream()
}

func (p parser) offsets() (offsets []int64) {
	p.each(func() { offsets = append(offsets, p.Int64()) })
	return offsets
}

// stream reads a handle of bytes, which may be nil.
func (p parser) stream() *handle {
	h := &handle{tag: p.Uint8(), subtask: p.index}
	switch h.tag {
	case tagNone, tagEmptySegment:
		return nil
	case tagInline:
		p.UTF() // a name without a file
		h.data = p.Blob()
		h.size = int64(len(h.data))
	case tagAbsolute:
		h.size, h.path = p.Int64(), p.UTF()
	case tagRelative:
		h.path, h.size = p.UTF(), p.Int64()
	case tagSegment:
		h.start, h.size = p.Int64(), p.Int64()
		p.Int32() // the scope
		h.path = p.UTF()
		p.UTF() // an id
	default:
		p.Damaged("a handle of a file has the unknown tag %d", h.tag)
	}
	if h.start < 0 || h.size < 0 {
		p.Damaged("file %q has %d bytes from byte %d", h.path, h.size, h.start)
	} else if h.tag != tagInline && !validPath(h.path, h.tag == tagRelative) {
		p.Damaged("the path %q is not allowed: it is malformed or leads out of its folder", h.path)
	}
	p.o.Bytes, p.o.handles = p.o.Bytes+h.size, append(p.o.handles, h)
	return h
}

// requiredStream is like stream for a handle that can't be nil.
func (p parser) requiredStream() *handle {
	h := p.stream()
	if h == nil {
		p.Damaged("a state has no file")
	}
	return h
}

func (p parser) optionalLists() *listsHandle {
	if n := p.Int32(); n != 1 {
		if n != 0 {
			p.Damaged("%d handles of operator state", n)
		}
		return nil
	}
	return p.lists()
}

// lists reads a handle of operator state, which may be nil.
func (p parser) lists() *listsHandle {
	tag := p.Uint8()
	if tag != tagLists && tag != tagMergedLists {
		if tag != tagNone {
			p.Damaged("a handle of operator state has the unknown tag %d", tag)
		}
		return nil
	}
	h := &listsHandle{header: p.header()}
	p.each(func() {
		name, mode := p.UTF(), p.Uint8()
		if mode > 2 {
			p.Damaged("state %q has the unknown mode %d", name, mode)
		}
		h.lists = append(h.lists, list{name: name, kind: SplitList + Kind(mode), offsets: p.offsets()})
	})
	if tag == tagMergedLists {
		p.UTF() // the folder of the task
		p.UTF() // the shared folder
		p.Bool()
		if len(h.lists) == 0 {
			p.stream()
			return nil
		}
	}
	h.stream = p.requiredStream()
	return h
}

// keyed reads a handle of keyed state. It returns nil if there is none, and for a changelog.
func (p parser) keyed() *keyedHandle {
	h := &keyedHandle{header: p.header()}
	switch tag := p.Uint8(); tag {
	case tagNone:
		return nil
	case tagCanonical, tagKeyGroups, tagKeyGroups2:
		h.first, h.offsets = int(p.Int32()), p.offsets()
		h.count, h.stream = len(h.offsets), p.requiredStream()
		if tag == tagCanonical {
			h.layout = Canonical
		} else if tag == tagKeyGroups2 {
			p.UTF() // an id
		}
	case tagRocksDB, tagRocksDB2:
		p.rocksDB(h, tag)
	case tagChangelog, tagChangelog2, tagChangesInline, tagChangesInFiles, tagChangesInFiles2:
		p.changelog(tag)
		return nil
	default:
		p.Damaged("a handle of keyed state has the unknown tag %d", tag)
	}
	if h.first < 0 || h.count < 1 || h.first+h.count > p.o.MaxParallelism {
		p.Damaged("%d key groups from %d, at a maximum parallelism of %d", h.count, h.first, p.o.MaxParallelism)
	}
	return h
}

func (p parser) rocksDB(h *keyedHandle, tag uint8) {
	p.Int64() // the checkpoint
	p.UTF()   // the backend
	h.layout, h.first, h.count = RocksDB, int(p.Int32()), p.Count()
	if tag == tagRocksDB2 {
		p.Int64() // the bytes that were uploaded
	}
	h.stream = p.requiredStream()
	for range 2 { // the shared and the private files
		p.each(func() {
			// An empty file, such as the log, may have no handle.
			if f := (rocksFile{p.UTF(), p.stream()}); f.handle != nil {
				h.files = append(h.files, f)
			}
		})
	}
	if tag == tagRocksDB2 {
		p.UTF() // an id
	}
}

// changelog skips a handle of the changelog backend.
func (p parser) changelog(tag uint8) {
	if !p.Enter() {
		return
	}
	defer p.Leave()
	err := unsupported("keyed state with a changelog")
	p.o.keyedErr = p.o.refuse(p.o.fail(fmt.Errorf("%w: take a canonical savepoint", err), nil, nil))
	p.Take(2 * 4) // the key groups
	switch tag {
	case tagChangelog, tagChangelog2:
		p.Int64()                    // the bytes that were uploaded
		p.each(func() { p.keyed() }) // the base
		p.each(func() { p.keyed() }) // the changes
		p.Int64()                    // the materialization
		if tag == tagChangelog2 {
			p.Int64() // the checkpoint
		}
	case tagChangesInline:
		p.Take(2 * 8) // the sequence numbers
		p.each(func() { p.Int32(); p.Blob() })
	default:
		p.each(func() { p.Int64(); p.stream() })
		p.Take(2 * 8) // sizes
	}
	p.UTF() // an id
	if tag == tagChangesInFiles2 {
		p.UTF() // the storage
	}
}
