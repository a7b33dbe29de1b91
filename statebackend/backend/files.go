package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/stream"
)

// folder is the name of the subfolder in which the runs are stored, inside the job's checkpoint
// folder.
const folder = "shared"

// coldBlock is the block size, in bytes, of the runs that are written for a cold tier. The size is
// small because the cold tier reads a whole block to look up one key. Even smaller blocks showed no
// gain, and they need a larger index in memory.
const coldBlock = 4 << 10

// seekable is the suffix of a run's ID that says that a cold tier can read the run without
// rewriting it, although the run was written in the plain format. The plain files of such a run
// have small blocks. They also have no long keys or values, because the writer switches to SSTables
// at the first such key or value (see run.Options.ChunkLong). The suffix is stored in checkpoints
// as a part of the ID, so it must not change.
const seekable = "s"

// needsRewrite reports whether r must be rewritten before a cold tier can read it. That is true of
// a plain run that was written by a job without a cold tier.
func needsRewrite(r run.Run) bool { return r.Plain && !strings.HasSuffix(r.ID, seekable) }

// nextRun returns the options for writing a new run. The parameter inline is a size in bytes. A run
// of at most that size stays in memory as an inline run, and a larger run goes to the local disk.
//
// While all entries are in memory, the run is written in the plain format, because writing SSTables
// takes twice as long and few of these runs are ever read.
//
// However, a job always writes SSTables if it has a cold tier and keeps its checkpoints in the
// JobManager's memory. Each run of such a job must be a single file. The plain format can't
// guarantee that: in a job with a cold tier, a plain run begins a second file at the first long key
// or value.
func (l *List) nextRun(inline int64) run.Options {
	o := run.Options{ID: l.name(), Dir: l.o.Dir, FS: l.o.FS, Folder: folder, InlineLimit: int(inline), Attempt: l.o.Attempt, Schemas: l.schemas, Away: objstore.Away(l.o.Store)}
	o.Plain, o.Timers = true, l.timerStates()
	if l.o.Cold {
		o.BlockSize, o.ChunkLong, o.Filter = coldBlock, true, l.spilled.Load()
		if o.Plain = !o.Filter && l.o.MemoryLimit == 0; o.Plain {
			o.ID += seekable
		}
	}
	return o
}

// timerStates returns the timer states for which new files get a timer index. Only a cold tier
// reads that index, so the result is empty without one.
func (l *List) timerStates() (ids []statebackend.StateID) {
	for _, d := range l.states() {
		if l.o.Cold && d.Kind == metapb.StateKind_STATE_KIND_TIMER {
			ids = append(ids, d.ID)
		}
	}
	return ids
}

// write writes a new run with the options o. The function encode supplies the run's entries, by
// adding them to the writer that it is given.
func write(ctx context.Context, o run.Options, encode func(w *run.Writer) error) (*entry, error) {
	w, err := run.NewWriter(o)
	if err != nil {
		return nil, err
	}
	if err = encode(w); err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	r, err := w.Finish()
	if err != nil {
		return nil, err
	}
	return &entry{run: r, local: r.Inline == nil, own: true, stored: r.Inline != nil}, nil
}

// merge combines the adjacent runs in the parameter old into one new run, and returns nil if the
// new run would be empty. The parameter oldest is true if the first of these runs is the oldest run
// of the list. Tombstones and expired entries are dropped only in that case. If an older run
// existed, dropping them could uncover that run's values. The parameter inline is a size in bytes,
// and a new run of at most that size becomes an inline run.
func (l *List) merge(ctx context.Context, old []*entry, oldest bool, inline int64) (*entry, error) {
	expired := l.expired(oldest)
	o := l.nextRun(inline)
	o.NoYield = &l.behind
	e, err := write(ctx, o, func(w *run.Writer) error {
		m := l.merged(ctx, old, l.o.Range, oldest)
		m.Chunked = func([]byte, int64) bool { return l.o.Cold }
		begins, skip := true, false
		return errors.Join(run.Each(ctx, m, func(e run.Entry) error {
			// A long value comes in several chunks, and only the first chunk has the timestamp that decides
			// whether the value has expired.
			if begins {
				skip = expired != nil && e.Kind == run.KindSet && expired(e)
			}
			if begins = e.Rest == 0; skip {
				return nil
			}
			return w.Add(e)
		}), m.Close())
	})
	if err != nil || e.run.Empty() {
		l.noteDamage("merge", old, err)
		return nil, err
	}
	return e, nil
}

// Read calls f for each key that has a value, in order.
func (l *List) Read(ctx context.Context, f func(key, value []byte) error) error {
	return l.each(ctx, l.copyEntries(), true, func(e run.Entry) error { return f(e.Key, e.Value) })
}

