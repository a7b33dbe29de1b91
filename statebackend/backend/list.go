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
	// FS is the file system to which new runs are written, or nil for the operating system's file
	// system. Hard links, copies of restored files and the cold tier ignore FS, and always use the
	// operating system's file system.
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
	// uploaded as a file. 0 means that no run is sent inside the ack.
	InlineLimit int64
	// MemoryLimit is the maximum size in bytes of each declared state, for a job that keeps its
	// checkpoints in the JobManager's memory. It is 0 for all other jobs. If MemoryLimit is set, each
	// snapshot merges the whole list into one inline run, and nothing is written to Store. If a state
	// exceeds the limit, the snapshot fails with ErrTooLarge.
	MemoryLimit int64
	// Packer combines the small files of the worker's subtasks. If it is nil, each file is uploaded as
	// an object of its own.
	Packer *Packer
	// Cache has the worker's local copies of files. If it is nil, a restore downloads all files.
	Cache *Cache
	// Wake is called when Backend.Advance has new work, because a download has ended or a cut has
	// become durable. Any goroutine may call Wake. It must not block, and may be nil.
	Wake func()
	// Cold says that the cold tier may be opened later, so runs must be written in a format that it
	// can read; see nextRun.
	Cold bool
	// Log receives errors from background work, if those errors do not fail the subtask. Log may be
	// nil.
	Log *slog.Logger
	// OnDamage is called when a merge or a background read finds that one of the list's runs is
	// damaged or missing. The call may come from any goroutine, and must not block. OnDamage may be
	// nil.
	OnDamage func(error)
}

// List is the run list of one subtask. It writes cuts as runs, uploads them, and merges them.
type List struct {
	o ListOptions
	// schemas has the schemas that are recorded in each new run. It does not change after Cuts.Evolve.
	schemas []run.Schema
	// job is a hash of the location of the job's checkpoint folder, and begins the name of each run.
	// It is needed because attempts of different jobs may have the same numbers, and a job that was
	// started from another job's snapshot lists runs of both jobs.
	job string

	// The function in the field states returns the descriptors of the states that the job's program
	// has declared. newCuts sets the field.
	states func() []statebackend.Descriptor
	now    atomic.Int64 // processing time of the last cut, in ms

	// life is the context of the background goroutines, and the field end is its cancel function.
	// List.Close cancels the context.
	life       context.Context
	end        context.CancelFunc
	background sync.WaitGroup
	// The field uploading lets stopUploads wait for the uploads that rebases have in progress. A
	// rebase increments the counter only while it holds mu, and only if the list's context (the field
	// life) has not been cancelled. So no such upload can begin after stopUploads has cancelled that
	// context.
	uploading sync.WaitGroup
	damaged   atomic.Pointer[damage] // known damage, or nil; changed only with mu locked
	// spilled is true while some entries may be only in the cold tier. New runs are then SSTables with
	// Bloom filters.
	spilled atomic.Bool
	// behind is true while the merges have fallen behind, that is, while the overlap of the list
	// exceeds behindOverlap. Merges then stop yielding the CPU to other goroutines; see noteBehind.
	behind atomic.Bool
	// downloading is true while restored files are queued for download or are being downloaded.
	// Meanwhile the cold tier reads those files in the remote store.
	downloading atomic.Bool
	remaining   atomic.Int64 // bytes of those remote files that are still to be downloaded
	// unthrottle closes the channel unthrottled, and thereby lets the verification of cached files run
	// at full speed. The verification is normally slow, and the files' runs stay pinned until it has
	// ended. So unthrottle is called when pinned runs hold up a checkpoint or a full cut.
	unthrottle  func()
	unthrottled chan struct{}

	// preloader is set only during Backend.Restore. The restore takes over the indexes that the
	// preloader has read, and the runs that the preloader has rewritten as SSTables.
	preloader *Preloader
	cold      Cold
	version   atomic.Uint64 // counts the changes of mu.entries
	// The field removing counts the goroutines that remove the cold tier's local files of runs that
	// have left the list (Cold.follow). Close waits for these goroutines.
	removing sync.WaitGroup

	// foreign has the stores of other jobs from which runs were restored. The key of the map is the
	// store's location (entry.base). A store is opened when it is first read, and List.Close closes
	// it. No other mutex of the list may be locked while the embedded mutex is held.
	foreign struct {
		sync.Mutex
		stores map[string]objstore.Store
	}

	// A goroutine that needs more than one of the following three mutexes must lock them in the order
	// of their declaration.
	finish sync.Mutex // held by Snapshot.Finish after its wait for the previous cut
	change sync.Mutex // held while runs are removed from the list, and while an ack is made
	mu     struct {
		sync.Mutex
		entries []*entry // oldest first
		counter int      // number of run names that have been assigned
		// cut marks the position of the newest snapshot's barrier in the list. It points to the last run
		// of that snapshot, and is nil if the snapshot has no runs. All later runs have changes from
		// after the barrier. If a merge replaces the marked run, cut points to the result of that merge.
		cut *entry
		// The field listing keeps changes from after the barrier out of the ack. It is true while the ack
		// of the newest snapshot is being prepared. During that time, all runs after mu.cut are eviction
		// runs with such changes, and the ack must not list them.
		listing bool
		rebase  *rebase  // the rebase that was started last
		merging *merging // the runs that the rebase is merging, or nil
		planned int      // length of the list at the last call of startRebase
		merged  int64    // bytes written by rebases since the last ack
		// copied is closed when the background fetching of restored files has ended. The fetching ends
		// when all files are on the local disk and verified, when one file turns out to be damaged, or
		// when the list is being closed. The channel is nil if no file had to be fetched.
		copied  chan struct{}
		uploads uploads
	}
}

