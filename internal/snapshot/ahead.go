package snapshot

import (
	"cmp"
	"context"
	"io"
	"math/bits"
	"slices"
	"sync"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

const (
	// The size of the ranges that are requested is a power of two from minRange to maxRange. A
	// connection to S3 transfers maxRange in about the time that it waits for the first byte.
	minRange, maxRange = 64 << 10, 1 << maxRangeBits
	maxRangeBits       = 21
	// reservedRanges is the number of ranges for which a task reserves memory: one is consumed while
	// the next arrives. The rest of a window is borrowed.
	reservedRanges = 2
	// smallFile is the size up to which a file is read together with its tail.
	smallFile = 256 << 10
	// fileMemory is about what the store's reader and the decoded blocks of an open file take.
	fileMemory = 128 << 10
)

// rangeBuffers has the unused buffers of 1<<i bytes at index i.
var rangeBuffers [maxRangeBits + 1]sync.Pool

// readAhead reads parts of the files of a run ahead of a task that consumes them in order. The window
// of requested bytes grows whenever the task has to wait, until it covers the store's latency.
//
// It is only a cache, and checks nothing: the task sees the bytes of the store, and verifies them.
type readAhead struct {
	sched     *scheduler
	snapshot  *Snapshot
	base      string     // folder of the files, as for Snapshot.Opener
	parts     []run.Part // that have not been opened
	rangeBits int        // of the smallest ranges; they grow with the window

	ctx      context.Context // of begin
	cancel   context.CancelFunc
	files    []*aheadFile // the current file, and the next
	reading  bool         // next has returned files[0]
	active   bool         // the task has consumed a range
	window   int64        // bytes to buffer
	buffered int64        // bytes in the ranges of all files
}

// newReadAhead returns a reader with ranges of rangeSize bytes or more. It does nothing before begin.
func (s *Snapshot) newReadAhead(sched *scheduler, base string, parts []run.Part, rangeSize int64) *readAhead {
	rangeSize = min(max(rangeSize, minRange), maxRange)
	return &readAhead{sched: sched, snapshot: s, base: base, parts: parts, rangeBits: bits.Len64(uint64(rangeSize - 1))}
}

// reserved returns the bytes of ranges that need not be borrowed.
func (a *readAhead) reserved() int64 { return reservedRanges << a.rangeBits }

// memory returns the bytes that the task must reserve.
func (a *readAhead) memory() int64 {
	var tail, ranges int64
	for _, p := range a.parts {
		f := p.Run.Files[p.File]
		tail = max(tail, tailSize(f)+f.TailSize) // the task makes a copy
		if f.Size > smallFile {
			ranges = a.reserved()
		}
	}
	return int64(min(len(a.parts), 2))*(fileMemory+tail) + ranges
}

// tailSize returns how many bytes at the end of f are read when it is opened.
func tailSize(f run.File) int64 {
	if f.Size <= smallFile {
		return f.Size
	}
	return min(f.TailSize, f.Size)
}

// begin starts to open the first files. Call close in the end.
func (a *readAhead) begin(ctx context.Context) {
	a.ctx, a.cancel = context.WithCancel(ctx)
	a.window = a.reserved()
	a.openAhead()
}

func (a *readAhead) openAhead() {
	for len(a.files) < 2 && len(a.parts) > 0 {
		f := &aheadFile{ahead: a, part: a.parts[0]}
		f.opened = a.sched.start(a.ctx, f.open)
		a.files = append(a.files, f)
		a.parts = a.parts[1:]
	}
}

// prime waits until the current file is open, and requests its first ranges.
func (a *readAhead) prime() {
	if len(a.files) > 0 {
		a.sched.await(a.files[0].opened.done)
		a.fill()
	}
}

// next is a run.Opener for a task that opens and closes the file of each part once, in order.
func (a *readAhead) next(ctx context.Context, name string) (objstore.Reader, error) {
	a.reading = true
	return a.current(ctx, name)
}

// current is a run.Opener for the current file.
func (a *readAhead) current(context.Context, string) (objstore.Reader, error) {
	a.prime()
	if err := a.files[0].opened.err; err != nil {
		return nil, err
	}
	return a.snapshot.counted(a.files[0]), nil
}

// fill requests ranges until the window is full, or there is no memory to borrow.
func (a *readAhead) fill() {
	for _, f := range a.files {
		if !isClosed(f.opened.done) {
			return
		}
		for f.from < f.to {
			size := min(a.window/reservedRanges, maxRange, f.to-f.from)
			sizeBits := max(a.rangeBits, bits.Len64(uint64(size-1)))
			if a.buffered+1<<sizeBits > a.window {
				return
			}
			for !a.charge(1 << sizeBits) {
				if sizeBits--; sizeBits < a.rangeBits {
					return
				}
			}
			f.requestRange(sizeBits)
		}
	}
}

// charge accounts for a range of n bytes, and reports whether there is memory for it.
func (a *readAhead) charge(n int64) bool {
	if excess := min(n, a.buffered+n-a.reserved()); excess > 0 && !a.sched.borrow(excess) {
		return false
	}
	a.buffered += n
	return true
}

// release undoes charge.
func (a *readAhead) release(n int64) {
	if excess := min(n, a.buffered-a.reserved()); excess > 0 {
		a.sched.repay(excess)
	}
	a.buffered -= n
}

// widen enlarges the window because the task has to wait. The first range of a small run does not
// count: a merge reads the first entry of each run, but may need the second only much later.
func (a *readAhead) widen() {
	if a.active || a.rangeBits == maxRangeBits {
		a.window = min(4*a.window, aheadMemory)
		a.fill()
	}
}

func (a *readAhead) closeFile() {
	f := a.files[0]
	a.sched.await(f.opened.done)
	for len(f.ranges) > 0 {
		f.dropRange()
	}
	if f.closeObject != nil {
		f.closeObject()
	}
	a.files = slices.Delete(a.files, 0, 1)
}

// close cancels the requests, and waits for their end.
func (a *readAhead) close() {
	a.cancel()
	for len(a.files) > 0 {
		a.closeFile()
	}
}

// aheadFile is the objstore.Reader of the object with a part, for one goroutine. Offsets are those
// in the object, which may be a pack.
type aheadFile struct {
	ahead  *readAhead
	part   run.Part
	opened *request // sets the fields below

	object      objstore.Reader
	closeObject func()
	tail        []byte
	tailAt      int64
	ranges      []aheadRange // requested and not yet consumed, in order
	from, to    int64        // the bytes that are still to be requested
}

// aheadRange is the request for the bytes in [from, to).
type aheadRange struct {
	*request
	from, to int64
	buf      *[]byte
}

// open opens the object, reads the tail of the file, and finds the blocks of the part.
func (f *aheadFile) open() (err error) {
	a, file := f.ahead, f.part.Run.Files[f.part.File]
	if f.object, err = a.snapshot.open(a.ctx, a.base, file.Name); err != nil {
		return err
	}
	closeOnce := sync.OnceValue(f.object.Close)
	stop := context.AfterFunc(a.ctx, func() { _ = closeOnce() }) // only that ends a pending read
	f.closeObject = func() {
		stop()
		_ = closeOnce() // the object was only read
	}
	if r, ok := f.object.(interface{ DisableReadAhead() }); ok {
		r.DisableReadAhead()
	}
	if f.Size() != cmp.Or(file.PackSize, file.Size) {
		return nil // the task will refuse the file
	}
	f.tail = make([]byte, tailSize(file))
	f.tailAt = file.Offset + file.Size - int64(len(f.tail))
	switch err := objstore.ReadFull(f.object, f.tail, f.tailAt); {
	case err == io.ErrUnexpectedEOF:
		f.tail = nil // the task will find that, too
		return nil
	case err != nil || file.Size <= smallFile:
		return err
	}
	// If the index is damaged, nothing is read ahead, and the task reports it.
	if from, to, err := f.part.Blocks(a.ctx, objstore.Part(f, file.Offset, file.Size)); err == nil {
		f.from, f.to = file.Offset+from, file.Offset+to
	}
	return nil
}

func (f *aheadFile) requestRange(sizeBits int) {
	a := f.ahead
	buf, ok := rangeBuffers[sizeBits].Get().(*[]byte)
	if !ok {
		b := make([]byte, 1<<sizeBits)
		buf = &b
	}
	from, to := f.from, min(f.from+1<<sizeBits, f.to)
	read := a.sched.start(a.ctx, func() error { return objstore.ReadFull(f.object, (*buf)[:to-from], from) })
	f.ranges = append(f.ranges, aheadRange{read, from, to, buf})
	f.from = to
}

// dropRange frees the first range.
func (f *aheadFile) dropRange() {
	a := f.ahead
	a.sched.await(f.ranges[0].done)
	size := len(*f.ranges[0].buf)
	rangeBuffers[bits.TrailingZeros(uint(size))].Put(f.ranges[0].buf)
	f.ranges = slices.Delete(f.ranges, 0, 1)
	a.release(int64(size))
	a.active = true
}

// ReadAt implements io.ReaderAt.
func (f *aheadFile) ReadAt(p []byte, off int64) (n int, err error) {
	for n < len(p) && err == nil {
		var more int
		more, err = f.readSome(p[n:], off+int64(n))
		n += more
	}
	return n, err
}

// readSome reads from the tail or from one range, or else from the store.
func (f *aheadFile) readSome(p []byte, off int64) (int, error) {
	if off >= f.tailAt && off < f.tailAt+int64(len(f.tail)) {
		return copy(p, f.tail[off-f.tailAt:]), nil
	}
	a := f.ahead
	for len(f.ranges) > 0 && f.ranges[0].to <= off {
		f.dropRange()
		a.fill()
	}
	if len(f.ranges) == 0 || off < f.ranges[0].from {
		return f.object.ReadAt(p, off)
	}
	r := f.ranges[0]
	if !isClosed(r.done) {
		a.widen()
		a.sched.await(r.done)
	}
	switch r.err {
	case nil:
		return copy(p, (*r.buf)[off-r.from:r.to-r.from]), nil
	case io.ErrUnexpectedEOF: // the object has shrunk
		return 0, io.EOF
	}
	return 0, r.err
}

// Size implements objstore.Reader.
func (f *aheadFile) Size() int64 { return f.object.Size() }

// Close frees a file that next has returned. One that current has returned stays open.
func (f *aheadFile) Close() error {
	if a := f.ahead; a.reading && a.files[0] == f {
		a.reading = false
		a.closeFile()
		a.openAhead()
	}
	return nil
}
