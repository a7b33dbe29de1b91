package jobmanager

import (
	"errors"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/base/advice"
)

// API implements rest.Cluster, the interface through which the REST server uses the JobManager. Its
// methods are in the files api_*.go.
type API struct{ m *JobManager }

// API returns the JobManager's implementation of rest.Cluster.
func (m *JobManager) API() API { return API{m} }

// apiError converts the errors of this package to an api.Error, whose kind and code determine the
// HTTP status and the CLI's exit code. Other errors are returned unchanged.
func apiError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrNotLeader), errors.Is(err, ha.ErrFenced):
		return api.NewError(api.ErrUnavailable, "NO_LEADER", "this JobManager has stopped leading",
			"try again in a moment")
	case errors.Is(err, ErrNoJob):
		return api.NewError(api.ErrNotFound, "JOB_NOT_FOUND", err.Error(), advice.ListAll().String())
	case errors.Is(err, ErrNotYet):
		return api.NewError(api.ErrUnavailable, "JOB_NOT_READY", err.Error(),
			"check that the store is reachable, or that its file system is mounted")
	case errors.Is(err, ErrUnreadable):
		return api.NewError(api.ErrConflict, "JOB_UNREADABLE", err.Error(),
			"run the version of weir that accepted the job")
	case errors.Is(err, ErrRunning):
		return api.NewError(api.ErrConflict, "OPERATION_RUNNING", err.Error(),
			advice.List().For("wait for the operation to end, or give a stop up with --withdraw; to see the job's state").String())
	case errors.Is(err, ErrEnded):
		return api.NewError(api.ErrConflict, "JOB_ENDED", err.Error())
	case errors.Is(err, ha.ErrConflict):
		return api.NewError(api.ErrConflict, "JOB_ID_USED",
			"this id belongs to a job that has expired from the history; submit the job with a new id")
	case errors.Is(err, ErrRefused):
		return api.NewError(api.ErrInvalid, "JOB_REFUSED", err.Error())
	}
	return err
}
