package rest

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/jobmanager/metrics"
	"github.com/weirstream/weir/jobmanager/rest/flink"
)

// handler serves a request. If it returns an error, the caller writes the error response.
type handler = func(s *Server, w http.ResponseWriter, r *http.Request) error

// jobsHandler returns a handler that responds with render applied to all jobs.
func jobsHandler(render func([]*api.Job, time.Time) any) handler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) error {
		jobs, err := s.opts.Cluster.Jobs(r.Context())
		if err != nil {
			return err
		}
		return s.writeOK(w, r, render(jobs, s.now()))
	}
}

// jobHandler returns a handler that responds with render applied to the job named in the path.
func jobHandler(render func(*api.Job, time.Time) any) handler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) error {
		j, err := s.findJob(r)
		if err != nil {
			return err
		}
		return s.writeOK(w, r, render(viewOf(r).job(j), s.now()))
	}
}

// vertexHandler returns a handler that responds with render applied to the vertex named in the
// path.
func vertexHandler(render func(*api.Vertex, time.Time) any) handler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) error {
		_, v, err := s.findVertex(r)
		if err != nil {
			return err
		}
		return s.writeOK(w, r, render(v, s.now()))
	}
}

// attemptHandler returns a handler that responds with render applied to the attempt named in the
// path. If the path has no attempt number, the subtask's current attempt is used.
func attemptHandler(render func(*api.Job, *api.Vertex, *api.Subtask, time.Time) any) handler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) error {
		j, v, err := s.findVertex(r)
		if err != nil {
			return err
		}
		index, err := pathNumber(r, "index")
		if err != nil {
			return err
		}
		if index >= len(v.Subtasks) {
			return api.NewError(api.ErrNotFound, "SUBTASK_NOT_FOUND",
				fmt.Sprintf("vertex %s has no subtask %d", r.PathValue("vertex"), index))
		}
		x := &v.Subtasks[index]
		if r.PathValue("attempt") != "" {
			n, err := pathNumber(r, "attempt")
			if err != nil {
				return err
			}
			if x = flink.FindAttempt(x, n); x == nil {
				return api.NewError(api.ErrNotFound, "ATTEMPT_NOT_FOUND",
					fmt.Sprintf("attempt %d of subtask %d is unknown or no longer kept", n, index))
			}
		}
		return s.writeOK(w, r, render(j, v, x, s.now()))
	}
}

// pathNumber parses the path parameter name as a non-negative integer.
func pathNumber(r *http.Request, name string) (int, error) {
	n, err := strconv.ParseUint(r.PathValue(name), 10, 31)
	if err != nil {
		return 0, api.NewError(api.ErrInvalid, "BAD_REQUEST",
			fmt.Sprintf("%s %.40q is not a non-negative integer", name, r.PathValue(name)))
	}
	return int(n), nil
}

// findVertex returns the job and the vertex named in the path of r. The vertex is given by its
// Flink id.
func (s *Server) findVertex(r *http.Request) (*api.Job, *api.Vertex, error) {
	id := r.PathValue("vertex")
	if job.ID(id).Validate() != nil {
		return nil, nil, api.NewError(api.ErrInvalid, "BAD_VERTEX_ID",
			fmt.Sprintf("vertex id %.80q does not have 32 hex digits", id))
	}
	j, err := s.findJob(r)
	if err != nil {
		return nil, nil, err
	}
	v := flink.FindVertex(j, id)
	if v == nil {
		return nil, nil, api.NewError(api.ErrNotFound, "VERTEX_NOT_FOUND",
			fmt.Sprintf("job %s has no vertex %s", j.ID, id))
	}
	return j, v, nil
}

// v1CheckpointDetails responds with a checkpoint and the stats of each vertex.
func (s *Server) v1CheckpointDetails(w http.ResponseWriter, r *http.Request) error {
	d, err := s.findCheckpoint(r)
	if err != nil {
		return err
	}
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, flink.CheckpointDetails(j, d))
}

