package metrics

import (
	"slices"
	"strconv"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

// user converts the metrics that programs and connectors have declared.
type user struct {
	now  time.Time
	each bool // each subtask has a series
	rows map[declaration]*program
}

// declaration identifies a metric by its declared name and kind.
type declaration struct {
	name string
	kind kind // counter, gauge or histogram
}

// histogram is the kind of a program's histogram.
const histogram kind = 0

// series is a metric of one operator or, if each is set, of one subtask.
type series struct {
	*program
	operator, subtask int
}

// total is the value of a series.
type total struct {
	series
	value     float64
	histogram *weirpb.Histogram
}

// row returns the definition of a declared metric. Names that differ only in characters that
// Prometheus does not allow share one definition.
func (u *user) row(name string, k kind) *program {
	if p := u.rows[declaration{name, k}]; p != nil {
		return p
	}
	own := program{as: name, name: "user_" + inPrometheus(name), kind: k, help: "Declared by the program.", value: same}
	if k == counter {
		own.name = strings.TrimSuffix(own.name, "_total") + "_total"
	}
	for _, p := range programRows {
		if p.as == name && k != histogram {
			own = p
		}
	}
	p := &own
	for _, known := range u.rows {
		if known.name == own.name && known.kind == own.kind {
			p = known
		}
	}
	if u.rows == nil {
		u.rows = map[declaration]*program{}
	}
	u.rows[declaration{name, k}] = p
	return p
}

// add adds the metrics of a job.
func (u *user) add(f *families, j *stats.Job, pairs []string) {
	var all []*total // in order of appearance
	at := map[series]*total{}
	find := func(s *stats.Subtask, name string, declared uint32, k kind) *total {
		id := series{u.row(name, k), operatorOf(j.Graph, s.ID.Vertex, declared), -1}
		if u.each {
			id.subtask = s.ID.Index
		}
		t := at[id]
		if t == nil {
			t = &total{series: id, value: none}
			at[id], all = t, append(all, t)
		}
		return t
	}
	for i := range j.Subtasks {
		s := &j.Subtasks[i]
		for _, c := range s.Counters.User {
			t := find(s, c.Name, c.Operator, counter)
			t.value = t.kind.join(t.value, t.program.value(float64(c.Value), u.now))
		}
		for _, g := range s.Counters.Gauges {
			t := find(s, g.Name, g.Operator, gauge)
			t.value = t.kind.join(t.value, t.program.value(g.Value, u.now))
		}
		for _, h := range s.Counters.Histograms {
			if !isWhole(h) {
				continue
			}
			t := find(s, h.Name, h.Operator, histogram)
			t.histogram = joinHistograms(t.histogram, h)
		}
	}
	for _, t := range all {
		own := append(slices.Clip(pairs), "operator", j.Graph.Plan.Operators[t.operator].Uid)
		if t.subtask >= 0 {
			own = append(own, "subtask", strconv.Itoa(t.subtask))
		}
		if t.histogram != nil {
			putHistogram(f.family(prefix+t.name, t.help, dto.MetricType_HISTOGRAM), labels(own...), t.histogram)
			continue
		}
		put(f.family(prefix+t.name, t.help, t.kind.dto()), labels(own...), t.value)
	}
}

// joinHistograms adds b to a, which may be nil. Subtasks of a program have the same buckets.
func joinHistograms(a, b *weirpb.Histogram) *weirpb.Histogram {
	if a == nil || !slices.Equal(a.Bounds, b.Bounds) || len(a.Counts) != len(b.Counts) {
		return b
	}
	sum := &weirpb.Histogram{
		Name: b.Name, Operator: b.Operator, Bounds: b.Bounds, Counts: slices.Clone(a.Counts), Sum: a.Sum + b.Sum,
		Squares: a.Squares + b.Squares,
		Least:   min(a.Least, b.Least), Most: max(a.Most, b.Most),
	}
	for i, n := range b.Counts {
		sum.Counts[i] += n
	}
	return sum
}

// putHistogram adds a histogram to m. Prometheus buckets are cumulative, and the +Inf bucket is
// implicit.
func putHistogram(m *dto.MetricFamily, labels []*dto.LabelPair, h *weirpb.Histogram) {
	if m == nil {
		return
	}
	d := &dto.Histogram{SampleSum: &h.Sum}
	n := uint64(0)
	for i, count := range h.Counts {
		n += count
		if i < len(h.Bounds) {
			up := n
			d.Bucket = append(d.Bucket, &dto.Bucket{UpperBound: &h.Bounds[i], CumulativeCount: &up})
		}
	}
	d.SampleCount = &n
	m.Metric = append(m.Metric, &dto.Metric{Label: labels, Histogram: d})
}
