package file

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/stream"
)

const (
	// batchSize is how much is collected before a batch is written: making a file durable takes
	// some milliseconds.
	batchSize = 4 << 20 // bytes
	// smallBatches is how many smaller batches there may be, one for each checkpoint, before they
	// are replaced by a single one with the same results.
	smallBatches = 32
	// maxBufferedFiles limits how much a subtask holds back, in files of RollSize.
	maxBufferedFiles = 4
)

// batch is a task-owned file with results that a subtask holds back, as sections. It is an element
// of the sink's state "held".
//
// NB: persisted; its fields never change.
type batch struct {
	File    string
	Size    int64 // bytes
	Begun   int64 // time of its first results, or earlier, in ms since 1970
	Subtask int32 // that holds it back
}

// compactor holds back results that would make small files, until they fill larger ones.
//
//	output → (flush) → tail → (send) → buffered → (start) → merge → (Prepare) → pending
type compactor struct {
	w     *files
	roll  int64 // size of the published files, in bytes
	every time.Duration
	// buffering is set if new results wait for a merge. Otherwise the compactor only publishes the
	// batches that an earlier program has buffered.
	buffering bool
	owned     *operator.Owned
	state     *operator.OperatorList[batch]

	tail     []byte // sections that are not in a full batch yet
	begun    int64  // time of the first section in tail, in ms since 1970
	sent     int    // bytes of tail that are in small batches
	small    int    // number of small batches: the last ones of buffered, and next
	next     batch  // the batch that going uploads
	going    *operator.Upload
	buffered []batch // durable batches that are not in a merge, the oldest first
	older    int     // the first ones of buffered were restored; this is their number
	// foreign is set if buffered has batches of the snapshot that the job was started from.
	foreign bool

	merge   *merge      // the running merge, or nil
	dropped []string    // files that the next checkpoint does not contain any more
	spent   []spentFile // files to remove when a checkpoint completes
	swept   bool        // the files of earlier attempts have been removed
}

// spentFile is a task-owned file that neither checkpoint nor any later one contains.
type spentFile struct {
	name       string
	checkpoint stream.CheckpointID
}

func newCompactor(w *files) *compactor {
	state := w.setup.UnionList[batch]("held").MarkResults(nil)
	return &compactor{w: w, roll: w.config.roll, every: w.config.interval, owned: w.setup.Owned(), state: state}
}

// open takes over the results that subtasks with this number have held back. After a change of the
// parallelism there may be several.
func (c *compactor) open() {
	rt := c.w.setup.Runtime()
	for _, b := range c.state.Get() {
		if int(b.Subtask)%rt.Parallelism == rt.Subtask {
			b.Subtask = int32(rt.Subtask)
			c.owned.Keep(b.File)
			c.buffered, c.foreign = append(c.buffered, b), c.foreign || c.owned.Foreign(b.File)
		}
	}
	slices.SortStableFunc(c.buffered, func(a, b batch) int { return cmp.Compare(a.Begun, b.Begun) }) // they may come from several subtasks
	c.older = len(c.buffered)
	if c.foreign && len(rt.Predecessors) == 0 { // a recovery has its own warning about repeats
		rt.Warn(c.w.setup.UID(), "results were waiting in the snapshot that the job was started from; this job publishes them in its folder "+c.w.config.dir+
			". If the snapshot's job has published them there since, they are there twice")
	}
	if c.buffering = c.every > 0 && (isRemote(c.w.config.dir) || c.w.ending != nil); c.buffering {
		c.w.config.interval, c.w.config.roll = 0, batchSize
	}
}

// lacks says in one clause which restored results have lost their batches, or returns "".
func (c *compactor) lacks() (string, error) {
	var size int64
	for _, b := range c.state.Get() {
		c.owned.Keep(b.File)
		_, err := c.owned.Get(b.File)
		if errors.Is(err, operator.ErrNotOwned) {
			size += b.Size
		} else if err != nil {
			return "", err
		}
	}
	if size == 0 {
		return "", nil
	}
	return fmt.Sprintf("up to %d bytes of results that were waiting beside the snapshot and are no longer there", size), nil
}

// buffers reports whether results wait for a merge before they are published.
func (w *files) buffers() bool { return w.compact != nil && w.compact.buffering }

// add holds back text that would otherwise have been written to a file of folder.
func (c *compactor) add(folder string, text []byte) error {
	if len(c.tail) == 0 {
		c.begun = c.w.setup.Runtime().Now().UnixMilli()
	}
	c.tail = appendSection(c.tail, folder, text)
	if len(c.tail) < batchSize {
		return nil
	}
	return c.send()
}

