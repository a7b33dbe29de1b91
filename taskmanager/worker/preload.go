package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/stream"
	"github.com/weirstream/weir/taskmanager/task"
)

// preloading is the execution of one Preload, outside the loop. It begins when the one before has
// returned.
type preloading struct {
	w         *Worker
	id        uint64
	filesOnly bool
	copies    bool
	reports   bool
	subtasks  []preloadedSubtask
	budget    int64 // for the table of each, in bytes

	ctx  context.Context
	end  context.CancelCauseFunc
	done chan struct{} // closed when its goroutine has returned
	// loading ends with ctx, or with interrupt, after which the files that have arrived stay.
	loading   context.Context
	interrupt context.CancelCauseFunc

	trimTo stream.CheckpointID // see Preload.no_slots; 0: the worker has slots
	noDisk []uint32            // see Preloaded.no_disk
	// downloads says that this Preload, or one that it continues, has lacked files. Otherwise the
	// preloaders have only links to files that were on the disk already. It may be read after done.
	downloads bool
}

type preloadedSubtask struct {
	id        job.SubtaskID
	preloader *backend.Preloader
	from      []statebackend.Restored
}

// The causes with which a preloading is ended.
var (
	errReplaced = errors.New("nothing waits for the preload any more") // it gets no response
	errDeployed = errors.New("subtasks were deployed before all files had arrived")
	errExpired  = errors.New("the leader has not continued the preload")
)

// endFilePreload ends p if it loads only files. p may be nil. A deployment rather waits for a table, which
// it would otherwise have to load itself.
func (p *preloading) endFilePreload(cause error) {
	if p != nil && p.filesOnly {
		p.end(cause)
	}
}

// preload makes the preloaders load the keyed state of the subtasks of m, and responds when they
// have loaded it.
func (w *Worker) preload(m *weirpb.Preload) {
	set := &w.preloaders
	if m.Copies {
		set = &w.copies
	}
	before := set.last
	if before != nil {
		before.end(errReplaced)
	}
	p := &preloading{w: w, id: m.Id, filesOnly: m.FilesOnly, copies: m.Copies, reports: m.ReportsProgress, done: make(chan struct{})}
	all, others, err := w.preloadersFor(set, m)
	if set.expiry != nil {
		set.expiry.Stop()
		set.expiry = nil
	}
	if err != nil {
		p.respond(err)
		w.expirePreloaders()
		return
	}
	for i, s := range m.Deployment.GetSubtasks() {
		var from []statebackend.Restored
		for _, o := range s.Operators { // there is at most one: the head of the chain
			from = task.KeyedState(o)
		}
		p.subtasks = append(p.subtasks, preloadedSubtask{subtaskOf(s.Subtask), all[i], from})
	}
	p.budget = w.backends.preloaderBudget(len(all))
	p.ctx, p.end = context.WithCancelCause(context.Background())
	p.loading, p.interrupt = context.WithCancelCause(p.ctx)
	set.last = p
	if !m.Copies { // their rounds are frequent, and no other worker writes their files here
		w.backends.cache.Refresh()
	} else if m.NoSlots {
		p.trimTo = stream.CheckpointID(m.Deployment.GetRestoredCheckpoint())
	}
	w.cleaning.Go(func() {
		defer close(p.done)
		if before != nil {
			<-before.done
			p.downloads = before.downloads && len(all) > 0
		}
		p.run(others)
	})
}

// run executes the Preload. others are the preloaders of the one before that it does not continue.
func (p *preloading) run(others []*backend.Preloader) {
	// Even a Preload that has been ended takes the files that it needs before the others drop them.
	err := p.each(func(s preloadedSubtask) error { return s.preloader.Prepare(context.Background(), s.from) })
	for _, s := range others {
		p.w.closePreloader(s)
	}
	if p.trimTo != 0 { // only workers with subtasks are told that a checkpoint has completed
		p.w.backends.cache.Trim(p.trimTo, false)
	}
	if err == nil {
		p.downloads = p.downloads || p.remaining() > 0 || p.copies && len(p.subtasks) > 0
		err = p.load()
	}
	for p.copies && errors.Is(err, errDiskFull) { // the remaining copies may fit
		err = p.load()
	}
	cause := context.Cause(p.loading)
	if context.Cause(p.ctx) == errReplaced {
		return
	}
	if err != nil && cause != nil {
		err = cause
	}
	if p.respond(err); p.filesOnly && p.downloads {
		p.watchDisk(err)
	}
}

// load preloads all subtasks. Meanwhile it reports the progress and watches the disk.
func (p *preloading) load() error {
	if err := errors.Join(context.Cause(p.loading), p.checkDisk()); err != nil {
		p.freeIfFull(err)
		return err
	}
	p.report()
	ctx, stop := context.WithCancel(p.loading)
	defer stop()
	loaded := make(chan error, 1)
	go func() {
		loaded <- p.each(func(s preloadedSubtask) error { return s.preloader.Preload(ctx, s.from, p.budget) })
	}()
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	for {
		select {
		case err := <-loaded:
			if err != nil {
				p.freeIfFull(p.checkDisk())
			}
			return err
		case <-tick.C:
			if err := p.checkDisk(); err != nil {
				stop()
				<-loaded
				p.freeIfFull(err)
				return err
			}
			p.report()
		}
	}
}

// each calls f for all subtasks at the same time. It converts a panic into an error, because the
// program's codecs and conversions run in a preloader.
func (p *preloading) each(f func(preloadedSubtask) error) error {
	errs := make([]error, len(p.subtasks))
	var wg sync.WaitGroup
	for i, s := range p.subtasks {
		wg.Go(func() {
			defer func() {
				if v := recover(); v != nil {
					errs[i] = fmt.Errorf("subtask %v: panic while keyed state was being read: %v", s.id, v)
				}
			}()
			if err := f(s); err != nil {
				errs[i] = fmt.Errorf("subtask %v: %w", s.id, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// remaining returns the bytes that are still to be downloaded.
func (p *preloading) remaining() (bytes int64) {
	for _, s := range p.subtasks {
		bytes += max(0, s.preloader.Remaining())
	}
	return bytes
}

// report sends the progress. It includes the indexes that are still to be read, which may take longer than
// the JobManager waits for a number that does not change.
func (p *preloading) report() {
	if !p.reports {
		return
	}
	bytes := p.remaining()
	for _, s := range p.subtasks {
		bytes += max(0, s.preloader.Unread())
	}
	m := &weirpb.PreloadProgress{Id: p.id, RemainingBytes: uint64(bytes)}
	p.w.reporter(0).send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_PreloadProgress{PreloadProgress: m}})
}

func (p *preloading) respond(err error) {
	r := &weirpb.Preloaded{Id: p.id, NoDisk: slices.Clone(p.noDisk)}
	if err != nil {
		r.Failure = err.Error()
		r.Cause = task.CauseOf(err, p.w.localDirs())
	}
	p.w.reporter(0).send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Preloaded{Preloaded: r}})
}
