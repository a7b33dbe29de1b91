package history

import (
	"maps"
	"math"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

// Sampler computes a job's per-operator metrics from the counters of its subtasks. The zero value
// is ready to use.
type Sampler struct {
	at   time.Time
	last map[job.SubtaskID]*weirpb.Counters
}

// SampleInterval returns the time between two samples of a job with the given number of vertices.
// It grows with that number, so that one day of samples fits into the log.
func SampleInterval(vertices int) time.Duration { return time.Duration(1+vertices/64) * time.Minute }

// Sample returns the metrics for the interval since the previous call. The first call only
// remembers the counters and returns ok = false.
func (s *Sampler) Sample(
	now time.Time, g *job.Graph, counters map[job.SubtaskID]*weirpb.Counters,
) (f api.Figures, ok bool) {
	defer func() { s.at, s.last = now, maps.Clone(counters) }()
	took := now.Sub(s.at)
	if s.at.IsZero() || took <= 0 {
		return f, false
	}
	f = api.Figures{Time: now.UTC(), Seconds: round(took.Seconds())}
	for _, v := range g.Vertices {
		if v.Hidden {
			continue
		}
		o := api.OperatorFigures{UID: g.VertexUID(v.ID)}
		var in, out, busy, blocked uint64
		for i := range v.Parallelism {
			id := job.SubtaskID{Vertex: v.ID, Index: i}
			c := counters[id]
			if c == nil {
				continue
			}
			before := stats.Before(c, s.last[id])
			if s.last[id] == nil && time.Duration(c.BusyMs+c.IdleMs+c.BackpressuredMs)*time.Millisecond > took {
				// An earlier leader deployed this subtask, so there is no previous sample to
				// compare with.
				before = c
			}
			in += c.RecordsIn - before.RecordsIn
			out += c.RecordsOut - before.RecordsOut
			busy = max(busy, c.BusyMs-before.BusyMs)
			blocked = max(blocked, c.BackpressuredMs-before.BackpressuredMs)
			o.StateBytes += c.StateBytes
			if c.Watermark != nil && !c.TimeIdle {
				if lag := now.UnixMilli() - *c.Watermark; o.LagMS == nil || lag > *o.LagMS {
					o.LagMS = &lag
				}
			}
		}
		ms := float64(took.Milliseconds())
		o.In, o.Out = int64(float64(in)/took.Seconds()), int64(float64(out)/took.Seconds())
		o.Busy, o.Backpressured = round(min(1, float64(busy)/ms)), round(min(1, float64(blocked)/ms))
		f.Operators = append(f.Operators, o)
	}
	return f, true
}

// round rounds x to three decimals, which is enough for a chart and keeps the log small.
func round(x float64) float64 { return math.Round(x*1000) / 1000 }
