package jobmaster_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirstream/weir"
	"github.com/weirstream/weir/connectors/generator"
	"github.com/weirstream/weir/internal/cluster/config"
)

// flaky fails at its next record when the flag is set.
type flaky struct{ fails atomic.Bool }

func (f *flaky) NewWriter(*weir.Setup) (weir.Writer[uint64], error) { return f, nil }

func (f *flaky) Write(uint64) error {
	if f.fails.Swap(false) {
		return errors.New("the server is unavailable")
	}
	return nil
}

// TestBackoffAfterRecovery checks that the checkpoints of a real job reset the delay of its restarts,
// unless the user has given a threshold.
func TestBackoffAfterRecovery(t *testing.T) {
	for want, settings := range map[int]map[string]string{3: nil, 1: {config.RestartReset.Key: "1 h"}} {
		inWorld(t, func(w *world) {
			sink := new(flaky)
			j := w.submit(func(env *weir.Env) error {
				env.From("in", generator.Range(1<<30, weir.Self[uint64], generator.Rate(5)), weir.Parallelism(1)).
					To("out", sink, weir.Parallelism(1))
				return nil
			}, settings, nil)
			for n := range 3 {
				<-time.After(65 * time.Second) // virtual time
				sink.fails.Store(true)
				w.until("a restart", func() bool { return j.view().Restarts > n })
			}
			if got := w.logged("restart_in=1s "); got != want {
				t.Errorf("with %v, %d restarts had the initial delay, want %d", settings, got, want)
			}
		})
	}
}
