package file

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
)

// After a restore, an unfinished file may have been corrected. Each range has a checksum of the part
// that was read. If the file has changed, the reader compares that part, and continues after it up to
// the new end of the file. With Watch, the enumerator must then not take the corrected file for a new
// one, so the runtime shows it the splits of the readers.

// checksum describes the part of a range that was read. In a text it covers the length bytes before
// fileRange.next, after decompression. For Parquet see groupsOf. It is zero if nothing is known.
type checksum struct {
	length int64
	crc    uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (s *checksum) add(b []byte) {
	s.length, s.crc = s.length+int64(len(b)), crc32.Update(s.crc, castagnoli, b)
}

// Write implements io.Writer.
func (s *checksum) Write(b []byte) (int, error) {
	s.add(b)
	return len(b), nil
}

// maxCompared limits how much of an object is downloaded again after each restore. Objects have no
// modification time, so only a comparison shows that one of the same size has changed.
const maxCompared = 64 << 20 // bytes

// isEntire reports whether the first range is all of its file, so that no other depends on the file's
// length.
func (r *reading) isEntire() bool {
	cur := &r.ranges[0]
	return cur.whole || r.unit != unitRow && cur.end == cur.size && cur.sum.length == cur.next
}

// checkVersion compares the open file, which was modified at mtime, with the one that was listed.
func (r *reading) checkVersion(mtime int64) error {
	switch cur := &r.ranges[0]; {
	case r.restored && (r.length != cur.size || mtime != cur.mtime):
		return r.continueInChanged(mtime)
	case r.length < cur.size:
		return r.shorter()
	case r.length > cur.size:
		r.warn("file %q has grown by %d bytes since it was listed, from %d to %d, and records that begin in the new part are not read; "+
			"if another file has replaced it, its own records are lost; let writers finish a file before the source can find it",
			cur.path, r.length-cur.size, cur.size, r.length)
	case mtime != cur.mtime && (!r.isEntire() || r.locator.watches()):
		r.warn("file %q was modified or replaced after it was listed, and is read as it is now, so records may be lost or repeated; "+
			"stop the job before you correct a file", cur.path)
	case r.restored && isRemote(cur.path) && (!cur.whole || cur.next <= maxCompared):
		return r.compareText()
	}
	return nil
}

func (r *reading) shorter() error {
	return changed("it had %d bytes when it was listed and has %d now", r.ranges[0].size, r.length)
}

// continueInChanged adapts the first range to the open file, unless the part that was read differs.
func (r *reading) continueInChanged(mtime int64) error {
	cur, listed, entire := &r.ranges[0], r.ranges[0], r.isEntire()
	if r.length < cur.size {
		if !entire {
			return fmt.Errorf("%w, but it is divided into ranges, so a correction must keep its length", r.shorter())
		}
		if r.length == 0 || r.c.OnCopy { // a copy may be incomplete
			return r.shorter()
		}
		if err := r.checkLastLine(); err != nil {
			return err
		}
	}
	if entire || r.unit != unitRow && cur.end == cur.size {
		cur.end, cur.size, cur.mtime = r.length, r.length, mtime
	}
	if err := r.compareText(); err != nil {
		*cur = listed
		return err
	}
	if cur.next >= cur.end { // only an undivided range may be empty
		cur.whole, cur.rows = true, false
	}
	text := fmt.Sprintf("file %q has changed since it was listed, from %d to %d bytes, and is continued at %s %d",
		cur.path, listed.size, r.length, r.unit, *r.place())
	switch {
	case r.warned == cur.path:
	case !entire || cur.next > 0 && (r.unit == unitRow || cur.sum.length < cur.next):
		r.c.Warn(r.c.UID, text+"; not all that the job has read of it can be compared: if that has changed, records are lost or repeated")
	case r.length != listed.size, !listed.begun() && r.locator.watches(): // it may be the next file of a rotation
		r.c.Warn(r.c.UID, text)
	default:
		r.c.Log.Info(text)
	}
	r.warned = cur.path
	return nil
}

// checkLastLine returns an error if a text that has become shorter seems to be cut off. The other
// formats detect that themselves.
func (r *reading) checkLastLine() error {
	if r.unit == unitRow || compressionOf(r.ranges[0].path) != Plain {
		return nil
	}
	var last [1]byte
	if n, err := r.f.ReadAt(last[:], r.length-1); n == 0 {
		return fatalUnlessTransient(err, true)
	}
	if !isLineEnd(last[0]) {
		return fmt.Errorf("%w, without a line end", r.shorter())
	}
	return nil
}

// isLineEnd reports whether b may be the last byte of a line. In UTF-16 that may be a zero.
func isLineEnd(b byte) bool { return b == '\n' || b == '\r' || b == 0 }

// compareText returns an error unless the open file has the text that was read of the first range.
func (r *reading) compareText() error {
	cur := &r.ranges[0]
	if r.unit == unitRow || cur.next == 0 || !cur.whole && cur.sum.length == 0 {
		return nil
	}
	if compressionOf(cur.path) == Plain && r.length < cur.next {
		return r.differs()
	}
	s := scout{file: r}
	defer s.close()
	var now checksum
	err := s.seek(cur.next - cur.sum.length)
	for err == nil && now.length < cur.sum.length {
		if err := r.c.Context.Err(); err != nil {
			return err
		}
		_, err = io.CopyN(&now, s.text.r, min(longRow, cur.sum.length-now.length))
	}
	if errors.Is(err, io.EOF) || err == nil && now != cur.sum {
		return r.differs()
	}
	return err
}

// errDiffers is a part of the error for a file that is no correction of the one that was read.
var errDiffers = errors.New("in the part that the job has already read")

func (r *reading) differs() error {
	return changed("it has changed before %s %d, %w", r.unit, *r.place(), errDiffers)
}

// tap computes the checksum of a text for a reader that reads ahead. It keeps the text until it is
// told how much was consumed.
type tap struct {
	r    io.Reader
	skip int64 // number of bytes of r that precede at
	sum  checksum
	at   int64  // offset in the text up to which sum is computed
	kept []byte // kept[from:] is the text from at on
	from int
}

// maxKept limits the text in a tap. It exceeds what the buffers of a reader hold.
const maxKept = 1 << 20 // bytes

// Read implements io.Reader.
func (t *tap) Read(p []byte) (int, error) {
	if len(t.kept)-t.from > 2*maxKept { // a long row
		t.sumTo(t.at + int64(len(t.kept)-t.from-maxKept))
	}
	n, err := t.r.Read(p)
	skipped := min(t.skip, int64(n))
	if t.from > len(t.kept)/2 {
		t.kept, t.from = append(t.kept[:0], t.kept[t.from:]...), 0
	}
	t.kept, t.skip = append(t.kept, p[skipped:n]...), t.skip-skipped
	return n, err
}

// sumTo returns the checksum up to an offset, or zero if the text there is no longer kept.
func (t *tap) sumTo(at int64) checksum {
	n := int(at - t.at)
	if n < 0 || n > len(t.kept)-t.from {
		return checksum{}
	}
	t.sum.add(t.kept[t.from : t.from+n])
	t.at, t.from = at, t.from+n
	return t.sum
}

// Assigned is called by the runtime before Start, with the splits that the readers restore. An
// empty one says that there are no others; an unaligned checkpoint may have some in flight.
func (e *enumerator) Assigned(splits [][]byte) {
	for _, b := range splits {
		if len(b) == 0 {
			e.allAssigned = true
			continue
		}
		e.assigned, _ = decodeSplit(e.assigned, b) // its reader reports a damaged split
	}
}

// noteCorrected remembers the files that have replaced unfinished ones, so that Watch does not find
// them: their readers continue in them, unless they find the old ones under other paths.
func (e *enumerator) noteCorrected(named *selection, renamed map[foundFile]bool) {
	for _, r := range slices.CompactFunc(slices.Concat(e.assigned, e.left), func(a, b fileRange) bool { return a.listed() == b.listed() }) {
		path, ok := named.spell(r.path)
		known := e.known.edit(path)
		if !ok || len(known) == 0 || known[len(known)-1].detached || renamed[r.listed()] {
			continue
		}
		if isRemote(path) {
			known[len(known)-1].gone = 0
			continue
		}
		info, err := os.Stat(path)
		if err != nil || info.Size() == 0 || info.Size() == r.size && info.ModTime().UnixNano() == r.mtime {
			continue
		}
		f := &withOrigins([]foundFile{{path, info.Size(), info.ModTime().UnixNano()}})[0]
		was := slices.IndexFunc(known, func(k knownFile) bool { return k.size == r.size && k.mtime == r.mtime })
		is := slices.IndexFunc(known, func(k knownFile) bool { return k.is(f) })
		if was >= 0 && was != is {
			known[was].partial = true // so it is new if it appears under another path
		}
		switch {
		case is < 0:
			e.known.files[path] = append(known, knownFile{size: f.size, mtime: f.mtime, origin: f.origin})
		case was >= 0 && is > was:
			e.withdraw(f.foundFile)
		case known[is].size != f.size || known[is].mtime != f.mtime:
			known[is] = knownFile{size: f.size, mtime: f.mtime, origin: f.origin, inherited: known[is].inherited}
		}
	}
}

// withdraw removes the ranges of a corrected file that Watch has found while the job still read the
// old one.
func (e *enumerator) withdraw(f foundFile) {
	var left int64
	for i := range e.left {
		if e.left[i].listed() == f && !e.left[i].begun() {
			left += e.left[i].left()
		}
	}
	if e.left = slices.DeleteFunc(e.left, func(r fileRange) bool { return r.listed() == f }); left < f.size {
		e.c.Warn(e.c.UID, fmt.Sprintf("file %q was replaced while the job was reading it, and may have been read as a new file as well: "+
			"its records are then repeated", f.path))
	}
}
