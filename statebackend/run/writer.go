package run

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/stream"
)

// Compression is the compression of a run's blocks.
type Compression uint8

// Snappy is the default: writing 1 Mi entries of 16-byte keys and 10-byte values takes 157 ns an
// entry with and without it, and 19.3 instead of 28.7 bytes. zstd takes half as long again and
// saves 4 more bytes.
const (
	Snappy Compression = iota
	NoCompression
)

// FS is a file system. Tests give one whose operations fail.
type FS = vfs.FS

// Options configure a Writer.
type Options struct {
	ID  string // of the run, unique for ever: attempt and counter; [A-Za-z0-9-_.=+@,~]
	Dir string // local folder, which must exist
	// Folder is put before the object names: File.Name = Folder/{ID}-{number}.sst. "": none.
	Folder string
	FS     FS // nil: the operating system's

	Schemas []Schema // the run's schema table; ordinals count from 1
	// Timers are the states that hold timers. If there are any, each file gets a TimerIndex.
	Timers []statebackend.StateID

	// TargetSize of a file in bytes; 0: 32 MiB. A file ends at the first new key group after this
	// size, or when it is 1/8 larger.
	TargetSize int64
	// BlockSize in bytes; 0: 32 KiB, the fastest to write and to read in order. For reading single
	// keys 4 or 8 KiB are better.
	BlockSize   int
	Compression Compression
	// Filter adds a Bloom filter of the keys to each file, for a Probe.
	Filter bool
	// Plain writes plain files (plain.go) instead of SSTables. Filter does not apply to them.
	Plain bool
	// ChunkLong limits Plain to the entries before the first value above MaxWhole or the first
	// long key. From there on the run's files are SSTables, which store such a value in chunks, and
	// shorten the keys in their index.
	ChunkLong bool
	// InlineLimit is the size in bytes up to which a run stays in memory (Run.Inline) instead of
	// becoming a file.
	InlineLimit int

	// Unsynced leaves it to the store that imports the files to make them durable. They get a Sum, so
	// that a store which copies them notices if the local disk has lost a write.
	Unsynced bool
	// Away says that the files will be uploaded to a remote store. They are Unsynced.
	Away bool
	// NoYield, if not nil, tells the writer not to yield to other goroutines while it is true.
	NoYield *atomic.Bool
	// Early, if not nil, is called with each file but the last as soon as the file is complete.
	Early func(File)

	Attempt string // copied to Run.Attempt
}

const (
	defaultTarget = 32 << 20
	defaultBlock  = 32 << 10
	// maxTail bounds the bytes that Open reads. The index of a 36 MiB file with blocks of 4 KiB is
	// below 1 MiB unless keys are very long.
	maxTail = 256 << 20
	// sizeEvery is the number of entries between two comparisons of the file's size.
	sizeEvery = 64
	// yieldEvery is the number of entries between two yields.
	yieldEvery = 64
	// yieldPlainEvery is yieldEvery for plain files. Their entries take so little time that much of it
	// would go to filling the CPU's cache again after each yield.
	yieldPlainEvery = 256
	// yieldWork is the approximate time that the entries between two yields take.
	yieldWork = 10 * time.Microsecond
	// maxYieldCredit limits the work that one slow yield earns, for example if the process was paused.
	maxYieldCredit = 100 * time.Millisecond
)

func (o *Options) ensureDefaults() error {
	if err := validID(o.ID); err != nil {
		return err
	}
	o.Unsynced = o.Unsynced || o.Away
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.TargetSize == 0 {
		o.TargetSize = defaultTarget
	}
	if o.BlockSize == 0 {
		o.BlockSize = defaultBlock
	}
	if o.TargetSize < 1 || o.TargetSize > 1<<30 || o.BlockSize < 1 || o.BlockSize > 1<<20 || o.InlineLimit < 0 {
		return fmt.Errorf("target size %d, block size %d, inline limit %d: out of range", o.TargetSize, o.BlockSize, o.InlineLimit)
	}
	return nil
}

