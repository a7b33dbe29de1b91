package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/proto/metapb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
)

const (
	// attempt is stored in runs that were not written by an attempt of a job.
	attempt = "savepoint"
	// tempFolder is the beginning of the names of folders in which runs are merged.
	tempFolder = ".tmp-merge-"
	// readBlock is the block size of merged runs, in bytes. It is small because a cold tier
	// reads single keys from them.
	readBlock = 8 << 10
	// inlineTotal and maxInline limit inline runs, in all and each, in bytes. Acks have
	// the same limits.
	inlineTotal, maxInline = 8 << 20, 20 << 10
	// mergeRanges is the size of one range of each run of a merge together, in bytes.
	mergeRanges = 4 << 20
	// writerMemory is what a large task reserves for its output, in bytes. It also bounds the number
	// of such tasks, each of which has a temporary file.
	writerMemory = 4 << 20
)

// Copy implements savepoint.Copy, and returns the location of the copy.
func (s *Snapshot) Copy(ctx context.Context, to string, kind metapb.SnapshotType) (string, error) {
	return CopyWithin(ctx, s, to, kind, NewBudget())
}

// CopyWithin is Snapshot.Copy with a budget that other copies may share.
func CopyWithin(ctx context.Context, s *Snapshot, to string, kind metapb.SnapshotType, b *Budget) (string, error) {
	t, err := openTarget(ctx, to)
	if err != nil {
		return "", err
	}
	defer t.close()
	t.budget = b
	if t.at == s.Folder || t.at == s.Base() {
		return "", fmt.Errorf("copy snapshot %s: %w: it is the source", s.Folder, ErrTarget)
	}
	c := &copier{s: s, t: t}
	if err := c.copy(ctx, kind); err != nil {
		err = fmt.Errorf("copy snapshot %s to %s: %w", s.Folder, t.at, err)
		if context.Cause(ctx) == nil {
			err = errors.Join(err, t.undo())
		}
		return "", err
	}
	s.FinishProgress()
	return t.at, nil
}

// copier copies one snapshot.
type copier struct {
	s      *Snapshot
	t      *target
	inline int // limit for inline runs, in bytes
}

func (c *copier) copy(ctx context.Context, kind metapb.SnapshotType) error {
	m := proto.CloneOf(c.s.Meta)
	m.SelfContained, m.StillReads = true, nil
	m.Folder, m.StoredId = "", ""
	m.Type = metapb.SnapshotType_SNAPSHOT_TYPE_CANONICAL
	if kind == metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE {
		m.Type = kind
	}
	if done, err := c.t.holds(ctx, m); done || err != nil {
		return err
	}
	copying := c.mergeAll
	if m.Type == metapb.SnapshotType_SNAPSHOT_TYPE_NATIVE {
		copying = c.copyRuns
	}
	if err := copying(ctx, m); err != nil {
		return err
	}
	if err := errors.Join(c.copyChannels(ctx, m), c.copyOwned(ctx, m)); err != nil {
		return err
	}
	return c.t.finish(ctx, m)
}

// mergeAll merges the runs of each subtask into one.
func (c *copier) mergeAll(ctx context.Context, m *metapb.CheckpointMetadata) error {
	sched := newScheduler(c.t.budget, cores())
	var tasks []task
	for _, op := range m.Operators {
		for _, sub := range op.Subtasks {
			if len(sub.Runs) == 0 {
				continue
			}
			list, err := listOf(sub)
			if err != nil {
				return fmt.Errorf("operator %q, subtask %d: %w", op.Uid, sub.Index, err)
			}
			tasks = append(tasks, c.mergeTask(ctx, sched, op.Uid, sub, list))
		}
	}
	c.inline = min(maxInline, inlineTotal/max(1, len(tasks)))
	return sched.run(ctx, tasks)
}

// mergeTask returns the task that merges the runs of a subtask. A merge consumes each run at a rate
// that is proportional to its size, and so are the ranges.
func (c *copier) mergeTask(ctx context.Context, sched *scheduler, uid string, sub *metapb.SubtaskSnapshot, list run.List) task {
	total := max(1, list.Bytes())
	memory := min(total, writerMemory)
	readers := make([]*readAhead, len(list))
	for i, r := range list {
		rangeSize := r.Bytes / (total/mergeRanges + 1)
		readers[i] = c.s.newReadAhead(sched, sub.Runs[i].BasePath, r.Parts(GroupsOf(sub)), rangeSize)
		memory += readers[i].memory()
	}
	return task{memory, func() error {
		sources := make([]run.Source, len(list))
		for i, a := range readers {
			a.begin(ctx)
			defer a.close()
			it := run.NewIter(ctx, list[i], a.next, GroupsOf(sub))
			it.Unbuffered = true
			sources[i] = it
		}
		for _, a := range readers {
			a.prime() // or the merge would wait for the first range of each run in turn
		}
		if err := c.merge(ctx, sched, uid, sub, sources); err != nil {
			return fmt.Errorf("operator %q, subtask %d: %w", uid, sub.Index, err)
		}
		return nil
	}}
}

// merge replaces the runs of a subtask, which sources read, by one.
func (c *copier) merge(ctx context.Context, sched *scheduler, uid string, sub *metapb.SubtaskSnapshot, sources []run.Source) error {
	entries := run.Merge(sources, true)
	entries.Chunked = func([]byte, int64) bool { return true } // so a long list is never in memory
	r, err := c.t.write(ctx, sched, runID(c.s.Meta, uid, sub.Index), c.inline, sub.Schemas, declared(entries, sub))
	if err := errors.Join(err, entries.Close()); err != nil {
		return err
	}
	sub.Runs = nil
	if r != nil {
		sub.Runs = []*metapb.Run{r}
	}
	return nil
}

