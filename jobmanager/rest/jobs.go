package rest

import (
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
)

// defaultEventLimit is the default of the query parameter limit.
const defaultEventLimit = 1000

// events responds with the events in a job's history. It accepts ?after=SEQ and ?limit=N.
func (s *Server) events(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	after, limit := uint64(0), uint64(defaultEventLimit)
	for name, to := range map[string]*uint64{"after": &after, "limit": &limit} {
		if text := r.URL.Query().Get(name); text != "" {
			if *to, err = strconv.ParseUint(text, 10, 31); err != nil {
				return api.NewError(api.ErrInvalid, "BAD_REQUEST", fmt.Sprintf("%s=%.40q is not a number", name, text))
			}
		}
	}
	e, err := s.opts.Cluster.Events(r.Context(), id, after, int(limit))
	if err != nil {
		return err
	}
	return s.writeOK(w, r, e)
}

func (s *Server) recoveries(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	all, err := s.opts.Cluster.Recoveries(r.Context(), id)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, all)
}

// figures responds with the metrics of a job's operators over the last day. It accepts ?since=TIME.
func (s *Server) figures(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	var since time.Time
	if text := r.URL.Query().Get("since"); text != "" {
		if since, err = time.Parse(time.RFC3339, text); err != nil {
			return api.NewError(api.ErrInvalid, "BAD_REQUEST",
				fmt.Sprintf("since=%.40q is not a time such as 2026-11-22T02:00:00Z", text))
		}
	}
	f, err := s.opts.Cluster.Figures(r.Context(), id, since)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, f)
}

// queryState responds with the keyed state of a running job for the key in ?key=KEY. The path
// may have the job's name in place of its id.
func (s *Server) queryState(w http.ResponseWriter, r *http.Request) error {
	v, err := s.opts.Cluster.QueryState(r.Context(), r.PathValue("id"), api.StateQuery{
		UID: r.PathValue("uid"), State: r.PathValue("state"), Key: r.URL.Query().Get("key"),
	})
	if err != nil {
		return err
	}
	return s.writeOK(w, r, v)
}

func (s *Server) describeAll(w http.ResponseWriter, r *http.Request) error {
	jobs, err := s.opts.Cluster.Jobs(r.Context())
	if err != nil {
		return err
	}
	for _, j := range jobs {
		replaceNils(j)
	}
	return s.writeOK(w, r, emptyNotNull(jobs))
}

// findJob returns the job named in the path of r.
func (s *Server) findJob(r *http.Request) (*api.Job, error) {
	id, err := jobID(r)
	if err != nil {
		return nil, err
	}
	j, err := s.opts.Cluster.Job(r.Context(), id)
	if err != nil {
		return nil, err
	}
	replaceNils(j)
	return j, nil
}

func jobID(r *http.Request) (job.ID, error) {
	id := job.ID(r.PathValue("id"))
	if err := id.Validate(); err != nil {
		return "", api.NewError(api.ErrInvalid, "BAD_JOB_ID", err.Error())
	}
	return id, nil
}

// replaceNils replaces the nil slices and maps of j by empty ones, so that they are encoded as []
// and {} instead of null.
func replaceNils(j *api.Job) {
	j.Vertices = emptyNotNull(j.Vertices)
	for i := range j.Vertices {
		j.Vertices[i].Subtasks = emptyNotNull(j.Vertices[i].Subtasks)
	}
	j.Checkpoints.History = emptyNotNull(j.Checkpoints.History)
	j.Failures = emptyNotNull(j.Failures)
	if j.Settings == nil {
		j.Settings = map[string]string{}
	}
}

func (s *Server) describe(w http.ResponseWriter, r *http.Request) error {
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, j)
}

// cancel serves PATCH /jobs/{id}?mode=cancel. As in Flink, mode is optional.
func (s *Server) cancel(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	mode := r.URL.Query().Get("mode")
	if mode == "stop" && isV1(r) {
		return s.cancelByStop(w, r)
	}
	if mode != "" && mode != "cancel" {
		return api.NewError(api.ErrInvalid, "BAD_MODE", fmt.Sprintf("mode %q is not possible, only cancel", mode))
	}
	if err := s.opts.Cluster.Cancel(r.Context(), id); err != nil {
		return err
	}
	s.writeJSON(w, r, http.StatusAccepted, struct{}{})
	return nil
}

// flow responds with the current load of a job's operators and the job's bottleneck.
func (s *Server) flow(w http.ResponseWriter, r *http.Request) error {
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, j.Flow(s.now()))
}

// describeCheckpoints responds with the checkpoint history of a job.
func (s *Server) describeCheckpoints(w http.ResponseWriter, r *http.Request) error {
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, api.CheckpointHistory{Checkpoints: j.Checkpoints, Recent: emptyNotNull(j.Checkpoints.Recent)})
}

// operatorOf responds with the vertex whose uid is in the path, including its subtasks.
func (s *Server) operatorOf(w http.ResponseWriter, r *http.Request) error {
	j, err := s.findJob(r)
	if err != nil {
		return err
	}
	uid := r.PathValue("uid")
	for i := range j.Vertices {
		if j.Vertices[i].UID == uid {
			return s.writeOK(w, r, j.Vertices[i])
		}
	}
	return api.NewError(api.ErrNotFound, "OPERATOR_NOT_FOUND",
		fmt.Sprintf("job %s has no chain of operators that begins with %.80q", j.ID, uid), advice.Describe(j.ID).String())
}

func (s *Server) jobSettings(w http.ResponseWriter, r *http.Request) error {
	id, err := jobID(r)
	if err != nil {
		return err
	}
	all, err := s.opts.Cluster.JobSettings(r.Context(), id)
	if err != nil {
		return err
	}
	return s.writeOK(w, r, api.JobSettings{Settings: all})
}