// minSaving returns the percentage of a plain file's block that compression must save to be used. Compressing a
// block takes as long as building it. That pays sooner if the file will be uploaded than if it stays in a folder.
func (o *Options) minSaving() int {
	switch {
	case o.Compression == NoCompression:
		return 0
	case o.Away:
		return 25
	}
	return 50
}

// Writer writes one run. Keys are added in strictly ascending order. Either Finish or Abort must
// be called; Abort after Finish does nothing. After an error all calls return that error.
type Writer struct {
	o       Options
	r       Run
	f       *openFile // nil between two files
	bounded bool      // r.Visible is set

	last    []byte // last key of the run; nil: none
	common  int    // number of bytes that last has in common with the key before it
	err     error
	rest    int64 // bytes of the value of last that are still to come
	ended   bool
	entries int // number of entries since the last yield, minus those that a slow yield has earned

	// gosched yields the CPU, and returns the time until the goroutine ran again.
	gosched func() time.Duration
}

// openFile is the file being written.
type openFile struct {
	w        fileWriter
	sink     *sink
	prop     *properties
	entries  int // since the file's size was last compared with the target
	bounded  bool
	smallest []byte
	// unindexed: the timer index has not seen the last key, which is a tombstone or in the file before.
	unindexed bool
}

// NewWriter begins a run.
func NewWriter(o Options) (*Writer, error) {
	if err := o.ensureDefaults(); err != nil {
		return nil, fmt.Errorf("write run %.40q: %w", o.ID, err)
	}
	return &Writer{o: o, r: Run{ID: o.ID, Attempt: o.Attempt, Plain: o.Plain}, gosched: gosched}, nil
}

// Set sets key to value, which begins with an envelope.
func (w *Writer) Set(key, value []byte) error { return w.addValue(KindSet, key, value, 0) }

// Merge writes value, a list with its envelope, as an operand for key: readers append its
// elements to the list in older runs.
func (w *Writer) Merge(key, value []byte) error { return w.addValue(KindMerge, key, value, 0) }

// addValue writes a value, of which rest more bytes follow in chunks.
func (w *Writer) addValue(kind Kind, key, value []byte, rest int64) error {
	w.endPlain(key, rest > 0 || len(value) > MaxWhole)
	if err := w.prepare(key); err != nil {
		return err
	}
	// Only the first key of a state in a group counts, or the first after tombstones.
	if w.o.Timers != nil && (w.common < statebackend.PrefixLen || w.f.unindexed) {
		w.f.prop.Timers.add(key)
		w.f.unindexed = false
	}
	if kind == KindMerge {
		w.f.prop.Operands++
	}
	if rest > 0 || len(value) > MaxWhole && !w.o.Plain {
		return w.addChunks(kind, key, value, rest)
	}
	w.yield()
	return w.keep(w.f.w.add(kind, key, value, w.common))
}

// maxPlainKey is the length of the longest key in a plain file with Options.ChunkLong. The index of
// a plain file has whole keys, and a cold tier searches it for each key.
const maxPlainKey = 256

// endPlain continues the run with SSTables if Options.ChunkLong asks for that before the entry of
// key. The next prepare returns its error.
func (w *Writer) endPlain(key []byte, longValue bool) {
	if (longValue || len(key) > maxPlainKey) && w.o.Plain && w.o.ChunkLong && w.err == nil && !w.ended {
		w.closeFile(key)
		w.o.Plain, w.r.Plain = false, len(w.r.Files) > 0
	}
}

// yield lets other goroutines run, mailbox loops above all. A run is written in the background,
// but Go would leave it on its CPU for 10 ms, and a record would wait that long. Yielding
// every yieldEvery entries, about 10 µs, has no measurable cost; the p99.9 of latency fell from
// 2-4 to 1 ms on two CPUs.
//
// If all CPUs are busy, a yield takes a whole time slice of another goroutine. The writer then
// works for as long as it has waited before it yields again, so it gets its share of the CPU time.
func (w *Writer) yield() {
	every := yieldEvery
	if w.o.Plain {
		every = yieldPlainEvery
	}
	if w.entries++; w.entries < every {
		return
	}
	w.entries = 0
	if w.o.NoYield == nil || !w.o.NoYield.Load() {
		w.entries -= every * int(min(w.gosched(), maxYieldCredit)/yieldWork)
	}
}