// v1CheckpointVertex responds with the checkpoint stats of each subtask of one vertex.
func (s *Server) v1CheckpointVertex(w http.ResponseWriter, r *http.Request) error {
	_, v, err := s.findVertex(r)
	if err != nil {
		return err
	}
	d, err := s.findCheckpoint(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, flink.CheckpointVertex(v, d))
}

func (s *Server) v1CheckpointConfig(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	c, err := s.opts.Cluster.CheckpointConfig(r.Context(), id)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, flink.CheckpointConfig(c))
}

// v1Accumulators responds with the accumulators of a job. With ?includeSerializedValue=true it also
// includes them as serialized Java objects.
func (s *Server) v1Accumulators(w http.ResponseWriter, r *http.Request) error {
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, flink.JobAccumulators(j, r.URL.Query().Get("includeSerializedValue") == "true"))
}

// operationHandler returns a handler that responds with render applied to the operation named in
// the path.
func operationHandler(render func(*api.Operation) any) handler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) error {
		id, err := jobID(r)
		if err != nil {
			return err
		}
		o, err := s.opts.Cluster.Operation(r.Context(), id, r.PathValue("trigger"))
		if err != nil {
			return err
		}
		return s.writeOK(w, r, render(viewOf(r).operation(o)))
	}
}

func (s *Server) v1Disposal(w http.ResponseWriter, r *http.Request) error {
	o, err := s.opts.Cluster.Disposal(r.Context(), r.PathValue("trigger"))
	if err != nil {
		return err
	}
	return s.writeOK(w, r, flink.Operation(viewOf(r).operation(o)))
}

// defaultMaxExceptions is the default of the query parameter maxExceptions.
const defaultMaxExceptions = 20

// v1Exceptions responds with the failures of a job. It accepts ?maxExceptions=N and
// ?failureLabelFilter=KEY:VALUE.
func (s *Server) v1Exceptions(w http.ResponseWriter, r *http.Request) error {
	limit := uint64(defaultMaxExceptions)
	q := r.URL.Query()
	if text := q.Get("maxExceptions"); text != "" {
		var err error
		if limit, err = strconv.ParseUint(text, 10, 31); err != nil {
			return api.NewError(api.ErrInvalid, "BAD_REQUEST", fmt.Sprintf("maxExceptions=%.40q is not a number", text))
		}
	}
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, flink.Exceptions(j, int(limit), q.Get("failureLabelFilter") != ""))
}

func (s *Server) v1Config(w http.ResponseWriter, r *http.Request) error {
	return s.writeOK(w, r, flink.Dashboard(s.opts.Version, s.opts.Commit))
}

func (s *Server) v1Overview(w http.ResponseWriter, r *http.Request) error {
	o, err := s.opts.Cluster.Overview(r.Context())
	if err != nil {
		return err
	}
	o.FlinkVersion, o.FlinkCommit = s.opts.Version, s.opts.Commit
	return s.writeOK(w, r, flink.Overview(o))
}

// v1Settings responds with the settings of this JobManager. It also serves the routes that ask for
// the settings of a job's JobManager, because all jobs share one JobManager. v1Environment does the
// same for the environment.
func (s *Server) v1Settings(w http.ResponseWriter, r *http.Request) error {
	return s.writeOK(w, r, flink.Settings(s.opts.Settings))
}

func (s *Server) v1Environment(w http.ResponseWriter, r *http.Request) error {
	return s.writeOK(w, r, flink.Environment(s.build))
}

// requireJob wraps h so that it only runs if the job named in the path exists.
func requireJob(h handler) handler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) error {
		if _, err := s.findJob(r); err != nil {
			return err
		}
		return h(s, w, r)
	}
}

func (s *Server) v1TaskManagers(w http.ResponseWriter, r *http.Request) error {
	all, jobs, err := s.taskManagersAndJobs(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, flink.TaskManagers(all, jobs))
}

