package metrics

import (
	"math"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir/proto/weirpb"
)

// isWhole reports whether a histogram has a count for each bucket.
func isWhole(h *weirpb.Histogram) bool { return len(h.GetCounts()) == len(h.GetBounds())+1 }

// quantileOf estimates a quantile of a histogram, assuming that values are evenly distributed
// within each bucket. It returns NaN for an empty histogram.
func quantileOf(h *weirpb.Histogram, q float64) float64 {
	total := uint64(0)
	for _, n := range h.Counts {
		total += n
	}
	if total == 0 {
		return none
	}
	before, rank := 0.0, q*float64(total)
	for i, n := range h.Counts {
		if n == 0 || before+float64(n) < rank && i < len(h.Counts)-1 {
			before += float64(n)
			continue
		}
		from, to := h.Least, h.Most
		if i > 0 {
			from = max(from, h.Bounds[i-1])
		}
		if i < len(h.Bounds) {
			to = min(to, h.Bounds[i])
		}
		return from + (to-from)*max(0, rank-before)/float64(n)
	}
	return h.Most
}

// statistic is one of the values that Flink reports for a histogram.
type statistic struct {
	name  string
	form  form
	value float64
}

// distributionOf returns the values that Flink reports for a histogram.
func distributionOf(h *weirpb.Histogram) []statistic {
	total := 0.0
	for _, n := range h.Counts {
		total += float64(n)
	}
	mean, deviation := 0.0, 0.0
	if total > 0 {
		mean = h.Sum / total
		deviation = math.Sqrt(max(0, h.Squares/total-mean*mean))
	}
	all := []statistic{
		{"_min", long, h.Least}, {"_max", long, h.Most}, {"_mean", double, mean}, {"_stddev", double, deviation},
	}
	for _, q := range []struct {
		name string
		of   float64
	}{
		{"_median", 0.5}, {"_p75", 0.75}, {"_p90", 0.9}, {"_p95", 0.95}, {"_p98", 0.98}, {"_p99", 0.99},
		{"_p999", 0.999},
	} {
		all = append(all, statistic{q.name, double, quantileOf(h, q.of)})
	}
	return all
}

// putSummary adds a histogram in the form of Flink's Prometheus reporter.
func putSummary(m *dto.MetricFamily, labels []*dto.LabelPair, h *weirpb.Histogram) {
	if m == nil {
		return
	}
	total := uint64(0)
	for _, n := range h.Counts {
		total += n
	}
	s := &dto.Summary{SampleCount: &total, SampleSum: &h.Sum}
	for _, q := range []float64{0.5, 0.75, 0.95, 0.98, 0.99, 0.999} {
		v := quantileOf(h, q)
		s.Quantile = append(s.Quantile, &dto.Quantile{Quantile: &q, Value: &v})
	}
	m.Metric = append(m.Metric, &dto.Metric{Label: labels, Summary: s})
}
