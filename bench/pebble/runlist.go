package main

import (
	"context"
	"fmt"
	"time"

	"github.com/weirstream/weir/statebackend"
	"github.com/weirstream/weir/statebackend/backend"
	"github.com/weirstream/weir/statebackend/objstore"
	"github.com/weirstream/weir/statebackend/table"
	"github.com/weirstream/weir/stream"
)

// These constants are those of taskmanager/task and taskmanager/exchange.
const (
	copySlice    = 4096
	maxCopying   = 5 * time.Millisecond
	prefetchStep = 8
)

const stateID = 1

// runList is Weir's backend pebble, driven as a subtask drives it.
type runList struct {
	valueTable
	workload workload
	store    objstore.Store
	attempt  int
	id       stream.CheckpointID
	last     statebackend.Result // of the last checkpoint; read only after finished has delivered

	backend  *backend.Backend
	turn     time.Time             // when the last turn began
	copying  statebackend.Snapshot // nil: none
	finished chan error            // gets the result of Finish; nil: it is not running
}

func (l *runList) open(dir string) (err error) {
	l.attempt++
	attempt := fmt.Sprint("e1.n", l.attempt)
	l.backend, err = backend.New(backend.Options{
		Table: table.Options{Range: stream.AllKeyGroups, KeyWidth: 8, Budget: l.workload.budget(), Fail: func(error) {}},
		Runs: backend.ListOptions{
			Dir: dir, Store: l.store, Attempt: attempt, Operator: "bench", Packer: backend.NewPacker(l.store, attempt, 1),
		},
		Cold: true,
	})
	if err != nil {
		return err
	}
	if err := l.declare(l.backend.Store()); err != nil || l.id == 0 {
		return err
	}
	from := statebackend.Restored{Range: stream.AllKeyGroups, Runs: l.last.Runs, Schemas: l.last.Schemas}
	return l.backend.Restore(context.Background(), []statebackend.Restored{from})
}

func (l *runList) process(first int, keys []uint64) error {
	for busy := l.advance(); l.backend.Full(); busy = l.advance() {
		if !busy {
			if err := l.wait(); err != nil {
				return err
			}
		}
	}
	return l.update(first, keys)
}

// advance does the backend's work of one turn, and starts writing a cut once it has been copied.
func (l *runList) advance() (busy bool) {
	s, now := l.backend.Store(), time.Now()
	limit := min(now.Sub(l.turn), maxCopying)
	l.turn = now
	s.SetTime(now.UnixMilli())
	if busy = l.backend.Advance(copySlice); l.copying == nil {
		return busy
	}
	copied := s.CopyFrozen(0)
	for !copied && time.Since(now) < limit {
		copied = s.CopyFrozen(copySlice)
	}
	if copied {
		snapshot, finished := l.copying, make(chan error, 1)
		l.copying, l.finished = nil, finished
		go func() {
			var err error
			l.last, err = snapshot.Finish(context.Background())
			finished <- err
		}()
	}
	return busy
}

// wait waits for Finish, if it is running.
func (l *runList) wait() (err error) {
	if l.finished != nil {
		err, l.finished = <-l.finished, nil
	}
	return err
}

func (l *runList) barrier() (err error) {
	l.id++
	l.copying, err = l.backend.Freeze(l.id)
	return err
}

func (l *runList) await() (objects []string, err error) {
	for l.copying != nil {
		l.advance()
	}
	if err := l.wait(); err != nil {
		return nil, err
	}
	if spilled := l.backend.Spilled(); spilled != l.workload.Beyond {
		return nil, fmt.Errorf("the budget of %d bytes does not suit this row (cold tier open: %v); use more keys", l.workload.budget(), spilled)
	}
	for _, r := range l.last.Runs {
		for _, f := range r.Files {
			objects = append(objects, f.Name)
		}
	}
	return objects, nil
}

func (l *runList) close() error {
	b := l.backend
	l.backend, l.valueTable = nil, valueTable{}
	return b.Close()
}
