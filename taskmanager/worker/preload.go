package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weirstream/weir/internal/host"
	"github.com/weirstream/weir/internal/job"
	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/taskmanager/task"
)

// preloading is the execution of one Preload, outside the loop. It begins when the one before has
// returned.
type preloading struct {
	w         *Worker
	id        uint64
	filesOnly bool
	reports   bool
	subtasks  []preloadedSubtask
	budget    int64 // for the table of each, in bytes

	ctx  context.Context
	end  context.CancelCauseFunc
	done chan struct{} // closed when its goroutine has returned
	// downloads says that this Preload, or one that it continues, has lacked files. Otherwise the
	// standbys hold only links to files that were on the disk already. It may be read after done.
	downloads bool
}

type preloadedSubtask struct {
	id      job.SubtaskID
	standby *backend.Standby
	from    []statebackend.Restored
}

// The causes with which a preloading is ended.
var (
	errReplaced = errors.New("nothing waits for the preload any more") // it gets no response
	errDeployed = errors.New("subtasks were deployed before all files had arrived")
	errExpired  = errors.New("the leader has not continued the preload")
)

// endFetching ends p if it loads only files. p may be nil. A deployment rather waits for a table, which
// it would otherwise have to load itself.
func (p *preloading) endFetching(cause error) {
	if p != nil && p.filesOnly {
		p.end(cause)
	}
}

// preload makes the standbys hold the keyed state of the subtasks of m, and responds when they do.
func (w *Worker) preload(m *weirpb.Preload) {
	before := w.standbys.last
	if before != nil {
		before.end(errReplaced)
	}
	p := &preloading{w: w, id: m.Id, filesOnly: m.FilesOnly, reports: m.ReportsProgress, done: make(chan struct{})}
	all, others, err := w.standbysFor(m)
	if w.standbys.expiry != nil {
		w.standbys.expiry.Stop()
		w.standbys.expiry = nil
	}
	if err != nil {
		p.respond(err)
		w.expireStandbys()
		return
	}
	for i, s := range m.Deployment.GetSubtasks() {
		var from []statebackend.Restored
		for _, o := range s.Operators { // there is at most one: the head of the chain
			from = task.KeyedState(o)
		}
		p.subtasks = append(p.subtasks, preloadedSubtask{subtaskOf(s.Subtask), all[i], from})
	}
	p.budget = w.backends.standbyBudget(len(all))
	p.ctx, p.end = context.WithCancelCause(context.Background())
	w.standbys.last = p
	w.backends.cache.Refresh()
	w.cleaning.Go(func() {
		defer close(p.done)
		if before != nil {
			<-before.done
			p.downloads = before.downloads && len(all) > 0
		}
		p.run(others)
	})
}

// run executes the Preload. others are the standbys of the one before that it does not continue.
func (p *preloading) run(others []*backend.Standby) {
	// Even a Preload that has been ended takes the files that it needs before the others drop them.
	err := p.each(func(s preloadedSubtask) error { return s.standby.Prepare(context.Background(), s.from) })
	for _, s := range others {
		p.w.closeStandby(s)
	}
	if err == nil {
		p.downloads = p.downloads || p.remaining() > 0
		err = p.load()
	}
	cause := context.Cause(p.ctx)
	if cause == errReplaced {
		return
	}
	if err != nil && cause != nil {
		err = cause
	}
	if p.respond(err); p.filesOnly && p.downloads {
		p.watchDisk()
	}
}

// load preloads all subtasks. Meanwhile it reports the progress and watches the disk.
func (p *preloading) load() error {
	if err := errors.Join(context.Cause(p.ctx), p.checkDisk()); err != nil {
		p.freeIfFull(err)
		return err
	}
	p.report()
	ctx, stop := context.WithCancel(p.ctx)
	defer stop()
	loaded := make(chan error, 1)
	go func() {
		loaded <- p.each(func(s preloadedSubtask) error { return s.standby.Preload(ctx, s.from, p.budget) })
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
// program's codecs and conversions run in a standby.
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
		bytes += max(0, s.standby.Remaining())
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
		bytes += max(0, s.standby.Unread())
	}
	m := &weirpb.PreloadProgress{Id: p.id, RemainingBytes: uint64(bytes)}
	p.w.reporter(0).send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_PreloadProgress{PreloadProgress: m}})
}

func (p *preloading) respond(err error) {
	r := &weirpb.Preloaded{Id: p.id}
	if err != nil {
		r.Failure = err.Error()
		r.Cause = task.CauseOf(err, p.w.localDirs())
	}
	p.w.reporter(0).send(&weirpb.FromSubtasks{Event: &weirpb.FromSubtasks_Preloaded{Preloaded: r}})
}

// errDiskFull says that preloaded files would take room that running subtasks may need.
var errDiskFull = errors.New("less than a tenth of the disk would be free")

// checkDisk returns errDiskFull if the downloads would make the disk nearly full. That holds only for a
// Preload of files, without which the job can still move. A blue/green upgrade would fail.
func (p *preloading) checkDisk() error {
	bytes, dir := p.remaining(), p.w.cacheDir
	if !p.filesOnly || !p.downloads || !host.DiskWouldBeNearlyFull(dir, bytes) {
		return nil
	}
	// In a rolling restart the host still has the files of the subtasks that it has run before.
	if !host.DiskWouldBeNearlyFull(dir, bytes-p.w.backends.cache.Reclaimable()) {
		return nil
	}
	return fmt.Errorf("fetch %d MiB of keyed state to %s: %w", (bytes+1<<20-1)>>20, dir, errDiskFull)
}

// freeIfFull makes the standbys drop their files if err is errDiskFull.
func (p *preloading) freeIfFull(err error) {
	if !errors.Is(err, errDiskFull) {
		return
	}
	p.w.log.Warn("the preloaded files of keyed state are dropped", "cause", err)
	p.downloads = false
	// The only error is that of a standby that has been closed.
	_ = p.each(func(s preloadedSubtask) error { return s.standby.Prepare(context.Background(), nil) })
}

// watchDisk drops the files if the disk becomes nearly full before the next Preload or deployment.
func (p *preloading) watchDisk() {
	tick := time.NewTicker(reportInterval)
	defer tick.Stop()
	for p.downloads {
		select {
		case <-tick.C:
			p.freeIfFull(p.checkDisk())
		case <-p.ctx.Done():
			return
		}
	}
}
