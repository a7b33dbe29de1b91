package submission

import (
	"context"
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/snapshot"
	"github.com/weirstream/weir/jobmanager/retention"
	"github.com/weirstream/weir/statebackend/objstore"
)

// checkSchedule returns an error if the settings ask for scheduled savepoints that can't be taken.
func (s Settings) checkSchedule() error {
	if s.SavepointInterval == 0 || s.SavepointDir != "" {
		return nil
	}
	return api.NewError(api.ErrInvalid, "NO_SAVEPOINT_DIR",
		fmt.Sprintf("%s is %s, but scheduled savepoints have no folder: %s is not set", config.SavepointInterval.Key,
			config.FormatDuration(s.SavepointInterval), config.SavepointDir.Key),
		advice.SetSavepointFolder().String())
}

// SnapshotID returns the id (metapb.CheckpointMetadata.ID) of the snapshot in folder.
func SnapshotID(ctx context.Context, folder string) (string, error) {
	s, err := readFiles(ctx, folder)
	if err == nil && s.Status != retention.Intact {
		err = objstore.ErrNotFound
	}
	if err != nil {
		return "", fmt.Errorf("read the metadata of %s: %w", folder, err)
	}
	return s.ID, nil
}

// DeleteUnfinished deletes what a failed copy has left in the folder of a savepoint.
func DeleteUnfinished(ctx context.Context, folder string) error {
	return snapshot.DeleteUnfinished(ctx, folder)
}
