package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/run"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// ListOptions configures a List. Dir, Store, Attempt, Operator and Range must be set.
type ListOptions struct {
	// Dir is a folder for local runs that belongs to this subtask attempt alone.
	Dir string
	// FS is the file system to which runs are written, or nil for that of the operating system. Links,
	// copies and the cold tier always use the operating system's.
	FS run.FS
	// Store is the job's checkpoint folder.
	Store objstore.Store
	// Attempt identifies the job's attempt, in the form "e<epoch>.n<number>". Operator is a hash of
	// the operator's uid, and Subtask is the subtask's index. Together with the location of the
	// checkpoint folder, these three make the name of each run unique for ever.
	Attempt  string
	Operator string
	Subtask  int
	Range    stream.KeyGroupRange
	// InlineLimit is the size in bytes up to which a run is sent inside the ack, instead of being
	// uploaded as a file. 0 means that no run is.
	InlineLimit int64
	// MemoryLimit is the maximum size in bytes of each declared state, for a job that keeps its
	// checkpoints in the JobManager's memory. It is 0 for all other jobs. With a limit, the whole list
	// is merged into one run inside the ack, and nothing is written to Store. A larger state fails the
	// snapshot with ErrTooLarge.
	MemoryLimit int64
	// Packer combines the small files of the worker's subtasks. If it is nil, each file is uploaded as
	// an object of its own.
	Packer *Packer
	// Cache has the worker's local copies of files. If it is nil, a restore downloads all files.
	Cache *Cache
	// Wake is called, by any goroutine, when Backend.Advance has work again after it has waited for
	// downloads or for a cut. It must not block, and may be nil.
	Wake func()
	// Cold says that the cold tier may be opened later, so runs must be written in a format that it
	// can read; see nextRun.
	Cold bool
	// Log receives the errors of background work that do not fail the subtask. It may be nil.
	Log *slog.Logger
	// OnDamage is called, by any goroutine, when a merge or a background read has found a run of the
	// list damaged or missing. It must not block, and may be nil.
	OnDamage func(error)
}

// List is the run list of one subtask. It writes cuts as runs, uploads them, and merges them.
type List struct {
	o       ListOptions
	schemas []run.Schema // the schemas that new runs list; immutable after Cuts.Evolve
	// job is a hash of the location of the job's checkpoint folder, and begins the name of each run.
	// It is needed because attempts of different jobs may have the same numbers, and a job that was
	// started from another job's snapshot lists runs of both jobs.
	job string

	// states returns the program's states; set by newCuts.
	states func() []statebackend.Descriptor
	now    atomic.Int64 // processing time of the last cut, in ms

	// life is the context of the background goroutines. Close cancels it by calling end.
	life       context.Context
	end        context.CancelFunc
	background sync.WaitGroup
	// uploading counts the uploads that rebases have in progress. It is incremented only with mu
	// locked, and only while the context List.life has not been cancelled, so that stopUploads waits
	// for every such upload.
	uploading sync.WaitGroup
	damaged   atomic.Pointer[damage] // known damage, or nil; changed only with mu locked
	// spilled is true while some entries may be only in the cold tier. New runs are then SSTables with
	// Bloom filters.
	spilled atomic.Bool
	// behind is true while so many runs overlap that merges no longer yield the CPU to other
	// goroutines; see noteBehind.
	behind atomic.Bool
	// downloading is true while the cold tier reads files in a remote store.
	downloading atomic.Bool
	remaining   atomic.Int64 // bytes of those remote files that are still to be downloaded
	// unthrottle closes the channel unthrottled, after which cached copies are verified at full speed.
	// It is called when a checkpoint has to wait until no run is pinned, and when pinned runs keep a
	// full cut from replacing the list.
	unthrottle  func()
	unthrottled chan struct{}

	preloader *Preloader // set during Backend.Restore, which takes its indexes and rewritten runs
	cold      Cold
	version   atomic.Uint64  // counts the changes of mu.entries
	removing  sync.WaitGroup // goroutines that remove files which the cold tier has read

	// foreign has the stores of the runs that were restored from other jobs, by entry.base. Each store
	// is opened by its first read, and closed by Close. The embedded mutex comes last in the lock
	// order, so no other mutex of the list may be locked while it is held.
	foreign struct {
		sync.Mutex
		stores map[string]objstore.Store
	}

	// A goroutine that needs more than one of the following three mutexes must lock them in the order
	// of their declaration.
	finish sync.Mutex // held by the running Finish
	change sync.Mutex // held while runs are removed from the list, and while an ack is made
	mu     struct {
		sync.Mutex
		entries []*entry // oldest first
		counter int      // number of run names that have been assigned
		// cut points to the last run that belongs to the newest snapshot. That is the run which the
		// snapshot's cut was written as, or the run into which that run was merged. If the snapshot's cut
		// was empty, it is the run that was then the newest, or nil if the list was empty.
		cut *entry
		// listing is true while the ack of the newest snapshot is being prepared. The runs that follow
		// mu.cut in the list are then eviction runs with changes from after the barrier, which must stay
		// out of the ack.
		listing bool
		rebase  *rebase  // the rebase that was started last
		merging *merging // the runs that the rebase is merging, or nil
		planned int      // length of the list when a rebase was planned last
		merged  int64    // bytes written by rebases since the last ack
		// copied is closed when the background copying of restored files has ended, because all files
		// have arrived, one is damaged, or the list is being closed. It is nil if no file had to be
		// fetched.
		copied  chan struct{}
		uploads uploads
	}
}

