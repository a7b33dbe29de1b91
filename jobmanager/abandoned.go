package jobmanager

import (
	"errors"
	"slices"
	"time"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/statebackend/objstore"
)

// abandonedInterval is the pause between two searches for the temporary files of killed processes.
const abandonedInterval = time.Hour

// sweepAbandoned removes the temporary files that killed processes have left in the storage folder and
// in the checkpoint folders of jobs, and schedules itself again.
func (d *Dispatcher) sweepAbandoned() {
	storage := d.manager.storage()
	var folders []string
	for _, m := range d.jobTable.masters() {
		folders = append(folders, m.CheckpointFolder())
	}
	for _, j := range d.idleUsers().Jobs {
		folders = append(folders, j.Folder)
	}
	folders = slices.DeleteFunc(folders, func(folder string) bool {
		_, covered := ha.Below(folder, objstore.Join(storage, "checkpoints"))
		return covered
	})
	for _, name := range []string{"checkpoints", "events", "ha", "objects"} {
		folders = append(folders, objstore.Join(storage, name))
	}
	go func() { // the end of the term must not wait for a stalled storage
		err := objstore.SweepFolder(d.ctx, storage)
		for _, folder := range folders {
			if d.ownsFolder(folder) {
				err = errors.Join(err, objstore.SweepTree(d.ctx, folder))
			}
		}
		d.post(func(d *Dispatcher) {
			if err != nil {
				d.log.Warn("some temporary files of killed processes were not removed; the next sweep tries again", "cause", err)
			}
			d.loop.After(abandonedInterval, (*Dispatcher).sweepAbandoned)
		})
	}()
}
