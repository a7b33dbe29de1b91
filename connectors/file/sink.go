package file

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirstream/weir/connectors/format/record"
	"github.com/weirstream/weir/internal/base/userdata"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/internal/connector"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

const (
	// bufferSize is how much is written to a file at a time.
	bufferSize = 128 << 10 // bytes
	// rollSize is the default size at which a file is closed and a new one begun.
	rollSize = 256 << 20 // bytes
)

// SinkOption configures a sink.
type SinkOption interface{ applySink(*sinkConfig) }

type sinkConfig struct {
	dir      string
	roll     int64
	interval time.Duration // longest time for which a file grows; 0: until the next checkpoint
	packing  Compression
	suffix   string
	header   string
	values   valueConfig
}

type sinkOption func(*sinkConfig)

func (f sinkOption) applySink(c *sinkConfig) { f(c) }

// RollSize sets the approximate size, in bytes, at which a file is finished and a new one begun.
// The default is 256 MiB.
func RollSize(bytes int64) SinkOption {
	return sinkOption(func(c *sinkConfig) { c.roll = max(1, bytes) })
}

// RollInterval lets a file grow over several checkpoints until it has reached age d, so that there
// are fewer files. By default a file is finished at every checkpoint. Results become visible later
// by up to d. For object stores and Parquet files, which can't grow, results wait beside the
// checkpoints for that time and are then written to files.
func RollInterval(d time.Duration) SinkOption {
	return sinkOption(func(c *sinkConfig) { c.interval = max(0, d) })
}

// Compress compresses the files. It adds .gz or .zst to their names.
func Compress(how Compression) SinkOption { return sinkOption(func(c *sinkConfig) { c.packing = how }) }

// Suffix sets the end of the files' names, such as ".jsonl".
func Suffix(text string) SinkOption { return sinkOption(func(c *sinkConfig) { c.suffix = text }) }

// Header sets a text that each file begins with.
func Header(text string) SinkOption { return sinkOption(func(c *sinkConfig) { c.header = text }) }

// Sink returns a sink that writes each record exactly once to files in the folder dir. appendTo
// appends a record to a buffer, with a newline if the records are lines.
//
// Files become visible when a checkpoint has completed; until then their names begin with a dot.
// The sink creates the folder if it does not exist. All TaskManagers must see the same folder, and
// on a cluster its path must be absolute.
func Sink[T any](dir string, appendTo func(dst []byte, v T) []byte, opts ...SinkOption) *SinkOf[T] {
	s := newSink[T](dir, opts)
	if appendTo != nil {
		s.text(func(dst []byte, v T) ([]byte, error) { return appendTo(dst, v), nil })
	}
	return s
}

// LineSink returns a sink like Sink that writes strings as lines. A string with a line break fails
// the job.
func LineSink(dir string, opts ...SinkOption) *SinkOf[string] {
	return RecordSink(dir, unchanged{}, opts...)
}

// unchanged encodes a string as its bytes.
type unchanged struct{}

// Append implements record.Encoder.
func (unchanged) Append(dst []byte, line string) ([]byte, error) { return append(dst, line...), nil }

// RecordSink returns a sink like Sink that writes each record with e, on its own line.
func RecordSink[T any](dir string, e record.Encoder[T], opts ...SinkOption) *SinkOf[T] {
	s := newSink[T](dir, opts)
	return s.text(func(dst []byte, v T) ([]byte, error) { return record.Line(e, dst, v) })
}

// SinkOf is the type of Sink and the similar functions.
type SinkOf[T any] struct {
	config sinkConfig
	err    error                                                // error in the options
	writer func(f *files, in func(T) string) operator.Writer[T] // nil if appendTo was nil
	folder func(T) string
}

var _ operator.Sink[int] = (*SinkOf[int])(nil)

func newSink[T any](dir string, opts []SinkOption) *SinkOf[T] {
	s := &SinkOf[T]{config: sinkConfig{dir: dir, roll: rollSize}}
	for _, o := range opts {
		o.applySink(&s.config)
	}
	return s
}

// text makes the sink write records with appendTo.
func (s *SinkOf[T]) text(appendTo func([]byte, T) ([]byte, error)) *SinkOf[T] {
	s.writer = func(f *files, in func(T) string) operator.Writer[T] {
		return &writer[T]{files: f, appendTo: appendTo, folder: in}
	}
	return s
}

// In writes each record to a subfolder of the sink's folder. f returns its relative path, such as
// "day=2026-12-24". Each subfolder has its own files, so a subtask should write to few of them at a
// time.
func (s *SinkOf[T]) In(f func(v T) string) *SinkOf[T] {
	s.folder = f
	return s
}

// ByDay returns a subfolder for In: the day of an event's time, in UTC.
func ByDay(t time.Time) string { return t.UTC().Format("day=2006-01-02") }

// ByHour returns a subfolder for In like ByDay, with another one for each hour below.
func ByHour(t time.Time) string { return t.UTC().Format("day=2006-01-02/hour=15") }

