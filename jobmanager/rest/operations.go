package rest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
)

// readJSON decodes a small JSON body. As in Flink, an empty body is a request with all defaults.
func readJSON(r *http.Request, into any) error {
	err := json.NewDecoder(r.Body).Decode(into)
	if errors.Is(err, io.EOF) {
		return nil
	}
	if big := (*http.MaxBytesError)(nil); errors.As(err, &big) {
		return err
	}
	if err != nil {
		return api.NewError(api.ErrInvalid, "BAD_REQUEST", fmt.Sprintf("the body is not what was expected: %v", err))
	}
	return nil
}

// startOperation decodes a request of type R, passes it to start, and responds with the trigger id.
func startOperation[R any](
	s *Server, w http.ResponseWriter, r *http.Request, start func(id job.ID, request R) (string, error),
) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	var request R
	if err := readJSON(r, &request); err != nil {
		return err
	}
	trigger, err := start(id, request)
	if err != nil {
		return err
	}
	s.writeJSON(w, r, acceptedStatus(r), api.Triggered{RequestID: trigger})
	return nil
}

// acceptedStatus returns the status code of the response to a request that has started an
// operation. It is normally 202. Below /v1 it is 200 for a rescale or a savepoint disposal, as in
// Flink.
func acceptedStatus(r *http.Request) int {
	if isV1(r) && (strings.HasSuffix(r.URL.Path, "/rescaling") || strings.HasSuffix(r.URL.Path, "/savepoint-disposal")) {
		return http.StatusOK
	}
	return http.StatusAccepted
}

func (s *Server) savepoint(w http.ResponseWriter, r *http.Request) error {
	return startOperation(s, w, r, func(id job.ID, q api.SavepointRequest) (string, error) {
		if err := s.checkFolderAccess(r, q.TargetDirectory); err != nil {
			return "", err
		}
		return s.opts.Cluster.Savepoint(r.Context(), id, q)
	})
}

func (s *Server) stop(w http.ResponseWriter, r *http.Request) error {
	return startOperation(s, w, r, func(id job.ID, q api.StopRequest) (string, error) {
		if err := s.checkFolderAccess(r, q.TargetDirectory); err != nil {
			return "", err
		}
		return s.opts.Cluster.Stop(r.Context(), id, q)
	})
}

func (s *Server) checkpoint(w http.ResponseWriter, r *http.Request) error {
	return startOperation(s, w, r, func(id job.ID, q api.CheckpointRequest) (string, error) {
		return s.opts.Cluster.Checkpoint(r.Context(), id, q)
	})
}

// rescale starts a rescale. Flink's query parameter parallelism overrides the value in the body.
func (s *Server) rescale(w http.ResponseWriter, r *http.Request) error {
	return startOperation(s, w, r, func(id job.ID, q api.RescaleRequest) (string, error) {
		if p := r.URL.Query().Get("parallelism"); p != "" {
			n, err := strconv.Atoi(p)
			if err != nil {
				return "", api.NewError(api.ErrInvalid, "BAD_PARALLELISM",
					fmt.Sprintf("parallelism %q is not a number", p))
			}
			q.Parallelism = n
		}
		return s.opts.Cluster.Rescale(r.Context(), id, q)
	})
}

// operation responds with the status of a job's operation.
func (s *Server) operation(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	o, err := s.opts.Cluster.Operation(r.Context(), id, r.PathValue("trigger"))
	if err != nil {
		return err
	}
	return s.writeOK(w, r, o)
}

// withdraw gives up the operation that the path names, or those of its kind that are in progress.
func (s *Server) withdraw(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	triggers := []string{r.PathValue("trigger")}
	if triggers[0] == "" {
		triggers, err = s.opts.Cluster.WithdrawAll(r.Context(), id, strings.HasSuffix(r.URL.Path, "/stop"))
	} else {
		err = s.opts.Cluster.Withdraw(r.Context(), id, triggers[0])
	}
	if err != nil {
		return err
	}
	return s.writeOK(w, r, api.Withdrawn{RequestIDs: append([]string{}, triggers...)})
}

func (s *Server) dispose(w http.ResponseWriter, r *http.Request) error {
	var q api.DisposalRequest
	if err := readJSON(r, &q); err != nil {
		return err
	}
	if err := s.checkFolderAccess(r, q.Path); err != nil {
		return err
	}
	trigger, err := s.opts.Cluster.Dispose(r.Context(), q)
	if err != nil {
		return err
	}
	s.writeJSON(w, r, acceptedStatus(r), api.Triggered{RequestID: trigger})
	return nil
}

func (s *Server) disposal(w http.ResponseWriter, r *http.Request) error {
	o, err := s.opts.Cluster.Disposal(r.Context(), r.PathValue("trigger"))
	if err != nil {
		return err
	}
	return s.writeOK(w, r, o)
}

func (s *Server) checkpointConfig(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	c, err := s.opts.Cluster.CheckpointConfig(r.Context(), id)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, c)
}

// findCheckpoint returns the details of the checkpoint named in the path of r.
func (s *Server) findCheckpoint(r *http.Request) (*api.CheckpointDetails, error) {
	id, err := jobID(r)
	if err != nil {
		return nil, err
	}
	n, err := strconv.ParseUint(r.PathValue("checkpoint"), 10, 64)
	if err != nil {
		return nil, api.NewError(api.ErrInvalid, "BAD_CHECKPOINT_ID",
			fmt.Sprintf("checkpoint id %.80q is not a number", r.PathValue("checkpoint")))
	}
	return s.opts.Cluster.CheckpointDetails(r.Context(), id, n)
}

func (s *Server) checkpointDescribe(w http.ResponseWriter, r *http.Request) error {
	d, err := s.findCheckpoint(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, d)
}