func (s *Server) v1TaskManager(w http.ResponseWriter, r *http.Request) error {
	all, jobs, err := s.taskManagersAndJobs(r)
	if err != nil {
		return err
	}
	id := r.PathValue("taskmanager")
	i := slices.IndexFunc(all, func(t api.TaskManager) bool { return t.ID == id })
	if i < 0 {
		return api.NewError(api.ErrNotFound, "TASKMANAGER_NOT_FOUND",
			fmt.Sprintf("no TaskManager %.80q is registered", id))
	}
	figures, err := s.opts.Cluster.TaskManagerMetrics(r.Context())
	if err != nil {
		return err
	}
	var known []metrics.Metric
	for _, f := range figures {
		if f.TaskManager == id {
			known = metrics.TaskManagerMetrics(f.Process)
		}
	}
	return s.writeOK(w, r, flink.TaskManager(&all[i], jobs, known))
}

func (s *Server) taskManagersAndJobs(r *http.Request) ([]api.TaskManager, []*api.Job, error) {
	all, err := s.opts.Cluster.TaskManagers(r.Context())
	if err != nil {
		return nil, nil, err
	}
	jobs, err := s.opts.Cluster.Jobs(r.Context())
	return all, jobs, err
}

func (s *Server) datasets(w http.ResponseWriter, r *http.Request) error {
	return s.writeOK(w, r, flink.Datasets())
}

// noDataset responds with 404 to any request for a data set, because Weir has none.
func (s *Server) noDataset(w http.ResponseWriter, r *http.Request) error {
	return api.NewError(api.ErrNotFound, "DATASET_NOT_FOUND",
		"there are no data sets: jobs of Weir do not keep intermediate results")
}

// shutDown refuses Flink's request to shut down the cluster, because a JobManager can't do that. A
// supervisor such as systemd or Kubernetes would restart the cluster's processes. And if the leader
// exited, a standby would take over its jobs.
func (s *Server) shutDown(w http.ResponseWriter, r *http.Request) error {
	return api.NewError(api.ErrConflict, "CLUSTER_NOT_STOPPED",
		"the cluster is not stopped by request: cancel its jobs, and stop its processes where they were started")
}

// clientHeartbeat accepts and ignores the heartbeat of a Flink client. Weir never cancels a job
// because its client has gone.
func (s *Server) clientHeartbeat(w http.ResponseWriter, r *http.Request) error {
	if _, err := jobID(r); err != nil {
		return err
	}
	s.writeJSON(w, r, http.StatusAccepted, struct{}{})
	return nil
}

// cancelByStop refuses a request to stop a job without a savepoint. Flink no longer supports that
// either, and responds with the same status 308.
func (s *Server) cancelByStop(w http.ResponseWriter, r *http.Request) error {
	if _, err := jobID(r); err != nil {
		return err
	}
	s.writeErrorStatus(w, r, http.StatusPermanentRedirect,
		api.NewError(api.ErrInvalid, "BAD_MODE",
			"a job is not stopped in this way: POST to /jobs/{id}/stop for a savepoint before it ends, or cancel it"))
	return nil
}

// putRequirements rescales a job to the parallelism in Flink's resource requirements. It responds
// once the rescale has been started, without waiting for it to finish.
func (s *Server) putRequirements(w http.ResponseWriter, r *http.Request) error {
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	all := map[string]flink.Requirement{}
	if err := readJSON(r, &all); err != nil {
		return err
	}
	if len(all) == 0 {
		return api.NewError(api.ErrInvalid, "BAD_REQUEST", "the body names no vertex")
	}
	o, err := s.opts.Cluster.Overview(r.Context())
	if err != nil {
		return err
	}
	q, err := flink.Rescale(j, all, j.Parallelism+o.SlotsAvailable)
	if err != nil {
		return err
	}
	if _, err := s.opts.Cluster.Rescale(r.Context(), job.ID(j.ID), q); err != nil {
		return err
	}
	return s.writeOK(w, r, struct{}{})
}

func (s *Server) v1Rescale(w http.ResponseWriter, r *http.Request) error {
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	details := flink.RescaleDetails(j, r.PathValue("rescale"))
	if details == nil {
		return api.NewError(api.ErrNotFound, "RESCALE_NOT_FOUND",
			fmt.Sprintf("rescale %.80q is unknown or no longer kept", r.PathValue("rescale")))
	}
	return s.writeOK(w, r, details)
}