func gosched() time.Duration {
	begin := time.Now()
	runtime.Gosched()
	return time.Since(begin)
}

// Delete writes a tombstone for key.
func (w *Writer) Delete(key []byte) error {
	w.endPlain(key, false)
	if err := w.prepare(key); err != nil {
		return err
	}
	w.f.unindexed = true
	return w.keep(w.f.w.add(KindDelete, key, nil, w.common))
}

// prepare checks key, ends and opens files as needed, and counts the entry.
func (w *Writer) prepare(key []byte) error {
	switch {
	case w.err != nil:
		return w.err
	case w.ended:
		return w.bug("key %x after the end", key)
	case w.rest > 0:
		return w.bug("key %x before the last chunk of key %x", key, w.last)
	case len(key) < statebackend.PrefixLen:
		return w.bug("key %x is shorter than key group and state id", key)
	case key[0] == 0xff && bytes.Compare(key, statebackend.GroupEnd(stream.AllKeyGroups.Last)) >= 0:
		return w.bug("key %x is of state id 2³²-1", key)
	}
	n := commonPrefix(w.last, key)
	if n == len(key) || n < len(w.last) && key[n] < w.last[n] {
		return w.bug("key %x after %x", key, w.last)
	}
	newGroup := n < 2
	if w.f != nil && (newGroup || w.f.entries >= sizeEvery) {
		if err := w.roll(key); err != nil {
			return err
		}
	}
	if w.f == nil {
		w.open()
	}
	f := w.f
	if f.smallest == nil {
		f.smallest = bytes.Clone(key[:min(len(key), boundLen(n))])
	}
	f.entries++
	f.prop.Entries++
	if newGroup || !f.bounded {
		w.bound(statebackend.GroupOf(key))
	}
	w.last, w.common = append(w.last[:0], key...), n
	return nil
}

// boundLen returns how many bytes of a file's first or last key its bound keeps. Bounds are in
// _metadata, and so in the memory of the JobManager, whatever the length of the keys. common is the
// number of bytes that the key shares with the adjacent file's, from which the bound must differ.
func boundLen(common int) int { return max(256, common+1) }

// upperBound returns last, or a shorter key above it that is below the lower bound for next.
func upperBound(last, next []byte) []byte {
	for i := boundLen(commonPrefix(last, next)); i < len(last); i++ {
		if last[i] < 0xff {
			return append(last[:i:i], last[i]+1) // the capacity makes append copy
		}
	}
	return bytes.Clone(last)
}

// bound adds group g to the range of the file and to that of the run.
func (w *Writer) bound(g stream.KeyGroup) {
	widen := func(r *stream.KeyGroupRange, bounded *bool) {
		if !*bounded {
			*bounded, *r = true, stream.KeyGroupRange{First: g, Last: g}
		}
		r.Last = g
	}
	widen(&w.r.Visible, &w.bounded)
	widen(&w.f.prop.Groups, &w.f.bounded)
}

// roll ends the file before key if it has reached its target size and key begins a new key group,
// or if it is 1/8 above its target.
func (w *Writer) roll(key []byte) error {
	if w.f == nil {
		return nil
	}
	w.f.entries = 0
	target := uint64(w.o.TargetSize)
	size := w.f.w.size()
	if size < target || size <= target+target/8 && w.last != nil && statebackend.GroupOf(key) == statebackend.GroupOf(w.last) {
		return nil
	}
	return w.closeFile(key)
}

