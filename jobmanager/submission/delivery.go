package submission

import (
	"errors"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// checkDelivery refuses a job whose workers could not receive the state of its snapshot.
func (k *Submissions) checkDelivery(src *SnapshotSource, rec *metapb.JobRecord, g *job.Graph) error {
	settings, err := SettingsOfRecord(rec)
	if err != nil {
		return err
	}
	d := restore.Delivery{NoStore: settings.AllInline}
	if k.MaxSlots != nil {
		d.Slots = k.MaxSlots()
	}
	if err := d.Check(src.Metadata, g, src.Options(rec)); errors.Is(err, restore.ErrTooLarge) {
		return api.NewError(api.ErrIncompatible, "SNAPSHOT_INCOMPATIBLE", err.Error())
	}
	// Any other error means that the snapshot does not fit the program, which package statecheck
	// reports with more detail.
	return nil
}