// entry is a run of the list.
type entry struct {
	run   run.Run // immutable; its FirstAck is ignored in favour of firstAck below
	base  string  // the location of another job's store that has the run; "" for ListOptions.Store
	local bool    // the files are in ListOptions.Dir
	own   bool    // this attempt has written the run; false for a restored run
	// copy is the verified local copy of a restored run whose store is remote. It is nil until that
	// copy is in ListOptions.Dir.
	copy atomic.Pointer[entry]

	// The following fields are guarded by List.mu.
	//
	// cold is set once, when the cold tier begins to read the run. From then on the cold tier is
	// responsible for removing the local files.
	cold     []*coldFile
	left     bool   // the run has left the list
	pinned   bool   // the cold tier may read the run in its store, so acks must keep listing it
	stored   bool   // all files of the run are in the store, or the run is inline
	firstAck uint64 // the first checkpoint whose ack has listed the run, or 0
	// unverified is set for a run of an earlier attempt of this job that has been neither loaded nor
	// verified. The coordinator keeps older checkpoints while an ack lists such a run.
	unverified bool
	lost       bool // the run is damaged in the store; see Backend.Repair

	// Guarded by List.change.
	places []place // where this list has uploaded each file, by the file's number
	acks   int     // number of acks that listed the run
	// unrepaired is the error of the last try to write this lost run again, or nil if no try has
	// failed. triedAt is the time of that try.
	unrepaired error
	triedAt    time.Time
}

// newList returns an empty list, and clears its folder.
func newList(o ListOptions) (*List, error) {
	if err := os.RemoveAll(o.Dir); err != nil {
		return nil, fmt.Errorf("clear the folder of local runs: %w", err)
	}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("make the folder of local runs: %w", err)
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	if o.Cache == nil {
		o.Cache = NewCache("")
	}
	if o.Wake == nil {
		o.Wake = func() {}
	}
	l := &List{o: o, states: func() []statebackend.Descriptor { return nil }, job: jobOf(o.Store)}
	l.cold.l = l
	l.unthrottled = make(chan struct{})
	l.unthrottle = sync.OnceFunc(func() { close(l.unthrottled) })
	l.mu.uploads.unlisted = map[string]bool{}
	l.life, l.end = context.WithCancel(context.Background())
	return l, nil
}