func (w *Writer) open() {
	number := len(w.r.Files)
	limit := 0
	if number == 0 {
		limit = w.o.InlineLimit
	}
	s := newSink(limit, &w.o, func() (vfs.File, error) {
		return w.o.FS.Create(w.local(number), vfs.WriteCategoryUnspecified)
	})
	p := &properties{ID: w.o.ID, Number: number, Schemas: w.o.Schemas, Timers: newTimerIndex(w.o.Timers)}
	w.f = &openFile{sink: s, prop: p, unindexed: true}
	if w.o.Plain {
		w.f.w = &plainWriter{to: s, prop: p, target: w.o.BlockSize, compress: w.o.minSaving()}
	} else {
		w.f.w = newTableWriter(s, p, &w.o)
	}
}

func (w *Writer) name(number int) string { return FileName(w.o.ID, number) }

func (w *Writer) local(number int) string { return w.o.FS.PathJoin(w.o.Dir, w.name(number)) }

// closeFile ends the open file before key next (nil = the run ends).
func (w *Writer) closeFile(next []byte) error {
	if w.f == nil {
		return nil
	}
	f, number := w.f, len(w.r.Files)
	data, err := f.w.close()
	w.f = nil
	// Listed before the error is checked, so that Abort removes the file.
	file := File{Name: path.Join(w.o.Folder, w.name(number)), Size: f.sink.size, Smallest: f.smallest, Largest: upperBound(w.last, next)}
	w.r.Files = append(w.r.Files, file)
	if err == nil {
		err = w.finishFile(f, &w.r.Files[number], data, next == nil && number == 0)
	}
	if cerr := f.sink.close(); err == nil {
		err = cerr
	}
	if err == nil && next != nil && w.o.Early != nil {
		w.o.Early(w.r.Files[number])
	}
	return w.keep(err)
}

func (w *Writer) finishFile(f *openFile, file *File, data int64, alone bool) error {
	file.TailSize = f.sink.size - data
	tail, err := f.sink.tail(file.TailSize)
	if err != nil {
		return err
	}
	file.TailDigest = digest(tail)
	sum := f.sink.hash.Sum128().Bytes()
	file.Digest, file.Sum = sum[:], f.sink.sum
	w.r.Entries += f.prop.Entries
	w.r.Bytes += f.sink.size
	if f.sink.file == nil {
		if alone {
			w.r.Inline, w.r.Digest, w.r.Files = f.sink.buf, file.Digest, nil
			return nil
		}
		return f.sink.spill()
	}
	return nil
}

// Finish ends the run and syncs its files and their folder, unless Options.Unsynced is set. A run
// without entries has no file (Run.Empty).
func (w *Writer) Finish() (Run, error) {
	if w.ended {
		return Run{}, w.bug("finished twice")
	}
	if w.rest > 0 {
		w.bug("finished before the last chunk of key %x", w.last)
	}
	if w.err == nil {
		w.closeFile(nil)
	}
	if w.err == nil && len(w.r.Files) > 0 && !w.o.Unsynced {
		w.keep(w.syncDir())
	}
	if w.err != nil {
		return Run{}, errors.Join(w.err, w.Abort())
	}
	w.ended = true
	return w.r, nil
}

func (w *Writer) syncDir() error {
	d, err := w.o.FS.OpenDir(w.o.Dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}

// Abort gives the run up and removes its files.
func (w *Writer) Abort() error {
	if w.ended {
		return nil
	}
	w.ended = true
	files := len(w.r.Files)
	if w.f != nil {
		_ = w.f.sink.close() // the error does not matter, because the file is removed
		w.f = nil
		files++
	}
	var errs []error
	for i := range files {
		if err := w.o.FS.Remove(w.local(i)); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("abort run %s: %w", w.o.ID, err)
	}
	return nil
}

// keep stores the first error and returns it.
func (w *Writer) keep(err error) error {
	if err != nil && w.err == nil {
		w.err = fmt.Errorf("write run %s: %w", w.o.ID, err)
	}
	return w.err
}

// bug stores an error about a wrong call, such as keys out of order.
func (w *Writer) bug(format string, args ...any) error {
	return w.keep(fmt.Errorf("BUG: "+format, args...))
}
