package jobmaster

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// TestAutoscaler runs the transcripts in testdata/autoscaler with the default settings. The
// commands are:
//
//	job [acts] [most=N] [least=N]
//		one line per vertex: uid [fixed=N] [hash=VERTEX] [forward=VERTEX]
//	deploy p=(…) [wanted=(…)]
//		starts new attempts with the given parallelism of each vertex
//	run for=TIME [operating]
//		one line per vertex: uid [rate=] [busy=] [hot=] [back=] [lag=] [growth=] [silent=1]
//
// rate, lag and growth apply to the whole vertex, and hot is the busy time of subtask 0. The
// command run prints the requested rescales and the last advice.
func TestAutoscaler(t *testing.T) {
	datadriven.Walk(t, "testdata/autoscaler", func(t *testing.T, path string) {
		var s scaledJob
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch d.Cmd {
			case "job":
				s.submit(t, d)
			case "deploy":
				s.deploy(t, d)
			case "run":
				return s.run(t, d)
			default:
				d.Fatalf(t, "unknown command")
			}
			return ""
		})
	})
}

// scaledJob is the simulated job of a transcript.
type scaledJob struct {
	core    *autoscaler
	plan    *metapb.Plan
	reading reading
	attempt job.Attempt
	now     time.Time
}

// vertexLines parses lines of the form uid key=number ….
func vertexLines(t *testing.T, d *datadriven.TestData) (uids []string, all []map[string]float64) {
	for line := range strings.Lines(d.Input) {
		words, values := strings.Fields(line), map[string]float64{}
		for _, w := range words[1:] {
			key, text, _ := strings.Cut(w, "=")
			var err error
			if values[key], err = strconv.ParseFloat(text, 64); err != nil {
				t.Fatal(err)
			}
		}
		uids, all = append(uids, words[0]), append(all, values)
	}
	return uids, all
}

func (s *scaledJob) submit(t *testing.T, d *datadriven.TestData) {
	c, err := config.OfSettings(nil)
	if err != nil {
		t.Fatal(err)
	}
	c.Autoscaling.Acts = d.HasArg("acts")
	d.MaybeScanArgs(t, "most", &c.Autoscaling.Max)
	d.MaybeScanArgs(t, "least", &c.Autoscaling.Min)
	*s = scaledJob{core: newAutoscaler(c.Autoscaling), plan: &metapb.Plan{}}
	uids, all := vertexLines(t, d)
	for i, values := range all {
		op := &metapb.Operator{
			Uid: uids[i], Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE, Parallelism: uint32(values["fixed"]),
		}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			if how, ok := metapb.Distribution_value["DISTRIBUTION_"+strings.ToUpper(key)]; ok {
				op.Kind = metapb.OperatorKind_OPERATOR_KIND_TRANSFORM
				op.Inputs = append(op.Inputs, &metapb.Input{
					From: uint32(values[key]), Distribution: metapb.Distribution(how),
				})
			}
		}
		s.plan.Operators = append(s.plan.Operators, op)
	}
}

func (s *scaledJob) deploy(t *testing.T, d *datadriven.TestData) {
	graph := func(key string) *job.Graph {
		var numbers []int
		if !d.MaybeScanArgs(t, key, &numbers) {
			d.ScanArgs(t, "p", &numbers)
		}
		var ps []*metapb.VertexParallelism
		for v, n := range numbers {
			ps = append(ps, &metapb.VertexParallelism{Vertex: uint32(v), Parallelism: uint32(n)})
		}
		g, err := job.NewGraphOf(s.plan, ps)
		if err != nil {
			t.Fatal(err)
		}
		return g
	}
	s.attempt.N++
	s.reading = reading{graph: graph("p"), wanted: graph("wanted")}
	for _, v := range s.reading.graph.Vertices {
		s.reading.subtasks = append(s.reading.subtasks, slices.Repeat([]totals{{attempt: s.attempt}}, v.Parallelism))
	}
	s.core.Step(s.now, s.reading)
}

func (s *scaledJob) run(t *testing.T, d *datadriven.TestData) string {
	var length time.Duration
	d.ScanArgs(t, "for", &length)
	_, all := vertexLines(t, d)
	var b strings.Builder
	for passed := s.core.interval(); passed <= length; passed += s.core.interval() {
		s.now = s.now.Add(s.core.interval())
		s.reading.subtasks, s.reading.operating = slices.Clone(s.reading.subtasks), d.HasArg("operating")
		for v, values := range all {
			subtasks := slices.Clone(s.reading.subtasks[v])
			seconds, n := s.core.interval().Seconds()*(1-values["silent"]), float64(len(subtasks))
			for i := range subtasks {
				x, busy := &subtasks[i], values["busy"]
				if i == 0 {
					busy = max(busy, values["hot"])
				}
				x.in += seconds * values["rate"] / n
				x.busy += seconds * busy
				x.backpressured += seconds * values["back"]
				x.idle += seconds * (1 - busy - values["back"])
				x.out, x.lag = x.in, (values["lag"]+passed.Seconds()*values["growth"])/n
				_, x.reportsLag = values["lag"]
			}
			s.reading.subtasks[v] = subtasks
		}
		changes := s.core.Step(s.now, s.reading)
		for _, v := range slices.Sorted(maps.Keys(changes)) {
			fmt.Fprintf(&b, "after %v: rescale %s=%d\n", passed, changes[v].UID, changes[v].Advised)
		}
	}
	for _, a := range s.core.advice {
		fmt.Fprintln(&b, strings.TrimSpace(fmt.Sprintf("%s %d -> %d (%.2f) %s", a.UID, a.Parallelism, a.Advised,
			a.Utilization, a.Reason)))
	}
	return b.String()
}
