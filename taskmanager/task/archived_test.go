package task

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/weirstream/weir/proto/weirpb"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/stream"
)

// archivalStore is a store whose objects can't be read.
type archivalStore struct{ objstore.Store }

func (archivalStore) Open(context.Context, string) (objstore.Reader, error) {
	return nil, fmt.Errorf("the object is archived: %w", errors.ErrUnsupported)
}

// An archived run fails the job without a restart. The checkpoint does not count as damaged.
func TestArchivedRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, f, store := storedRig(t)
		r.deploy(0, nil)
		f.round()
		synctest.Wait()
		r.inject(1, stream.CheckpointBarrier)
		from := r.restoredFrom(1)
		r.stop()
		r.store = archivalStore{store}
		r.deploy(1, from)
		equal(t, "statuses", r.reports.of(r.task("count", 0)), "INITIALIZING", "FAILED")
		for _, s := range r.reports.statuses {
			if failed := s.State == weirpb.SubtaskStatus_STATE_FAILED; s.Fatal != failed || s.DamagedCheckpoint != 0 {
				t.Errorf("status %v", s)
			}
		}
		r.stop()
	})
}
