package snapshot

import (
	"context"
	"sync"
)

// Parallel calls f for 0 … n−1 from several goroutines and returns the first error. After
// an error it makes no further calls.
func Parallel(ctx context.Context, n int, f func(i int) error) error {
	var (
		mu    sync.Mutex
		next  int
		first error
		wg    sync.WaitGroup
	)
	take := func() int {
		mu.Lock()
		defer mu.Unlock()
		if first == nil {
			first = context.Cause(ctx)
		}
		if first != nil || next == n {
			return -1
		}
		next++
		return next - 1
	}
	for range min(n, cores()) {
		wg.Go(func() {
			for i := take(); i >= 0; i = take() {
				if err := f(i); err != nil {
					mu.Lock()
					if first == nil {
						first = err
					}
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return first
}
