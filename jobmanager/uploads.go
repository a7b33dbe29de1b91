package jobmanager

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/proto/metapb"
)

// A job binary can be uploaded first and run later. The upload's metadata is kept in the HA store
// and its content in the object store, like the binary of a submitted job, so both survive a change
// of leader.

// maxUploads limits the number of uploaded binaries, each of which has tens of megabytes.
const maxUploads = 100

// maxUploadName limits the file name of an upload, in bytes. The name is part of the upload's id,
// which appears in URLs and HA keys.
const maxUploadName = 200

func (d *Dispatcher) loadUploads(ctx context.Context) error {
	all, err := d.jobs.Uploads(ctx)
	d.uploads = map[string]*metapb.Upload{}
	for _, u := range all {
		d.uploads[u.Id] = u
	}
	return err
}

// checkUploadLimit returns an error if the cluster already has maxUploads uploads.
func (d *Dispatcher) checkUploadLimit() error {
	if len(d.uploads) < maxUploads {
		return nil
	}
	return api.NewError(api.ErrConflict, "TOO_MANY_UPLOADS",
		fmt.Sprintf("%d binaries are uploaded, more are not kept; delete some first", maxUploads),
		"GET /jars lists them, DELETE /jars/ID deletes one")
}

// persistUpload persists the metadata of an upload whose content is already stored, and then calls
// respond.
func (d *Dispatcher) persistUpload(u *metapb.Upload, respond func(error)) {
	if err := d.checkUploadLimit(); err != nil {
		respond(err)
		return
	}
	d.uploads[u.Id] = u
	d.loop.Go("persist upload", func(ctx context.Context) event {
		err := ha.UntilKnown(ctx, func() error { return d.jobs.PutUpload(ctx, u) })
		return func(d *Dispatcher) {
			if err != nil {
				delete(d.uploads, u.Id)
			}
			d.finishUploadChange(err, respond)
		}
	})
}

// deleteUpload deletes an upload and then calls respond. It deletes the content first, because the
// metadata holds the only reference to it.
func (d *Dispatcher) deleteUpload(u *metapb.Upload, respond func(error)) {
	delete(d.uploads, u.Id)
	// A job that could not be started might need this binary, so keep it if there is such a job.
	if len(d.jobTable.activeIn(jobBroken)) == 0 {
		if err := d.removeObject(u.Sha256); err != nil {
			d.uploads[u.Id] = u
			respond(err)
			return
		}
	}
	d.loop.Go("forget upload", func(ctx context.Context) event {
		err := ha.UntilKnown(ctx, func() error { return d.jobs.DeleteUpload(ctx, u.Id) })
		return func(d *Dispatcher) {
			if err != nil {
				d.uploads[u.Id] = u
			}
			d.finishUploadChange(err, respond)
		}
	})
}

func (d *Dispatcher) finishUploadChange(err error, respond func(error)) {
	if errors.Is(err, ha.ErrFenced) {
		d.leadershipLost()
	}
	respond(err)
}