// each calls f for every merged entry of the given runs that lies in the subtask's key groups. The
// parameter entries lists the runs, oldest first. If the parameter drop is true, deleted keys are
// skipped; see run.Merge.
func (l *List) each(ctx context.Context, entries []*entry, drop bool, f func(e run.Entry) error) error {
	m := l.merged(ctx, entries, l.o.Range, drop)
	return errors.Join(run.Each(ctx, m, f), m.Close())
}

// merged returns an iterator over the merged entries of the runs in the given key groups. If the
// parameter drop is true, the iterator skips deleted keys.
func (l *List) merged(ctx context.Context, entries []*entry, groups stream.KeyGroupRange, drop bool) *run.Merged {
	var sources []run.Source
	var last *run.Iter
	for _, e := range entries {
		e = cmp.Or(e.copy.Load(), e)
		if last == nil || !last.Chain(e.run, l.opener(e)) {
			last = run.NewIter(ctx, e.run, l.opener(e), groups)
			sources = append(sources, last)
		}
	}
	return run.Merge(sources, drop)
}

// opener returns the Opener for e's files: on the local disk, in the job's checkpoint folder, or in
// the folder of the snapshot that the job was started from.
func (l *List) opener(e *entry) run.Opener {
	switch {
	case e.local:
		return run.LocalOpener(l.o.FS, l.o.Dir)
	case e.base == "":
		return l.o.Store.Open
	}
	return func(ctx context.Context, name string) (objstore.Reader, error) {
		s, err := l.foreignStore(e.base)
		if err != nil {
			return nil, fmt.Errorf("open the snapshot restored from: %w", err)
		}
		return s.Open(ctx, name)
	}
}

// foreignStore returns the store at base, which has runs of another job.
func (l *List) foreignStore(base string) (objstore.Store, error) {
	l.foreign.Lock()
	defer l.foreign.Unlock()
	if s := l.foreign.stores[base]; s != nil {
		return s, nil
	}
	s, err := objstore.OpenShared(base)
	if err != nil {
		return nil, err
	}
	if l.foreign.stores == nil {
		l.foreign.stores = map[string]objstore.Store{}
	}
	l.foreign.stores[base] = s
	return s, nil
}

// store uploads the files of a run, each as an object.
func (l *List) store(ctx context.Context, e *entry) error {
	for _, f := range e.run.Files {
		if err := l.storeFile(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

func (l *List) localFile(f run.File) objstore.LocalFile {
	return objstore.LocalFile{Path: filepath.Join(l.o.Dir, f.Base()), Sum: f.Sum}
}

// storeFile uploads one file. If the object already exists and has the right size, the upload
// counts as successful (I4). That is safe because no other attempt uses the file's name. The object
// must therefore come from an earlier upload of this file whose result was unknown.
func (l *List) storeFile(ctx context.Context, f run.File) error {
	err := objstore.Import(ctx, l.o.Store, l.localFile(f), f.Name)
	if errors.Is(err, objstore.ErrUnknown) || errors.Is(err, objstore.ErrExists) {
		err = readBack(ctx, l.o.Store, f.Name, f.Size, err)
	}
	if errors.Is(err, objstore.ErrNotSynced) {
		lacksFile := func(e *entry) bool {
			return !slices.ContainsFunc(e.run.Files, func(own run.File) bool { return own.Name == f.Name })
		}
		l.noteDamage("upload", slices.DeleteFunc(l.copyEntries(), lacksFile), err)
	}
	l.noteUpload(f.Name) // even after an error the object may exist
	return err
}

// writeOlderInline writes inline runs to files, because only the newest run of an ack may be
// inline. The parameter entries has the runs of the ack, oldest first. Each inline run in it is
// converted, unless the run is the newest one or was restored. The converted run replaces the
// inline run both in the run list and in the parameter entries. The caller holds List.change.
func (l *List) writeOlderInline(entries []*entry) (err error) {
	for i, e := range entries {
		if e.run.Inline != nil && i < len(entries)-1 && e.own {
			if entries[i], err = l.writeInline(e); err != nil {
				return runError(e, err)
			}
		}
	}
	return nil
}

// writeInline writes the bytes of the inline run e to a local file. It replaces e in the list by a
// run that has this file, and returns the new run.
func (l *List) writeInline(e *entry) (*entry, error) {
	r := e.run
	f := run.File{
		Name: folder + "/" + r.ID + "-0.sst", Size: r.Bytes, TailSize: r.Bytes, TailDigest: r.Digest, Digest: r.Digest,
		Smallest: statebackend.GroupStart(r.Visible.First), Largest: statebackend.GroupEnd(r.Visible.Last),
	}
	if err := os.WriteFile(filepath.Join(l.o.Dir, f.Base()), r.Inline, 0o644); err != nil {
		return nil, err
	}
	r.Inline, r.Digest, r.Files = nil, nil, []run.File{f}
	out := &entry{run: r, local: true, own: true, firstAck: e.firstAck}
	l.replace([]*entry{e}, out)
	return out, nil
}
