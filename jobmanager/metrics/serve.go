package metrics

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// Exporter serves /metrics. Use NewExporter to create one.
type Exporter struct{ process *prometheus.Registry }

// NewExporter returns an Exporter that serves the standard go_ and process_ metrics in addition to
// Weir's.
func NewExporter() *Exporter {
	e := &Exporter{prometheus.NewRegistry()}
	e.process.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return e
}

// ErrNames is returned for an invalid value of the query parameter names.
var ErrNames = errors.New("names are weir, the default, or flink")

// Serve responds with the metrics that weir returns or, for ?names=flink, those that flink returns.
// The argument subtasks of weir requests a series for each subtask.
func (e *Exporter) Serve(
	w http.ResponseWriter, r *http.Request, weir func(subtasks bool) []*dto.MetricFamily,
	flink func() []*dto.MetricFamily,
) error {
	query := r.URL.Query()
	var gather prometheus.GathererFunc
	switch names := query.Get("names"); names {
	case "flink":
		gather = func() ([]*dto.MetricFamily, error) { return flink(), nil }
	case "", "weir":
		gather = func() ([]*dto.MetricFamily, error) {
			process, err := e.process.Gather()
			return slices.Concat(weir(query.Get("subtasks") == "true"), process), err
		}
	default:
		return fmt.Errorf("names=%.40q: %w", names, ErrNames)
	}
	promhttp.HandlerFor(gather, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError}).ServeHTTP(w, r)
	return nil
}
