package backend_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/objstore/storetest"
	"github.com/weirstream/weir/statebackend/run"
)

// disk is the local file system, on which any operation may fail. nil has no faults.
type disk struct {
	rate float64

	mu       sync.Mutex
	r        *rand.Rand
	injected int
}

func newDisk(seed uint64, rate float64) *disk {
	return &disk{rate: rate, r: rand.New(rand.NewPCG(seed, 4))}
}

func (d *disk) fs() run.FS {
	if d == nil {
		return nil
	}
	return errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		d.mu.Lock()
		defer d.mu.Unlock()
		if op.Kind == errorfs.OpFileClose || d.r.Float64() >= d.rate { // a file that is not closed is the test's leak
			return nil
		}
		d.injected++
		return fmt.Errorf("%w: operation %d on %s", errorfs.ErrInjected, op.Kind, op.Path)
	}))
}

// heal ends the faults and returns how many there were.
func (d *disk) heal() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rate = 0
	return d.injected
}

// injected reports whether a fault has caused err. Damaged bytes are reported as ErrCorrupt.
func (w *world) injected(err error) bool {
	return w.c.Faults > 0 && (errors.Is(err, errorfs.ErrInjected) || errors.Is(err, storetest.ErrInjected) || errors.Is(err, run.ErrCorrupt) || errors.Is(err, objstore.ErrUnknown))
}

// died notes that a fault has failed the state, which ends the attempt. Other errors fail the test.
func (w *world) died(err error) {
	if !w.injected(err) {
		w.t.Fatalf("the state has failed: %v", err)
	}
	w.dead = err
}

// restart starts new attempts until one survives its restore.
func (w *world) restart() {
	for w.dead != nil {
		w.stats.Died++
		w.dead = nil
		w.crash()
	}
}