// jobOf returns a hash of the location of a job's checkpoint folder. It distinguishes the names of
// runs of different jobs.
func jobOf(s objstore.Store) string {
	sum := xxh3.HashString128(s.URL()).Bytes()
	return fmt.Sprintf("%x", sum[:6])
}

// Restore sets the list to the runs that the subtasks of the restored snapshot have listed. It
// copies no file, and restricts each run to the key groups that this subtask takes over.
//
// After a rescale the runs come from several old lists. Those lists have no keys in common, so
// their runs may be interleaved in any way that keeps the order within each old list. Only adjacent
// runs can be merged, and the runs at the end of the list are merged with the next cuts, so Restore
// puts the large runs first and the small ones last. It gives each run a weight, which is the run's
// size plus the sizes of the newer runs in its old list, and sorts by descending weight. That keeps
// the order within each old list.
func (l *List) Restore(from []statebackend.Restored) error {
	entries, err := restoredRuns(from, l.o.Range)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.entries = append(l.mu.entries, entries...)
	return err
}

// restoredRuns returns the list that Restore gives a subtask with these key groups.
func restoredRuns(from []statebackend.Restored, groups stream.KeyGroupRange) (entries []*entry, _ error) {
	weight := map[*entry]int64{}
	for _, old := range from {
		list, err := run.FromProto(old.Runs)
		if err != nil {
			return nil, fmt.Errorf("restore a run list: %w", err)
		}
		shared, ok := old.Range.Intersect(groups)
		if !ok {
			continue
		}
		var part []*entry
		for i, r := range list {
			if r, ok := r.Clip(shared); ok {
				part = append(part, &entry{run: r, base: old.Runs[i].BasePath, stored: true, firstAck: r.FirstAck})
			}
		}
		var bytes int64
		for _, e := range slices.Backward(part) {
			bytes += e.run.Bytes
			weight[e] = bytes
		}
		entries = append(entries, part...)
	}
	slices.SortStableFunc(entries, func(a, b *entry) int { return cmp.Compare(weight[b], weight[a]) })
	return entries, nil
}

// Bytes returns the size of all runs.
func (l *List) Bytes() (n int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.mu.entries {
		n += e.run.Bytes
	}
	return n
}

func (l *List) name() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.counter++
	return fmt.Sprintf("%s-%s-%s-%d-%d", l.job, l.o.Attempt, l.o.Operator, l.o.Subtask, l.mu.counter)
}

// add writes the cut of an eviction to the local disk and appends its run to the list. The next
// snapshot uploads the run.
func (l *List) add(ctx context.Context, c *table.Cut) error {
	if c.Len() == 0 {
		return nil
	}
	l.spilled.Store(true)
	o := l.nextRun(0)
	// The run is neither synced nor compressed. Records wait while it is written, and it is usually
	// merged before any snapshot lists it.
	o.Unsynced, o.Compression = true, run.NoCompression
	e, err := write(ctx, o, func(w *run.Writer) error { return c.Encode(w) })
	if err != nil {
		return fmt.Errorf("write an eviction run: %w", err)
	}
	if l.append(e) >= planEvery {
		l.startRebase() // a job without periodic checkpoints would otherwise never start one
	}
	return nil
}

// planEvery is the number of eviction runs after which the list checks whether a rebase is needed.
const planEvery = 16

// append adds e to the list. It returns the number of runs that have been added since startRebase
// last checked whether a rebase is needed.
func (l *List) append(e *entry) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.entries = append(l.mu.entries, e)
	l.version.Add(1)
	return len(l.mu.entries) - l.mu.planned
}

