package rest

import (
	"context"
	"net/http"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/jobmanager/metrics"
)

// NewForTaskManager returns the server of a TaskManager, which serves /metrics, /livez and /readyz.
// It applies the same checks to requests as a JobManager's server. The function read must return
// the TaskManager's current metrics. o.Cluster may be nil.
func NewForTaskManager(o Options, read func(context.Context) (*stats.TaskManager, error)) *Server {
	s := newServer(o)
	s.handle(route{"GET", "/metrics", local, identity.Read, noBody,
		func(s *Server, w http.ResponseWriter, r *http.Request) error {
			f, err := read(r.Context())
			if err != nil {
				return api.NewError(api.ErrUnavailable, "STOPPING", "the TaskManager is stopping")
			}
			return s.export(w, r,
				func(subtasks bool) []*dto.MetricFamily { return metrics.OfTaskManager(f, s.now(), subtasks) },
				func() []*dto.MetricFamily { return metrics.FlinkOfTaskManager(f, s.now()) })
		}})
	s.handle(route{"GET", "/livez", local, probe, noBody, (*Server).livez})
	s.handle(route{"GET", "/readyz", local, probe, noBody, func(s *Server, w http.ResponseWriter, r *http.Request) error {
		f, err := read(r.Context())
		if err != nil || !f.Connected {
			return api.NewError(api.ErrUnavailable, "NOT_REGISTERED",
				"the TaskManager is not registered with a JobManager")
		}
		if f.Problem != "" { // a probe has no token, so it gets no paths
			return api.NewError(api.ErrUnavailable, "DATA_FOLDER", "the TaskManager can't use its data folder; its log has the cause")
		}
		return s.livez(w, r)
	}})
	return s
}
