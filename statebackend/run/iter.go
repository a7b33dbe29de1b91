package run

import (
	"context"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// Source yields entries in key order. Iter and Merged implement it.
type Source interface {
	// Next returns the next entry; ok is false at the end and after an error. The entry's bytes are
	// valid until the next call.
	Next() (e Entry, ok bool)
	// Err returns the error that ended the entries, or nil.
	Err() error
	// Close closes open files.
	Close() error
}

// Opener opens a file of a run by its object name: the method Open of an objstore.Store, or a
// LocalOpener.
type Opener func(ctx context.Context, name string) (objstore.Reader, error)

// LocalOpener opens the files that a Writer has written to dir. A nil fs is the operating system's.
func LocalOpener(fs vfs.FS, dir string) Opener {
	if fs == nil {
		fs = vfs.Default
	}
	return func(_ context.Context, name string) (objstore.Reader, error) {
		f, err := fs.Open(fs.PathJoin(dir, File{Name: name}.Base()))
		if err != nil {
			return nil, err
		}
		st, err := f.Stat()
		if err != nil {
			f.Close()
			return nil, err
		}
		return localReader{f, st.Size()}, nil
	}
}

type localReader struct {
	vfs.File
	size int64
}

func (r localReader) Size() int64 { return r.size }

// Iter reads a run in key order. It opens one file at a time.
type Iter struct {
	// Unbuffered makes the Iter read only the blocks that it needs, each once. It is for an Opener
	// that reads ahead by itself.
	Unbuffered bool

	ctx    context.Context // of NewIter, for reading
	run    Run
	open   Opener
	lo, hi []byte // bounds: [lo, hi)

	groups stream.KeyGroupRange // of NewIter
	later  []chainedRun         // to be read after run; see Chain

	next    int    // file to open next
	table   *Table // open file; nil: none
	entries cursor // of the open file
	ahead   aheadReader
	buffers block.BufferPool // for the blocks of an SSTable, which would otherwise be garbage
	err     error
}

// aheadReader reads several blocks at a time while they are read in order, which saves system calls.
type aheadReader struct {
	objstore.Reader
	buf      []byte
	at, next int64 // offsets of buf, and of the end of the last read
}

// aheadSize is small because a merge has a buffer for each of its runs.
const aheadSize = 64 << 10

// ReadAt implements io.ReaderAt, for one goroutine.
func (r *aheadReader) ReadAt(p []byte, off int64) (int, error) {
	inOrder := off == r.next
	r.next = off + int64(len(p))
	if off < r.at || r.next > r.at+int64(len(r.buf)) {
		size := int(min(aheadSize, r.Size()-off))
		if !inOrder || len(p) > size/2 {
			return r.Reader.ReadAt(p, off)
		}
		r.buf = slices.Grow(r.buf[:0], size)[:size]
		n, err := r.Reader.ReadAt(r.buf, off)
		if r.buf, r.at = r.buf[:n], off; n < len(p) {
			return copy(p, r.buf), err
		}
	}
	return copy(p, r.buf[off-r.at:]), nil
}

// cursor reads the entries of one file within bounds.
type cursor interface {
	next() (e Entry, ok bool, err error)
	close() error
}

// tableCursor reads an SSTable.
type tableCursor struct {
	entries sstable.Iterator
	lo      []byte // nil: entries is positioned
}

func (c *tableCursor) next() (e Entry, ok bool, err error) {
	if lo := c.lo; lo != nil {
		c.lo = nil
		if kv := c.entries.SeekGE(lo, 0); kv != nil {
			return tableEntry(kv.K, kv.InPlaceValue())
		}
	} else if kv := c.entries.Next(); kv != nil {
		return tableEntry(kv.K, kv.InPlaceValue())
	}
	return Entry{}, false, c.entries.Error()
}

func tableEntry(key sstable.InternalKey, value []byte) (e Entry, ok bool, err error) {
	switch key.Kind() {
	case sstable.InternalKeyKindSet:
		return Entry{Key: key.UserKey, Value: value, Kind: KindSet, Rest: int64(key.SeqNum())}, true, nil
	case sstable.InternalKeyKindMerge:
		return Entry{Key: key.UserKey, Value: value, Kind: KindMerge, Rest: int64(key.SeqNum())}, true, nil
	case sstable.InternalKeyKindDelete:
		return Entry{Key: key.UserKey, Kind: KindDelete}, true, nil
	}
	return Entry{}, false, fmt.Errorf("key %x is of kind %d, which format %d does not have", userdata.Of(key.UserKey), key.Kind(), FormatVersion)
}

func (c *tableCursor) close() error { return c.entries.Close() }

// NewIter returns an Iter over the visible entries of r within groups.
func NewIter(ctx context.Context, r Run, open Opener, groups stream.KeyGroupRange) *Iter {
	it := &Iter{ctx: ctx, groups: groups}
	it.buffers.Init(4) // the index, a data block, and one to decompress it
	it.begin(r, open)
	return it
}

// begin makes r the run that is read.
func (it *Iter) begin(r Run, open Opener) {
	it.run, it.open, it.next = r, open, 0
	visible, ok := r.Visible.Intersect(it.groups)
	if !ok {
		it.next = it.files()
		return
	}
	it.lo, it.hi = statebackend.GroupStart(visible.First), statebackend.GroupEnd(visible.Last)
}

type chainedRun struct {
	run  Run
	open Opener
}

// Chain makes the Iter continue with r, if all key groups of r come after those of its other runs,
// and reports whether they do. It must be called before Next. A merge needs buffers and an open file
// for each Iter, and the runs of consecutive evictions can share one.
func (it *Iter) Chain(r Run, open Opener) bool {
	last := it.run
	if n := len(it.later); n > 0 {
		last = it.later[n-1].run
	}
	if r.Visible.First <= last.Visible.Last {
		return false
	}
	it.later = append(it.later, chainedRun{r, open})
	return true
}

// files returns the number of files; an inline run counts as one.
func (it *Iter) files() int {
	if it.run.Inline != nil {
		return 1
	}
	return len(it.run.Files)
}

// advance opens the next file that may have entries within the bounds. After the last one
// it.table stays nil.
func (it *Iter) advance() {
	for it.err == nil && (it.next < it.files() || len(it.later) > 0) {
		if it.next == it.files() {
			it.begin(it.later[0].run, it.later[0].open)
			it.later = it.later[1:]
			continue
		}
		n := it.next
		it.next++
		var f File
		var r objstore.Reader
		if it.run.Inline != nil {
			f = it.run.inlineFile()
			r = objstore.BytesReader(it.run.Inline)
		} else {
			f = it.run.Files[n]
			if !f.overlaps(it.lo, it.hi) {
				continue
			}
			if r, it.err = it.run.openFile(it.ctx, f, it.open); it.err != nil {
				it.err = fileError("open", it.run.ID, f.Name, it.err)
				return
			}
			if !it.Unbuffered {
				it.ahead = aheadReader{Reader: r, buf: it.ahead.buf[:0], next: -1}
				r = &it.ahead
			}
		}
		if it.table, it.err = Open(it.ctx, r, it.run.ID, n, f); it.err != nil {
			it.table = nil
			return
		}
		it.start()
		return
	}
}

// start makes the cursor of the open table.
func (it *Iter) start() {
	t := it.table
	if t.reader == nil {
		it.entries = newPlainCursor(it.ctx, t, it.lo, it.hi)
		return
	}
	it.err = t.guard("read", func() error {
		entries, err := t.reader.NewPointIter(it.ctx, sstable.IterOptions{
			Lower: it.lo, Upper: it.hi,
			FilterBlockSizeLimit: sstable.NeverUseFilterBlock,
			Env:                  sstable.ReadEnv{Block: block.ReadEnv{BufferPool: &it.buffers}},
			ReaderProvider:       sstable.MakeTrivialReaderProvider(t.reader),
			BlobContext:          sstable.AssertNoBlobHandles,
		})
		if err == nil {
			it.entries = &tableCursor{entries, it.lo}
		}
		return err
	})
}

// Next implements Source.
func (it *Iter) Next() (e Entry, ok bool) {
	if e, ok = it.nextChunk(); e.Rest > 0 {
		e, it.err = joinChunks(it, e)
		ok = it.err == nil
	}
	return e, ok
}

func (it *Iter) nextChunk() (e Entry, ok bool) {
	for it.err == nil {
		if it.table == nil {
			if it.advance(); it.table == nil || it.err != nil {
				break
			}
		}
		if e, ok = it.read(); ok {
			return e, true
		}
		if it.err == nil {
			it.closeTable()
		}
	}
	return Entry{}, false
}

// read returns the next entry of the open table; ok is false at its end and after an error.
func (it *Iter) read() (e Entry, ok bool) {
	defer func() {
		if p := recover(); p != nil {
			ok = false
			it.err = it.table.failed("read", fmt.Errorf("the SSTable reader panicked: %v", p))
		}
	}()
	e, ok, err := it.entries.next()
	if err != nil {
		it.err = it.table.failed("read", err)
	}
	return e, ok
}

func (it *Iter) closeTable() {
	if it.table == nil {
		return
	}
	t := it.table
	err := t.guard("close", func() error {
		if it.entries == nil {
			return nil
		}
		e := it.entries
		it.entries = nil
		return e.close()
	})
	if cerr := t.Close(); err == nil {
		err = cerr
	}
	if it.err == nil {
		it.err = err
	}
	it.table = nil
}

// Err implements Source.
func (it *Iter) Err() error { return it.err }

// Close implements Source. It does not repeat an error that Err returned before.
func (it *Iter) Close() error {
	before := it.err
	it.closeTable()
	it.buffers.Release()
	it.next, it.later = it.files(), nil
	if before == nil {
		return it.err
	}
	return nil
}