// NewWriter implements operator.Sink.
func (s *SinkOf[T]) NewWriter(setup *operator.Setup) (operator.Writer[T], error) {
	switch {
	case s.err != nil:
		return nil, fmt.Errorf("write files: %w", s.err)
	case s.writer == nil:
		return nil, errors.New("write files: the function that appends a record is nil")
	}
	f, err := newFiles(s.config, s.folder != nil, setup)
	if err != nil {
		return nil, err
	}
	return connector.NoteWriter(setup, s.writer(f, s.folder)), nil
}

// writer writes the records of one subtask.
type writer[T any] struct {
	*files
	appendTo func([]byte, T) ([]byte, error)
	folder   func(T) string // nil without In
}

// Write implements operator.Writer.
func (w *writer[T]) Write(v T) (err error) {
	o := w.last
	if w.folder != nil {
		if o, err = w.in(w.folder(v)); err != nil {
			return err
		}
	}
	if o.buf, err = w.appendTo(o.buf, v); err != nil {
		return poison.OfRecord(userdata.Of(err))
	}
	if len(o.buf) < bufferSize {
		return nil
	}
	if err := w.flush(o); err != nil || o.size < w.config.roll {
		return err
	}
	return w.finish(o)
}

// pending is a file that is durable and not published yet. It is an element of the sink's state
// "pending".
//
// NB: persisted; its fields never change.
type pending struct {
	Unfinished string // present absolute path; in a store the token of the staged upload
	Finished   string // absolute path, or URL, after it is published
	Size       int64  // bytes
	Checkpoint uint64 // the first checkpoint that contains it; 0 = none yet
	Growing    bool   // more was written to it after that checkpoint
	Folder     uint64 // inode number of the sink's folder; 0 = none, or not known
}

// publishedBy returns the checkpoint whose commit publishes p, or 0 if that is not known yet.
func (p pending) publishedBy() stream.CheckpointID {
	if p.Growing {
		return 0
	}
	return stream.CheckpointID(p.Checkpoint)
}

// restoredName returns the name, without a folder, under which a restore publishes p.
func (p pending) restoredName() string {
	if p.Growing {
		return partName(filepath.Base(p.Finished), p.Size)
	}
	return filepath.Base(p.Finished)
}

// files is the part of a writer that does not depend on the type of the records. Its files have
// these states:
//
//	in progress → (finish) → closed → (Prepare) → pending → (Commit) → finished
//	     └─ (Prepare, with RollInterval) → growing ─┘
//
// If a file was growing when an attempt ended, its part up to the checkpoint is published
// (folder.go).
type files struct {
	config  sinkConfig
	folders bool // the sink writes to subfolders of config.dir
	setup   *operator.Setup
	names   *namer
	at      place
	// list is the sink's state. At a snapshot it has the files that this subtask must publish.
	list *operator.OperatorList[pending]
	// ledgers is the state that has ledger at a snapshot. It is nil for the files of a merge.
	ledgers   *operator.OperatorList[ledger]
	ledger    ledger
	inherited int // number of tallies that ledger had after Open
	// histories is the state that has history at a snapshot. It is nil for the files of a merge.
	histories *operator.OperatorList[history]
	history   history
	listing   *outputListing // nil unless CheckTarget is called

	restored bool // list holds elements of an earlier attempt
	opened   bool // Open has succeeded, so the growing files in list are this writer's

	outputs map[string]*output // by folder
	last    *output            // the output that was written last; at first that of config.dir
	ended   bool               // the input has ended
	parquet bool               // the files are Parquet files
	// ending is called before an output is finished. It may be nil.
	ending func(*output) error
	// replay returns a function that writes sections, which are buffers that flush has held back,
	// to the last output of to.
	replay  func(to *files) func(section []byte) error
	compact *compactor // nil for the files of a merge
}

func newFiles(c sinkConfig, folders bool, setup *operator.Setup) (*files, error) {
	switch {
	case c.dir == "":
		return nil, errors.New("write files: the path of the folder is empty")
	case c.suffix != "" && (c.suffix[0] != '.' || strings.Contains(c.suffix, "/")):
		return nil, fmt.Errorf("write files: the suffix %q does not begin with a dot, or has a slash", c.suffix)
	}
	if err := checkNoSecret(c.dir); err != nil {
		return nil, err
	}
	names := newNamer(setup.UID(), c.suffix+c.packing.suffix(), setup.Runtime())
	w := &files{config: c, folders: folders, setup: setup, names: &names, list: setup.UnionList[pending]("pending"), replay: replayText}
	w.list.MarkResults(pending.publishedBy)
	w.compact = newCompactor(w)
	w.ledgers = setup.UnionList[ledger]("published").MarkBookkeeping()
	w.histories = setup.UnionList[history]("history").MarkBookkeeping()
	return w, nil
}