// place adds e, the run of the snapshot s, to the run list, and records which run is the last that
// the ack of s lists. The run e replaces the runs in old, or is appended if old is empty. For an
// empty cut, e is nil.
//
// The snapshot becomes durable under the same lock. Otherwise Cuts.Resolve could let the cold tier
// read the new run while the table still counts the run's entries as unwritten, or tell the table
// that they are written while the cold tier lacks the run. For a list state, a run has only the
// newly appended elements, so a read would then repeat or miss elements.
func (l *List) place(old []*entry, e *entry, s *Snapshot) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case len(old) > 0:
		l.replaceLocked(old, e)
	case e != nil:
		l.mu.entries = append(l.mu.entries, e)
		l.version.Add(1)
	}
	l.mu.listing, l.mu.cut = true, nil
	if n := len(l.mu.entries); n > 0 {
		l.mu.cut = l.mu.entries[n-1]
	}
	s.resolve(Durable)
}

// endListing is called when the preparation of an ack has ended, which List.place has begun. From
// then on a rebase may merge runs from before the ack's cut with runs from after it.
func (l *List) endListing() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.listing = false
}

// listed returns the runs for the ack that is being prepared. It leaves out the eviction runs that
// follow the cut. They have changes from after the barrier, which a restore would apply a second
// time.
func (l *List) listed() []*entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.mu.entries[:slices.Index(l.mu.entries, l.mu.cut)+1])
}

// copyEntries returns a copy of the list.
func (l *List) copyEntries() []*entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.mu.entries)
}

// replace replaces the runs in old, which must be adjacent in the list, by the single run fresh. If
// the parameter fresh is nil, it only removes those runs.
func (l *List) replace(old []*entry, fresh *entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.replaceLocked(old, fresh)
}

// replaceLocked is replace for callers that have locked mu.
func (l *List) replaceLocked(old []*entry, fresh *entry) {
	i := slices.Index(l.mu.entries, old[0])
	if i < 0 || !slices.Equal(l.mu.entries[i:i+len(old)], old) {
		panic("weir: BUG: runs to be replaced are not adjacent in the list")
	}
	if slices.Contains(old, l.mu.cut) {
		if l.mu.cut = fresh; fresh == nil && i > 0 {
			l.mu.cut = l.mu.entries[i-1]
		}
	}
	if fresh == nil {
		l.mu.entries = slices.Delete(l.mu.entries, i, i+len(old))
	} else {
		l.mu.entries = slices.Replace(l.mu.entries, i, i+len(old), fresh)
	}
	l.mu.planned = min(l.mu.planned, len(l.mu.entries))
	for _, e := range old {
		e.left = true
	}
	if d := l.damaged.Load(); d != nil && !l.hasAny(d.runs) {
		l.damaged.Store(nil)
	}
	l.version.Add(1)
}

// removeLocal removes the local files of runs that have left the list, unless the cold tier reads
// them. Files that cannot be removed now are removed with the folder.
func (l *List) removeLocal(old []*entry) error {
	l.mu.Lock()
	old = slices.DeleteFunc(slices.Clone(old), func(e *entry) bool { return e.cold != nil })
	l.mu.Unlock()
	var errs []error
	for _, e := range old {
		if e = cmp.Or(e.copy.Load(), e); e.local {
			errs = append(errs, l.removeFiles(e))
		}
	}
	return errors.Join(errs...)
}

// removeFiles removes the files of a local run.
func (l *List) removeFiles(e *entry) error {
	var errs []error
	for _, f := range e.run.Files {
		if err := os.Remove(filepath.Join(l.o.Dir, f.Base())); err != nil && !errors.Is(err, os.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Close ends the background goroutines and closes the stores of other jobs. ListOptions.Dir stays,
// and the caller removes it.
func (l *List) Close() error {
	l.end()
	l.background.Wait()
	l.removing.Wait()
	errs := []error{l.cold.close()}
	l.foreign.Lock()
	for _, s := range l.foreign.stores {
		errs = append(errs, objstore.Close(s))
	}
	l.foreign.stores = nil
	l.foreign.Unlock()
	return errors.Join(errs...)
}
