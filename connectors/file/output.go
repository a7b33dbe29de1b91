package file

import (
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/statebackend/objstore"
)

// output is the file that is being written in one folder.
type output struct {
	folder string // relative to the sink's folder; "" for that folder
	buf    []byte // not written to f yet
	f      draft
	packer packer // nil without compression
	size   int64  // bytes written to f
	news   bool   // data was written to f since the last settle
	begun  time.Time
}

// packer compresses data. After Close, Reset begins a new part: a file may consist of several
// compressed parts.
type packer interface {
	io.WriteCloser
	Reset(io.Writer)
}

// pack returns a packer that writes to w, or nil for Plain.
func (c Compression) pack(w io.Writer) (packer, error) {
	switch c {
	case Gzip:
		return gzip.NewWriter(w), nil
	case Zstd:
		return zstd.NewWriter(w, zstd.WithEncoderConcurrency(1)) // no goroutines
	}
	return nil, nil
}

// Write implements io.Writer. It writes to the file.
func (o *output) Write(b []byte) (int, error) {
	n, err := o.f.Write(b)
	o.size += int64(n)
	if err != nil {
		err = fmt.Errorf("write %d bytes to output file at byte %d: %w", len(b), o.size, err)
	}
	return n, err
}

// maxOutputs is how many files a subtask has open at the same time. If it needs another one, the
// oldest is finished.
const maxOutputs = 256

// in returns the output for a folder.
func (w *files) in(folder string) (*output, error) {
	if folder == w.last.folder {
		return w.last, nil
	}
	o := w.outputs[folder]
	if o == nil {
		if err := w.allows(folder); err != nil {
			return nil, poison.OfRecord(operator.Fatal(fmt.Errorf("write files: %.100q can't be a folder below the sink's: %w", userdata.Of(folder), userdata.Of(err))))
		}
		if err := w.makeRoom(); err != nil {
			return nil, err
		}
		o = &output{folder: folder}
		w.outputs[folder] = o
	}
	w.last = o
	return o, nil
}

// allows returns an error if the sink can't have a subfolder with this name. It is called before a
// checkpoint contains results for it.
func (w *files) allows(folder string) error {
	switch {
	case !filepath.IsLocal(folder) || strings.HasPrefix(folder, "."):
		return errors.New("it begins with a dot, or is outside of that folder")
	case isRemote(w.config.dir):
		if err := objstore.ValidName(path.Clean(folder)); err != nil {
			return err
		}
		return w.at.(*bucket).allows(folder)
	case strings.Contains(folder, "\x00") || slices.ContainsFunc(strings.Split(folder, "/"), func(s string) bool { return len(s) > longestName }):
		return fmt.Errorf("a name must not contain NUL, and must have at most %d bytes", longestName)
	}
	return nil
}

// longestName is the longest name of a file or folder, in bytes, on nearly all file systems.
const longestName = 255

// makeRoom finishes the oldest output if maxOutputs are open.
func (w *files) makeRoom() error {
	if len(w.outputs) < maxOutputs {
		return nil
	}
	var oldest *output
	for _, o := range w.outputs {
		if o.folder != "" && (oldest == nil || o.begun.Before(oldest.begun)) {
			oldest = o
		}
	}
	delete(w.outputs, oldest.folder)
	return w.finish(oldest)
}

// begin creates a new file.
func (w *files) begin(o *output) (err error) {
	if o.f, err = w.at.create(o.folder, w.names.next()); err != nil {
		if o.f = nil; errors.Is(err, objstore.ErrName) {
			return operator.Fatal(err)
		}
		return err
	}
	o.begun = w.setup.Runtime().Now()
	if o.packer == nil {
		o.packer, err = w.config.packing.pack(o)
	}
	return err
}

// flush writes the buffer to the file, or holds it back.
func (w *files) flush(o *output) (err error) {
	if len(o.buf) == 0 {
		return nil
	}
	if w.buffers() {
		o.size = 0
		err = w.compact.add(o.folder, o.buf)
	} else {
		err = w.write(o)
	}
	o.buf = o.buf[:0]
	if cap(o.buf) > 8*bufferSize {
		o.buf = make([]byte, 0, bufferSize+bufferSize/8) // it had grown for a huge record
	}
	return err
}

// write writes the buffer to the file, and creates the file if necessary.
func (w *files) write(o *output) error {
	if o.f == nil {
		if err := w.begin(o); err != nil {
			return fmt.Errorf("make output file: %w", err)
		}
		o.buf = slices.Insert(o.buf, 0, []byte(w.config.header)...)
	}
	to := io.Writer(o)
	if o.packer != nil {
		to = o.packer
	}
	o.news = true
	_, err := to.Write(o.buf)
	return err
}

// settle makes the data written so far durable. With compression, it also ends a part, so that the
// data can be read.
func (w *files) settle(o *output) error {
	if err := w.flush(o); err != nil || !o.news {
		return err
	}
	o.news = false
	if o.packer != nil {
		if err := o.packer.Close(); err != nil {
			return fmt.Errorf("pack output file: %w", err)
		}
		o.packer.Reset(o)
	}
	if err := o.f.Sync(); err != nil { // not repeated after an error: the kernel has discarded the data that it could not write
		return fmt.Errorf("make output file of %d bytes durable: %w", o.size, err)
	}
	return nil
}

// finish closes the file durably. The next checkpoint publishes it.
func (w *files) finish(o *output) error {
	if w.ending != nil {
		if err := w.ending(o); err != nil {
			return fmt.Errorf("finish output file: %w", err)
		}
	}
	if err := w.settle(o); err != nil || o.f == nil {
		return err
	}
	f, size := o.f, o.size
	o.f, o.size = nil, 0
	err := f.Close()
	w.list.Append(pending{Unfinished: f.Name(), Finished: f.target(), Size: size})
	if err != nil {
		return fmt.Errorf("finish output file of %d bytes: %w", size, err)
	}
	return nil
}

// prepare finishes an output, or makes it durable so that it can grow beyond the checkpoint.
func (w *files) prepare(o *output) error {
	old := w.setup.Runtime().Now().Sub(o.begun) >= w.config.interval
	if o.f != nil && old || w.finishes() || w.config.interval == 0 {
		return w.finish(o)
	}
	if len(o.buf) == 0 && !o.news {
		return nil // the state already has its length
	}
	if err := w.settle(o); err != nil {
		return err
	}
	w.list.Append(pending{Unfinished: o.f.Name(), Finished: o.f.target(), Size: o.size, Growing: true})
	return nil
}
