package run

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// minMapped is the size from which an index leaves the heap. A smaller one is not worth a file.
const minMapped = 8 << 10

// mappings counts the mapped indexes of the process, and mappedBytes their bytes.
var mappings, mappedBytes atomic.Int64

// MappedBytes returns the size of all mapped indexes of the process.
func MappedBytes() int64 { return mappedBytes.Load() }

// maxMappings leaves a quarter of the mappings that Linux allows a process to the Go runtime, which
// crashes if it gets none. By default that is enough for 1.5 TiB of files.
var maxMappings = sync.OnceValue(func() int64 {
	text, _ := os.ReadFile("/proc/sys/vm/max_map_count") // other systems get the default of Linux
	limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		limit = 65530
	}
	return limit / 4 * 3
})

// Map moves the index from the heap to an empty file from create, and maps that. The operating
// system then keeps or drops the index page by page. Map closes the file, which should have no name,
// so that Close frees it. After an error, such as a full disk, the index works from the heap.
func (x *Index) Map(create func() (*os.File, error)) (err error) {
	if x.HeapBytes() < minMapped {
		return nil
	}
	defer func() {
		if err != nil {
			mappings.Add(-1)
			err = fmt.Errorf("map the index of %s: %w", x.file, err)
		}
	}()
	if mappings.Add(1) > maxMappings() {
		return fmt.Errorf("the process has mapped %d indexes (raise vm.max_map_count)", maxMappings())
	}
	f, err := create()
	if err != nil {
		return err
	}
	defer f.Close() // if a write fails late, the checksums show it
	if _, err := f.Write(x.data); err != nil {
		return err
	}
	data, err := mapFile(f, len(x.data))
	if err != nil {
		return err
	}
	x.data, x.mapped = data, true
	mappedBytes.Add(int64(len(data)))
	return nil
}

// HeapBytes returns the memory that the index takes on the heap.
func (x *Index) HeapBytes() int64 {
	if x.mapped {
		return 0
	}
	return int64(cap(x.data))
}

// Close frees the index, which is needed only after Map. Nothing else refers to its memory, so
// a later use is an error and not a read of another mapping.
func (x *Index) Close() error {
	data, mapped := x.data, x.mapped
	x.data, x.mapped = nil, false
	if !mapped {
		return nil
	}
	mappings.Add(-1)
	mappedBytes.Add(-int64(len(data)))
	return unmap(data)
}

// errIndexUnreadable is not ErrCorrupt: the run is intact, and the next attempt reads its index again.
var errIndexUnreadable = errors.New("its copy on the local disk is unreadable")

func (x *Index) unreadable(cause any) error {
	return fmt.Errorf("use the index of run %s, file %s: %w: %v", x.run, x.file, errIndexUnreadable, cause)
}

// catchFault is deferred by each function that reads data, with the result of
// debug.SetPanicOnFault(true). It sets err if a page cannot be read, or if a damaged position is
// out of range.
func (x *Index) catchFault(before bool, err *error) {
	debug.SetPanicOnFault(before)
	if p := recover(); p != nil {
		*err = x.unreadable(p)
	}
}
