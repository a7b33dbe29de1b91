package run

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/zeebo/xxh3"
)

// sink receives the bytes of one file. It keeps them in memory up to a limit, then writes them
// to a local file, and computes their digest.
type sink struct {
	create func() (vfs.File, error)
	limit  int // bytes that stay in memory before the file is created
	o      *Options

	buf  []byte
	file vfs.File      // nil: all is in buf
	out  *bufio.Writer // to file, until it is closed
	size int64
	hash xxh3.Hasher128
	sum  uint32 // CRC32C, with Options.Unsynced
	err  error  // first error of the file; nothing is written after it
}

// writeSize is the number of bytes written to the file at a time. Larger writes showed no gain.
const writeSize = 256 << 10

// writeBuffers are used again, because an eviction run is hardly larger than its buffer.
var writeBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, writeSize) }}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func newSink(limit int, o *Options, create func() (vfs.File, error)) *sink {
	return &sink{create: create, limit: limit, o: o, hash: *xxh3.New128()}
}

// Write implements objstorage.Writable.
func (s *sink) Write(p []byte) error {
	if s.err != nil {
		return s.err
	}
	s.hash.Write(p)
	if s.o.Unsynced {
		s.sum = crc32.Update(s.sum, castagnoli, p)
	}
	s.size += int64(len(p))
	if s.file == nil && len(s.buf)+len(p) <= s.limit {
		s.buf = append(s.buf, p...)
		return nil
	}
	if s.open() == nil {
		_, s.err = s.out.Write(p)
	}
	return s.err
}

// open creates the file, unless it exists, and moves buf there.
func (s *sink) open() error {
	if s.file != nil {
		return s.err
	}
	file, err := s.create()
	if s.err = err; err != nil {
		return err
	}
	s.file, s.out = file, writeBuffers.Get().(*bufio.Writer)
	s.out.Reset(file)
	_, s.err = s.out.Write(s.buf)
	s.buf = nil
	return s.err
}

// Finish implements objstorage.Writable. It syncs the file, unless Options.Unsynced is set, but not its folder.
func (s *sink) Finish() error {
	if s.err != nil || s.file == nil {
		return s.err
	}
	return s.spill()
}

// spill writes the bytes in memory to the file, and syncs it unless Options.Unsynced is set.
func (s *sink) spill() error {
	if err := s.open(); err != nil {
		return err
	}
	if s.err = s.out.Flush(); s.err != nil || s.o.Unsynced {
		return s.err
	}
	s.err = s.file.Sync()
	return s.err
}

// Abort implements objstorage.Writable. Writer.Abort removes the file.
func (s *sink) Abort() {}

// tail returns the last n bytes.
func (s *sink) tail(n int64) ([]byte, error) {
	if n <= 0 || n > s.size || n > maxTail {
		return nil, fmt.Errorf("BUG: tail of %d bytes in a table of %d", n, s.size)
	}
	if s.file == nil {
		return s.buf[s.size-n:], nil
	}
	b := make([]byte, n)
	_, err := s.file.ReadAt(b, s.size-n)
	return b, err
}

// close closes the file.
func (s *sink) close() error {
	if s.out == nil {
		return nil
	}
	s.out.Reset(nil)
	writeBuffers.Put(s.out)
	s.out = nil
	return s.file.Close()
}
