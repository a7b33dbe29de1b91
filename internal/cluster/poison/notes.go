package poison

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"unsafe"
)

// A subtask that replays carefully keeps its Work in a memory-mapped file in its worker's folder.
// That costs no system call, and the file survives any end of the process.
//
// The file has a slot of slotBytes for each field: a length (u32, in the machine's byte order) and
// as many bytes. A TaskManager may be of another release than the worker, so another layout needs
// another notesName.
const (
	uidSlot = iota
	keySlot
	valueSlot
	traceSlot
	callsSlot // uid of an operator whose asynchronous calls are running
	slots

	slotBytes = 4 + MaxTrace
	notesName = "work1-%d-%d" // vertex, subtask
	// endName is the name of an empty file that shows that the worker has shut down.
	endName = "shut-down"
)

// Notes is the file of one subtask. The methods of a nil Notes do nothing.
type Notes struct {
	path string
	mem  []byte
	work Work // as in mem
}

// CreateNotes creates the file of a subtask in dir. Only its owner may read it, because it has
// users' data.
func CreateNotes(dir string, vertex, subtask int) (*Notes, error) {
	path := filepath.Join(dir, fmt.Sprintf(notesName, vertex, subtask))
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	n := &Notes{path: path}
	// With a sparse file, a full disk would cause a SIGBUS later.
	if _, err = f.Write(make([]byte, slots*slotBytes)); err == nil {
		n.mem, err = syscall.Mmap(int(f.Fd()), 0, slots*slotBytes, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("map %s: %w", path, err), os.Remove(path))
	}
	return n, nil
}

// Set notes w.
func (n *Notes) Set(w Work) {
	if n == nil {
		return
	}
	n.change(traceSlot, n.work.Trace, w.Trace)
	n.change(uidSlot, n.work.UID, w.UID)
	n.change(keySlot, n.work.Key, w.Key)
	n.change(valueSlot, n.work.Value, w.Value)
	n.work = w
}

// SetCalls notes that asynchronous calls of the operator uid are running, or none if uid is "".
func (n *Notes) SetCalls(uid string) {
	if n != nil {
		n.put(callsSlot, uid)
	}
}

func (n *Notes) change(slot int, old, s string) {
	if old != s {
		n.put(slot, s)
	}
}

// put leaves the slot empty, rather than half written, if the process ends meanwhile.
func (n *Notes) put(slot int, s string) {
	b := n.mem[slot*slotBytes:][:slotBytes]
	length := (*atomic.Uint32)(unsafe.Pointer(&b[0]))
	length.Store(0)
	length.Store(uint32(copy(b[4:], s)))
}

// Close deletes the file.
func (n *Notes) Close() error {
	if n == nil {
		return nil
	}
	return errors.Join(os.Remove(n.path), syscall.Munmap(n.mem))
}

// ReadNotes returns the Work of a subtask whose worker has ended, and the operator whose
// asynchronous calls were running. Both are zero if the subtask has not replayed carefully.
func ReadNotes(dir string, vertex, subtask int) (w Work, calls string, err error) {
	// The worker's user owns dir, and the caller may be root: a link is not followed, and a pipe
	// does not block.
	f, err := os.OpenFile(filepath.Join(dir, fmt.Sprintf(notesName, vertex, subtask)), os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return Work{}, "", nil
	}
	if err != nil {
		return Work{}, "", err
	}
	defer f.Close()
	b := make([]byte, slots*slotBytes)
	if _, err := io.ReadFull(io.NewSectionReader(f, 0, int64(len(b))), b); err != nil {
		return Work{}, "", fmt.Errorf("read %s: %w", f.Name(), err)
	}
	var s [slots]string
	for i := range s {
		n := binary.NativeEndian.Uint32(b[i*slotBytes:])
		if n > slotBytes-4 {
			return Work{}, "", fmt.Errorf("read %s: it is damaged", f.Name())
		}
		s[i] = string(b[i*slotBytes+4:][:n])
	}
	return Work{UID: s[uidSlot], Key: s[keySlot], Value: s[valueSlot], Trace: s[traceSlot]}, s[callsSlot], nil
}

// MarkShutdown notes in a worker's folder that the worker shuts down. The exit code can't show
// that, because the program may exit with any code.
func MarkShutdown(dir string) error { return os.WriteFile(filepath.Join(dir, endName), nil, 0o600) }

// HasShutDown reports whether MarkShutdown was called for dir.
func HasShutDown(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, endName))
	return err == nil
}