// entry is a run of the list.
type entry struct {
	run run.Run // immutable; its FirstAck is ignored in favour of firstAck below
	// base is the location of the store that has the run, if that store belongs to another job. It is
	// "" if the run is in ListOptions.Store.
	base  string
	local bool // the files are in ListOptions.Dir
	own   bool // this attempt has written the run; false for a restored run
	// copy is a local copy of a restored run, or nil. Merges read this copy, if there is one, instead
	// of the files in the checkpoint storage. List.setCopy assigns the field after the run has been
	// fetched or rewritten. List.preferLinks assigns it if the run belongs to another job.
	copy atomic.Pointer[entry]

	// The following fields are guarded by List.mu.
	//
	// The field cold has the run's files as the cold tier reads them. It is set once, when the cold
	// tier begins to read the run. From then on the cold tier is responsible for removing the local
	// files.
	cold []*coldFile
	left bool // the run has left the list
	// pinned is set while the run's fetched files have not all been downloaded and verified. Until
	// then the cold tier may have to read those files in the checkpoint storage. Acks must therefore
	// keep listing the run, or the coordinator would delete the files.
	pinned   bool
	stored   bool   // all files of the run are in the store, or the run is inline
	firstAck uint64 // the first checkpoint whose ack has listed the run, or 0
	// unverified is set for a restored run that an earlier attempt of this job has written, as long as
	// the run has been neither loaded nor verified. Such a run may be damaged, so the coordinator
	// keeps older checkpoints while an ack lists it.
	unverified bool
	lost       bool // the run is damaged in the store; see Backend.Repair

	// Guarded by List.change.
	places []place // where this list has uploaded each file, by the file's number
	acks   int     // number of acks that have listed the run; see packAcks
	// unrepaired is set only for a lost run that could not be repaired. It is the error with which the
	// most recent rewrite of the run has failed (see List.rewriteLost). The field triedAt is the time
	// of that failure.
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

// jobOf returns a hash of the location of a job's checkpoint folder. The hash is a part of the name
// of each run, so that different jobs never give their runs the same name.
func jobOf(s objstore.Store) string {
	sum := xxh3.HashString128(s.URL()).Bytes()
	return fmt.Sprintf("%x", sum[:6])
}

// Restore fills the list with the runs of a restored snapshot. The parameter from has the old
// lists, that is, the run lists of the subtasks that wrote the snapshot. Restore copies no file,
// and restricts each run to the key groups that this subtask takes over.
//
// After a rescale there may be several old lists. They have no keys in common, so their runs may be
// interleaved in any way that keeps the order within each old list. The next cuts are appended to
// the list, and only adjacent runs can be merged. Restore therefore puts the small runs last, so
// that those cuts are merged with small runs instead of large ones.
//
// To get this order, Restore gives each run a weight, which is the run's size plus the sizes of the
// newer runs in its old list. It then sorts by descending weight. An older run weighs at least as
// much as a newer run of the same old list, so the order within each old list is kept.
func (l *List) Restore(from []statebackend.Restored) error {
	entries, err := restoredRuns(from, l.o.Range)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.entries = append(l.mu.entries, entries...)
	return err
}

// restoredRuns builds the run list of a subtask from the restored run lists. It clips each run to
// the subtask's key groups (the parameter groups), and orders the runs as described at
// List.Restore.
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

// add writes c, which has the dirty entries of the bundles that are being evicted, to the local
// disk as an eviction run. It appends that run to the list, and the next snapshot uploads the run.
func (l *List) add(ctx context.Context, c *table.Cut) error {
	if c.Len() == 0 {
		return nil
	}
	l.spilled.Store(true)
	o := l.nextRun(0)
	// Write the run without fsync or compression, because the processing of records is blocked until
	// the write ends. Besides, an eviction run is usually merged into another run before any snapshot
	// lists it.
	o.Unsynced, o.Compression = true, run.NoCompression
	e, err := write(ctx, o, func(w *run.Writer) error { return c.Encode(w) })
	if err != nil {
		return fmt.Errorf("write an eviction run: %w", err)
	}
	if l.append(e) >= planEvery {
		// Eviction runs must be merged even in a job that takes no periodic checkpoints. Such a job can't
		// rely on Snapshot.Finish, which usually starts the rebases.
		l.startRebase()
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

// place adds e, the run of the snapshot s, to the run list, and marks s as durable. The run e
// replaces the runs in old, or is appended if old is empty. For an empty cut, e is nil. place also
// records in mu.cut the last run that the ack of s may list.
//
// The run list and the phase of s change together, while mu is held, so that Cuts.Resolve sees both
// changes or neither. That matters for keyed state whose value is a list, because the elements that
// were appended to such a value move from the table to the new run. If the cold tier read the new
// run while the table still had these elements, a read would return them twice. If the table
// dropped the elements before the cold tier read the new run, a read would miss them.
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

// endListing records that the preparation of the newest snapshot's ack has ended, which lifts a
// restriction on rebases. From List.place until endListing, a rebase must not merge runs from
// before the snapshot's barrier with runs from after the barrier.
func (l *List) endListing() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.listing = false
}

// listed returns the runs for the ack that is being prepared. It leaves out the eviction runs that
// follow the cut, because they have changes from after the barrier. If the ack listed them, a job
// that is restored from this checkpoint would replay the records after the barrier, and so apply
// those changes a second time.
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

// replaceLocked is like List.replace, but the caller must hold mu.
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

// removeLocal removes the local files of runs that have left the list. It skips the runs that the
// cold tier reads, because the cold tier removes their files itself. If a file can't be removed
// now, it is removed later, together with the list's folder.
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

// Close ends the list's background goroutines. It also closes the stores that the list has opened
// to read the runs of other jobs. Close does not remove the folder ListOptions.Dir, so the caller
// must remove it.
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