// send writes a batch with the part of tail that is in no batch yet. If there are too many small
// batches, or tail is full, the batch has all of tail and replaces them.
func (c *compactor) send() error {
	if err := c.settle(); err != nil || len(c.tail) == c.sent {
		return err
	}
	if c.small == smallBatches || c.small > 1 && len(c.tail) >= batchSize {
		n := len(c.buffered) - c.small
		c.drop(c.buffered[n:])
		c.buffered, c.small, c.sent = c.buffered[:n], 0, 0
	}
	text := c.tail[c.sent:]
	c.next = batch{Size: int64(len(text)), Begun: c.begun, Subtask: int32(c.w.setup.Subtask())}
	c.going = c.owned.Put(text)
	c.sent, c.small = len(c.tail), c.small+1
	if len(c.tail) >= batchSize {
		c.cut()
		c.tail = make([]byte, 0, batchSize+bufferSize) // a full batch will probably follow
	}
	return nil
}

// cut begins a new tail after batches contain all of the old one.
func (c *compactor) cut() { c.tail, c.sent, c.small = nil, 0, 0 }

// settle waits until the upload of next is complete.
func (c *compactor) settle() (err error) {
	if c.going == nil {
		return nil
	}
	c.next.File, err = c.going.Wait()
	c.going = nil
	if err != nil {
		return fmt.Errorf("store waiting results: %w", err)
	}
	c.buffered = append(c.buffered, c.next)
	return nil
}

// drop removes batches from the next checkpoint.
func (c *compactor) drop(all []batch) {
	for _, b := range all {
		c.dropped = append(c.dropped, c.owned.Forget(b.File)...)
	}
}

// prepare makes the buffered results durable. It adds the files of a finished merge to the sink's
// state, and starts a merge if one is due. It waits for a running merge only if that is urgent.
func (c *compactor) prepare(id stream.CheckpointID) error {
	if err := errors.Join(c.send(), c.settle()); err != nil {
		return err
	}
	for {
		if c.merge != nil {
			if !c.urgent() && !c.merge.isOver() {
				break
			}
			if err := c.take(); err != nil {
				return fmt.Errorf("write output files from waiting results: %w", err)
			}
		}
		if !c.due() {
			break
		}
		c.start()
	}
	if c.merge == nil {
		c.state.Set(slices.Clone(c.buffered))
	} else {
		c.state.Set(slices.Concat(c.merge.batches, c.buffered))
	}
	for _, name := range c.dropped {
		c.spent = append(c.spent, spentFile{name, id})
	}
	c.dropped, c.foreign = nil, false
	return nil
}

// urgent reports whether the checkpoint that is being prepared must contain files instead of batches.
func (c *compactor) urgent() bool { return !c.buffering || c.foreign || c.w.finishes() || c.full() }

// full reports whether the buffered results must be written regardless of their age.
func (c *compactor) full() bool {
	var size int64
	for _, b := range c.buffered {
		size += b.Size
	}
	return size >= maxBufferedFiles*c.roll
}

func (c *compactor) due() bool {
	if len(c.buffered) == 0 {
		return false
	}
	age := c.w.setup.Runtime().Now().Sub(time.UnixMilli(c.buffered[0].Begun))
	return age >= c.every || c.urgent()
}

// merge writes batches to output files in a goroutine.
type merge struct {
	to      *files
	batches []batch
	older   int  // see compactor.older
	parquet bool // the sink writes Parquet
	missed  bool // a batch was missing; valid after over is closed
	stop    context.CancelFunc
	over    chan struct{}
	err     error // valid after over is closed
}

// start begins a merge of all buffered results.
func (c *compactor) start() {
	last := &output{}
	to := &files{
		config: c.w.config, folders: c.w.folders, setup: c.w.setup, names: c.w.names, at: c.w.at,
		list: &operator.OperatorList[pending]{}, outputs: map[string]*output{"": last}, last: last,
		ended: true, // a merge finishes all its files
	}
	to.config.interval, to.config.roll = 0, c.roll
	write := c.w.replay(to)
	ctx, stop := context.WithCancel(c.w.setup.Runtime().Context)
	m := &merge{to: to, batches: c.buffered, older: c.older, parquet: c.w.parquet, stop: stop, over: make(chan struct{})}
	var reads []func() ([]byte, error)
	for _, b := range m.batches {
		reads = append(reads, c.owned.Getter(b.File))
	}
	c.merge, c.buffered, c.older = m, nil, 0
	c.cut()
	go func() {
		defer close(m.over)
		if m.err = m.write(ctx, reads, write); m.err != nil {
			m.err = errors.Join(m.err, to.Close())
		}
	}()
}

