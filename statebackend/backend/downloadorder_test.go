package backend

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/statebackend/run"
)

// TestDownloadOrder: files get their turn by the size of their runs, and one that is cancelled holds up no other.
func TestDownloadOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var o downloadOrder
		var turns []int64
		of := func(bytes int64) *fetch {
			f := &fetch{part: run.Part{Run: run.Run{Bytes: bytes}}}
			o.join(f)
			return f
		}
		first := of(1)
		cancelled, cancel := context.WithCancel(t.Context())
		for _, bytes := range []int64{40, 10, 30, 20} {
			f, ctx := of(bytes), t.Context()
			if bytes == 20 {
				ctx = cancelled
			}
			go func() {
				if o.await(ctx, f) {
					turns = append(turns, bytes)
				}
				o.leave(f)
			}()
		}
		cancel()
		synctest.Wait()
		o.leave(first)
		if synctest.Wait(); !slices.Equal(turns, []int64{10, 30, 40}) {
			t.Errorf("the turns were %v", turns)
		}
	})
}
