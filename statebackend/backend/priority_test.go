package backend

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// TestCopiesGiveWay: the requests of standby copies wait for restores and for the fetch of a move, and only
// a few of them run beside the uploads and reads of subtasks.
func TestCopiesGiveWay(t *testing.T) {
	const requests = 6
	hold := func(tokens chan struct{}) (end func()) {
		tokens <- struct{}{}
		return func() { <-tokens }
	}
	for name, tc := range map[string]struct {
		begin func(*Cache) (end func())
		want  int32
	}{
		"nothing": {func(*Cache) func() { return func() {} }, requests},
		"restore": {func(c *Cache) func() { return hold(c.downloads) }, 0},
		"move":    {func(c *Cache) func() { return hold(c.preloads) }, 0},
		"upload":  {(*Cache).beginUpload, besideSubtasks},
		"read":    {func(c *Cache) func() { return hold(c.prefetches) }, besideSubtasks},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, answer := NewCache(""), make(chan struct{})
			var begun atomic.Int32
			var wg sync.WaitGroup
			end := tc.begin(c)
			for range requests {
				wg.Go(func() {
					_, _ = c.inBackground(t.Context(), func() (int, error) {
						begun.Add(1)
						<-answer
						return 0, nil
					})
				})
			}
			if synctest.Wait(); begun.Load() != tc.want {
				t.Errorf("beside %s %d requests are in flight, want %d", name, begun.Load(), tc.want)
			}
			end()
			close(answer)
			if wg.Wait(); begun.Load() != requests {
				t.Errorf("after %s only %d requests were made", name, begun.Load())
			}
		})
	}
}