func (m *merge) write(ctx context.Context, reads []func() ([]byte, error), write func([]byte) error) error {
	for i, read := range reads {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		b, err := read()
		if errors.Is(err, operator.ErrNotOwned) && i < m.older {
			// The batch was removed after its results had been published: the restored checkpoint
			// is not the newest.
			m.missed = true
			rt := m.to.setup.Runtime()
			outcome := "count as published"
			if rt.OnCopy {
				outcome = "are lost unless the folder has them from a later checkpoint of the first site"
			}
			rt.Warn(m.to.setup.UID(), fmt.Sprintf("a file with waiting results is missing; the results %s: %s, %d bytes",
				outcome, m.batches[i].File, m.batches[i].Size))
			continue
		}
		if err != nil {
			return err
		}
		for s, err := range sections(b) {
			if err == nil {
				_, err = m.to.in(s.folder)
			}
			if err == nil {
				err = m.replay(s.text, write, i < m.older)
			}
			if err != nil {
				return fmt.Errorf("%s: %w", m.batches[i].File, err)
			}
		}
	}
	return m.to.Prepare(0) // finishes all files; no checkpoint contains them yet
}

// replay writes a section. If it was restored, another kind of sink may have held it back.
func (m *merge) replay(section []byte, write func([]byte) error, restored bool) error {
	const magic = "PAR1" // at both ends of a Parquet file
	parquet := bytes.HasPrefix(section, []byte(magic)) && bytes.HasSuffix(section, []byte(magic))
	if !restored || parquet == m.parquet {
		return write(section)
	}
	return operator.Fatal(errors.New("results were waiting for a sink with another format, text or Parquet, under this uid; " +
		"they stay in the snapshot: start the previous program from it and stop that job, which publishes them"))
}

func (m *merge) isOver() bool {
	select {
	case <-m.over:
		return true
	default:
		return false
	}
}

// take waits for the merge and replaces its batches with its files in the next checkpoint.
func (c *compactor) take() error {
	m := c.merge
	c.merge = nil
	<-m.over
	m.stop()
	c.w.list.Append(m.to.list.Get()...)
	c.w.history.Unsure = c.w.history.Unsure || m.missed
	c.drop(m.batches)
	return m.err
}

// commit removes files that no restore needs after checkpoint id has completed and its files are
// published.
func (c *compactor) commit(id stream.CheckpointID) error {
	if c.buffering && !c.swept && c.w.setup.Subtask() == 0 {
		if err := c.owned.Sweep(); err != nil {
			return err
		}
	}
	c.swept = true
	var names []string
	c.spent = slices.DeleteFunc(c.spent, func(s spentFile) bool {
		if s.checkpoint <= id {
			names = append(names, s.name)
		}
		return s.checkpoint <= id
	})
	return c.owned.Remove(names...)
}

// close stops an upload and a merge. The batches remain: a restore uses them, or a later attempt
// removes them.
func (c *compactor) close() error {
	if c.going != nil {
		_, _ = c.going.Wait()
		c.going = nil
	}
	if c.merge == nil {
		return nil
	}
	m := c.merge
	c.merge = nil
	m.stop()
	if <-m.over; m.err != nil {
		return nil // the merge has closed its files
	}
	return m.to.Close()
}

// replayText returns a function that writes sections of text to files.
func replayText(to *files) func([]byte) error {
	w := &writer[[]byte]{files: to, appendTo: func(dst, text []byte) ([]byte, error) { return append(dst, text...), nil }}
	return w.Write
}

// section is text that was written to one folder in one piece.
type section struct {
	folder string
	text   []byte
}

// A batch consists of consecutive sections:
//
//	uvarint    length of the folder's name, then the name
//	uvarint    length of the text, then the text
//
// NB: persisted.

func appendSection(dst []byte, folder string, text []byte) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(len(folder))), folder...)
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

// sections returns the sections of a batch. It ends with an error if the batch is damaged.
func sections(b []byte) iter.Seq2[section, error] {
	field := func() (f []byte, ok bool) {
		n, w := binary.Uvarint(b)
		if ok = w > 0 && n <= uint64(len(b)-w); ok {
			f, b = b[w:w+int(n)], b[w+int(n):]
		}
		return f, ok
	}
	return func(yield func(section, error) bool) {
		for len(b) > 0 {
			folder, ok := field()
			text, whole := field()
			if !ok || !whole {
				yield(section{}, fmt.Errorf("%d bytes at its end are not a section of results", len(b)))
				return
			}
			if !yield(section{string(folder), text}, nil) {
				return
			}
		}
	}
}
