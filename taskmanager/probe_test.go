package taskmanager

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirstream/weir/proto/weirpb"
)

// TestHangingProbe checks that requests end although their probe hangs, and that they share it.
func TestHangingProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started atomic.Int64
		back := make(chan struct{})
		tm := &TaskManager{cfg: Config{ProbeStore: func(context.Context, *weirpb.ProbeStore) error {
			started.Add(1)
			<-back
			return nil
		}}}
		probe := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return tm.probeWriter(&weirpb.ProbeStore{Folder: "/mnt/job"})(ctx, nil)
		}
		for range 3 {
			if err := probe(); err != ErrNoProbe || started.Load() != 1 {
				t.Errorf("%d probes have started: %v", started.Load(), err)
			}
		}
		close(back)
		synctest.Wait()
		if err := probe(); err != nil || started.Load() != 2 {
			t.Errorf("after the mount is back, %d probes have started: %v", started.Load(), err)
		}
	})
}

// TestProbeReportsStalledWorker checks that a hanging call of the job's worker fails the probe, and that
// a series of slow calls does not.
func TestProbeReportsStalledWorker(t *testing.T) {
	w := &worker{start: &weirpb.StartWorker{JobId: "job"}, phase: workerReady}
	tm := &TaskManager{workers: map[uint64]*worker{1: w}}
	tm.cfg.ProbeStore = func(context.Context, *weirpb.ProbeStore) error { return nil }
	for _, c := range []struct {
		job        string
		heartbeats []string
		fails      bool
	}{
		{"job", []string{"", "hangs"}, true},
		{"another", nil, false},
		{"job", []string{"", "hangs"}, false},
		{"job", []string{"hangs"}, true},
	} {
		for _, stalled := range c.heartbeats {
			w.storeStall.observe(stalled)
		}
		if err := tm.probeWriter(&weirpb.ProbeStore{JobId: c.job})(t.Context(), nil); (err != nil) != c.fails {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
