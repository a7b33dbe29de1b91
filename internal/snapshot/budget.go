package snapshot

import (
	"context"
	"runtime"
	"sync"

	"golang.org/x/sync/semaphore"
)

const (
	// budgetMemory is the memory of all copies that share a Budget, in bytes. With its garbage it fits
	// into a JobManager of 1 GiB.
	budgetMemory = 256 << 20
	// taskMemory is what the tasks of one copy may reserve, and aheadMemory what they may borrow to
	// read further ahead. They leave room, so that a large savepoint does not hold up another job's.
	taskMemory, aheadMemory = 96 << 20, 32 << 20
	// maxRequests limits the concurrent reads of one copy, and its tasks. It is the number of
	// connections to S3 that are kept open.
	maxRequests = 64
	// uploadBuffer is how much of an object the writer of a remote store buffers, in bytes.
	uploadBuffer = 8 << 20
	// maxUploads is the number of large files that are uploaded at a time.
	maxUploads = 8
)

// Budget bounds the memory and the temporary files of the copies that share it. They are served in
// the order in which they ask.
type Budget struct {
	memory  *semaphore.Weighted // bytes that tasks have reserved or borrowed
	uploads *semaphore.Weighted // bytes in the buffers of uploads of temporary files
}

// NewBudget returns a budget of 256 MiB.
func NewBudget() *Budget {
	return &Budget{memory: semaphore.NewWeighted(budgetMemory), uploads: semaphore.NewWeighted(maxUploads * uploadBuffer)}
}

// task is the merge of a subtask's runs, or the copy of a file.
type task struct {
	memory int64 // bytes with which it can finish, so that it never waits for more
	run    func() error
}

// scheduler runs the tasks of one copy. A task holds a core, except while it waits for a store, and
// a free core starts the next task. So a slower store gets more concurrent tasks.
type scheduler struct {
	budget             *Budget
	reserved, borrowed *semaphore.Weighted // this copy's parts of budget.memory
	requests           *semaphore.Weighted
	cores              chan struct{} // has an element for each task that computes
}

func newScheduler(b *Budget, cores int) *scheduler {
	return &scheduler{
		budget:   b,
		reserved: semaphore.NewWeighted(taskMemory),
		borrowed: semaphore.NewWeighted(aheadMemory),
		requests: semaphore.NewWeighted(maxRequests),
		cores:    make(chan struct{}, cores),
	}
}

// cores returns the number of goroutines that should compute at a time.
func cores() int { return max(2, runtime.GOMAXPROCS(0)) }

// run runs the tasks at low priority and returns the first error, after which it starts no more.
func (s *scheduler) run(ctx context.Context, tasks []task) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	call := LowPriority(func(i int) error { return tasks[i].run() })
	var wg sync.WaitGroup
	for i, t := range tasks {
		memory := min(max(t.memory, taskMemory/maxRequests), budgetMemory)
		share := min(memory, taskMemory) // a larger task runs alone
		if s.reserved.Acquire(ctx, share) != nil || s.budget.memory.Acquire(ctx, memory) != nil {
			break
		}
		s.cores <- struct{}{}
		wg.Go(func() {
			if ctx.Err() == nil {
				if err := call(i); err != nil {
					fail(err)
				}
			}
			<-s.cores
			s.budget.memory.Release(memory)
			s.reserved.Release(share)
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// idle frees the core of the calling task during wait. s is nil for a caller that is no task.
func (s *scheduler) idle(wait func()) {
	if s != nil {
		<-s.cores
		defer func() { s.cores <- struct{}{} }()
	}
	wait()
}

// await waits in a task until done is closed.
func (s *scheduler) await(done <-chan struct{}) {
	if !isClosed(done) {
		s.idle(func() { <-done })
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// borrow takes n bytes if they are free and no task of any copy waits for memory.
func (s *scheduler) borrow(n int64) bool {
	if !s.borrowed.TryAcquire(n) {
		return false
	}
	if !s.budget.memory.TryAcquire(n) {
		s.borrowed.Release(n)
		return false
	}
	return true
}

// repay returns borrowed bytes.
func (s *scheduler) repay(n int64) {
	s.budget.memory.Release(n)
	s.borrowed.Release(n)
}

// request is a read of a store in another goroutine.
type request struct {
	done chan struct{}
	err  error // valid once done is closed
}

// start calls read in a goroutine, as one of at most maxRequests.
func (s *scheduler) start(ctx context.Context, read func() error) *request {
	r := &request{done: make(chan struct{})}
	go func() {
		defer close(r.done)
		if r.err = s.requests.Acquire(ctx, 1); r.err == nil {
			r.err = read()
			s.requests.Release(1)
		}
	}()
	return r
}