// Open implements operator.Opener.
func (w *files) Open() (err error) {
	w.ledger.Location, err = locateFolder(w.config.dir)
	if err != nil {
		return operator.Fatal(fmt.Errorf("open output folder %q: %w", w.config.dir, err))
	}
	if rt := w.setup.Runtime(); rt.Drill && rt.OnCopy {
		if err := w.beginDrill(); err != nil {
			return err
		}
	}
	if w.at, err = placeOf(w.config, w.folders, w.names, w.setup); err != nil {
		return fatalUnlessTransient(fmt.Errorf("open output folder %q: %w", w.config.dir, err), w.setup.Runtime().Restored)
	}
	if err := w.at.probe(); err != nil { // fail at the start, not at the first record
		return fatalUnlessTransient(fmt.Errorf("output folder %q can't be written to: %w", w.config.dir, cause(err)), w.setup.Runtime().Restored)
	}
	w.last = &output{buf: make([]byte, 0, bufferSize+bufferSize/8)}
	w.outputs = map[string]*output{"": w.last}
	w.compact.open()
	w.history.Author = series{w.names.owner, w.names.suffix}
	if w.setup.Subtask() != 0 {
		w.list.Set(nil) // subtask 0 publishes the restored files of all subtasks
		w.opened = true
		return nil
	}
	if err := w.takeOver(); err != nil {
		return err
	}
	w.opened = true
	return nil
}

// EndOfInput implements operator.Ender. The next checkpoint finishes all files.
func (w *files) EndOfInput() error {
	w.ended = true
	return nil
}

// finishes reports whether the checkpoint that is being prepared may be the last one, so that no
// results may wait for a later one.
func (w *files) finishes() bool { return w.ended || w.setup.Runtime().Stopping }

// Prepare implements operator.Preparer. It makes all records durable and puts their files into the
// state.
func (w *files) Prepare(id stream.CheckpointID) error {
	for folder, o := range w.outputs {
		if err := w.prepare(o); err != nil {
			return err
		}
		if o.f == nil && folder != "" {
			delete(w.outputs, folder) // it may be the folder of a past day
			if w.last == o {
				w.last = w.outputs[""]
			}
		}
	}
	if w.compact != nil {
		if err := w.compact.prepare(id); err != nil {
			return err
		}
		w.ledgers.Set([]ledger{w.ledger})
		w.history.Time = w.nowMs()
		w.histories.Set([]history{w.history})
	}
	rewritten := map[string]bool{}
	for _, p := range w.list.Get() {
		if p.Checkpoint == 0 {
			rewritten[p.Unfinished] = true
		}
	}
	// Old entries are replaced only after all outputs are prepared: if one fails, the previous
	// checkpoint still needs them.
	all := slices.DeleteFunc(slices.Clone(w.list.Get()), func(p pending) bool { return p.Checkpoint > 0 && rewritten[p.Unfinished] })
	for i := range all {
		if all[i].Checkpoint == 0 {
			all[i].Checkpoint, all[i].Folder = uint64(id), w.at.number()
		}
	}
	w.list.Set(all)
	return w.at.settle(slices.Collect(maps.Keys(rewritten)))
}

// Commit implements operator.Committer. It publishes the files that checkpoint id or an earlier one
// contains.
func (w *files) Commit(id stream.CheckpointID) error {
	var now, left []pending
	for _, p := range w.list.Get() {
		if p.Checkpoint == 0 || p.Checkpoint > uint64(id) || p.Growing {
			left = append(left, p)
		} else {
			now = append(now, p)
		}
	}
	if err := w.at.publish(now, w.restored); err != nil {
		return fmt.Errorf("publish output files: %w", err)
	}
	w.list.Set(left)
	at := w.nowMs()
	for _, p := range now {
		if inFolder(w.ledger.Location, p.Finished) { // a restored file may be in the previous folder
			w.ledger.add(p.Finished, p.Size, at)
		}
	}
	w.ledger.shorten(w.inherited+newTallies, at)
	w.ledgers.Set([]ledger{w.ledger})
	w.restored = false // the restored files are published now
	return w.compact.commit(id)
}

// Close implements operator.Closer. It removes files that no checkpoint contains, because they will
// never be published. The others stay: a restore needs them.
func (w *files) Close() error {
	var errs []error
	if w.compact != nil {
		errs = append(errs, w.compact.close())
	}
	named := map[string]bool{} // for each file, whether a checkpoint contains it
	for _, o := range w.outputs {
		if o.f != nil {
			errs = append(errs, o.f.abort())
			named[o.f.Name()] = false
			o.f = nil
		}
	}
	for _, p := range w.list.Get() {
		named[p.Unfinished] = named[p.Unfinished] || p.Checkpoint > 0
		if w.opened && p.Growing && p.Checkpoint > 0 {
			errs = append(errs, w.at.abandon(p))
		}
	}
	for path, stays := range named {
		if !stays {
			errs = append(errs, w.at.remove(path))
		}
	}
	w.list.Set(nil)
	return errors.Join(errs...)
}
