package rest

import (
	"net/http"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/identity"
	"github.com/weirstream/weir/jobmanager/metrics"
)

// metrics responds with the Prometheus metrics of this JobManager. With ?names=flink they have
// Flink's names.
func (s *Server) metrics(w http.ResponseWriter, r *http.Request) error {
	f, err := s.opts.Cluster.Metrics(r.Context())
	if err != nil {
		return err
	}
	f.Refused += s.refused.Load()
	return s.export(w, r,
		func(bool) []*dto.MetricFamily { return metrics.OfJobManager(f, s.now()) },
		func() []*dto.MetricFamily { return metrics.FlinkOfJobManager(f, s.now()) })
}

// export writes metrics in the Prometheus format. The functions weir and flink collect the metrics
// under Weir's and under Flink's names, and the request selects which one is called.
func (s *Server) export(
	w http.ResponseWriter, r *http.Request,
	weir func(subtasks bool) []*dto.MetricFamily,
	flink func() []*dto.MetricFamily,
) error {
	all := func(subtasks bool) []*dto.MetricFamily {
		return append(viewOf(r).labels(weir(subtasks)), metrics.OfCertificates(identity.InUse(s.opts.TLS), s.now())...)
	}
	flinks := func() []*dto.MetricFamily { return viewOf(r).labels(flink()) }
	if err := s.exporter.Serve(w, r, all, flinks); err != nil {
		return api.NewError(api.ErrInvalid, "BAD_NAMES", err.Error())
	}
	return nil
}
