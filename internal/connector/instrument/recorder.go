package instrument

import (
	"bufio"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

// CommittedSuffix ends the names of the files that a Recorder has committed.
const CommittedSuffix = ".committed"

// Recorder is the writer of a transactional sink for records of any type. It writes a line for each
// record to files in a subfolder of Reply.Output, whose name is the sink's uid. It does not sync
// them, because only processes fail in the test.
type Recorder struct {
	subtask  *Subtask
	uid      string
	prepared *operator.OperatorList[preparedFile]
	file     *os.File // nil if there was no record since the last checkpoint
	buffer   *bufio.Writer
	printer  printer
	firings  firings
}

// preparedFile must be committed when the checkpoint or a later one completes.
type preparedFile struct {
	Path       string
	Checkpoint uint64
}

// NewRecorder returns the writer that replaces that of the sink uid.
func (s *Subtask) NewRecorder(uid string, setup *operator.Setup) *Recorder {
	s.sinks = append(s.sinks, uid)
	return &Recorder{subtask: s, uid: uid, prepared: setup.SplitList[preparedFile]("pending")}
}

// Record writes the record that pointer points to.
func (r *Recorder) Record(pointer any) error {
	if r.file == nil {
		dir := filepath.Join(r.subtask.output, r.uid)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		f, err := os.CreateTemp(dir, "")
		if err != nil {
			return err
		}
		r.file, r.buffer = f, bufio.NewWriterSize(f, 64<<10)
	}
	line := r.printer.line(reflect.ValueOf(pointer).Elem())
	if slices.Contains(r.subtask.windows, r.uid) {
		r.firings.note(&r.subtask.tracer, line)
	}
	_, err := r.buffer.Write(line)
	return err
}

// Prepare implements operator.Preparer.
func (r *Recorder) Prepare(id stream.CheckpointID) error {
	if r.file == nil {
		return nil
	}
	r.prepared.Append(preparedFile{r.file.Name(), uint64(id)})
	return errors.Join(r.firings.write(r.file.Name()+FiringsSuffix), r.buffer.Flush(), r.Close())
}

// Commit implements operator.Committer.
func (r *Recorder) Commit(id stream.CheckpointID) error {
	var later []preparedFile
	for _, f := range r.prepared.Get() {
		if f.Checkpoint > uint64(id) {
			later = append(later, f)
			continue
		}
		err := os.Rename(f.Path, f.Path+CommittedSuffix)
		if errors.Is(err, fs.ErrNotExist) { // another attempt must have committed the file
			_, err = os.Stat(f.Path + CommittedSuffix)
		}
		if err != nil {
			return err
		}
	}
	r.prepared.Set(later)
	return nil
}

// Close implements operator.Closer.
func (r *Recorder) Close() error {
	f := r.file
	if f == nil {
		return nil
	}
	r.file = nil
	return f.Close()
}