// only yields the entries of some states.
type only struct {
	run.Source
	states map[uint32]bool
}

// declared leaves out entries of states that the program no longer had. They can't be read,
// because the snapshot has no schema for them.
func declared(s run.Source, sub *metapb.SubtaskSnapshot) only {
	states := map[uint32]bool{}
	for _, c := range sub.Schemas {
		states[c.StateId] = true
	}
	return only{s, states}
}

// Next implements run.Source.
func (o only) Next() (run.Entry, bool) {
	for {
		e, ok := o.Source.Next()
		if !ok || o.states[stateOf(e.Key)] {
			return e, ok
		}
	}
}

// runID returns the name of the merged run of a subtask. It is unique among all runs that
// can be in the same list, and the same if the copy is made again.
func runID(m *metapb.CheckpointMetadata, uid string, subtask uint32) string {
	job := codec.HashBytes([]byte(m.ClusterId + "\x00" + m.JobId))
	return fmt.Sprintf("s%016x-%d-%016x-%d", job, m.CheckpointId, codec.HashBytes([]byte(uid)), subtask)
}

// tableOf returns the schema table of a run whose values use the ordinals of schemas: the
// schemas with ordinals from 1 on, in order.
func tableOf(schemas []*metapb.Schema) []run.Schema {
	var table []run.Schema
	for n := uint32(1); ; n++ {
		i := slices.IndexFunc(schemas, func(c *metapb.Schema) bool { return c.Ordinal == n })
		if i < 0 {
			return table
		}
		table = append(table, run.Schema{State: statebackend.StateID(schemas[i].StateId), Bytes: schemas[i].Schema})
	}
}

// timersOf returns the states that hold timers.
func timersOf(schemas []*metapb.Schema) (ids []statebackend.StateID) {
	for _, c := range schemas {
		if id := statebackend.StateID(c.StateId); c.Kind == metapb.StateKind_STATE_KIND_TIMER && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// part is a file of a run that is copied to the target under a new name.
type part struct {
	at   Problem // first place where it is listed
	run  run.Run
	n    int    // index of the file in the run
	base string // folder of the file
	name string
}

// fileScheduler returns a scheduler for tasks that copy files unchanged.
func (c *copier) fileScheduler() *scheduler {
	if objstore.Away(c.t.store) {
		return newScheduler(c.t.budget, maxRequests) // they hardly compute, and wait in each write
	}
	return newScheduler(c.t.budget, cores())
}

// copyRuns copies the files of all runs unchanged, each once.
func (c *copier) copyRuns(ctx context.Context, m *metapb.CheckpointMetadata) error {
	parts, err := c.parts(m)
	if err != nil {
		return err
	}
	sched := c.fileScheduler()
	tasks := make([]task, len(parts))
	for i, p := range parts {
		size := p.run.Files[p.n].Size
		whole := run.Part{Run: p.run, File: p.n, To: append(slices.Clip(p.run.Files[p.n].Largest), 0)}
		a := c.s.newReadAhead(sched, p.base, []run.Part{whole}, size)
		output := min(max(min(size, smallUpload), size/8), writerMemory)
		tasks[i] = task{a.memory() + output, func() error {
			a.begin(ctx)
			defer a.close()
			if p.at.Err = c.t.copyFile(ctx, p, a.current); p.at.Err != nil {
				return &p.at
			}
			return nil
		}}
	}
	return sched.run(ctx, tasks)
}

// parts returns the files that m lists, and changes m to the new names in the target. Files
// of two jobs may have the same name.
func (c *copier) parts(m *metapb.CheckpointMetadata) (parts []part, err error) {
	type source struct {
		base, name string
		offset     uint64 // in a pack
	}
	names, taken := map[source]string{}, map[string]bool{}
	for _, op := range m.Operators {
		for _, sub := range op.Subtasks {
			list, err := listOf(sub)
			if err != nil {
				return nil, fmt.Errorf("operator %q, subtask %d: %w", op.Uid, sub.Index, err)
			}
			for i, r := range sub.Runs {
				at := Problem{Operator: op.Uid, Subtask: int(sub.Index), Run: r.Id}
				if list[i].Inline != nil {
					if at.Err = list[i].Verify(context.Background(), nil); at.Err != nil {
						return nil, &at
					}
				}
				for n, f := range list[i].Files {
					from := source{r.BasePath, f.Name, r.Files[n].Offset}
					name := names[from]
					if name == "" {
						for name = fileName(r.Id, n, f); taken[name]; name = "x" + name {
						}
						names[from], taken[name] = name, true
						at.File = f.Name
						parts = append(parts, part{at, list[i], n, r.BasePath, name})
					}
					r.Files[n].Name, r.Files[n].Offset, r.Files[n].PackSize = name, 0, 0
				}
				r.BasePath = ""
			}
		}
	}
	return parts, nil
}

// fileName returns the name for file n of a run in the copy. A file from a pack becomes a
// file of its own, so that the copy has no data that it does not list.
func fileName(id string, n int, f run.File) string {
	if f.PackSize > 0 {
		return run.FileName(id, n)
	}
	return f.Base()
}
