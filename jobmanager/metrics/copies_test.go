package metrics

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/internal/cluster/stats"
	"github.com/weirstream/weir/proto/weirpb"
)

func TestCopies(t *testing.T) {
	jobs := []stats.Running{
		{Job: stats.Job{Name: "plain"}},
		{Job: stats.Job{Name: "covered"}, Copies: &stats.Copies{}},
		{Job: stats.Job{Name: "pay"}, Copies: &stats.Copies{
			Behind: 1500 * time.Millisecond, RemainingBytes: 4096, Uncovered: map[string]string{"b": "no-disk", "a": "building"},
		}},
	}
	var got []string
	for _, f := range OfJobManager(&stats.JobManager{Process: &weirpb.Process{}, Cluster: &stats.Cluster{Jobs: jobs}}, now) {
		name, ok := strings.CutPrefix(f.GetName(), "weir_job_copies_")
		if !ok {
			continue
		}
		for _, m := range f.Metric {
			series := name
			for _, l := range m.Label {
				series += " " + l.GetName() + "=" + l.GetValue()
			}
			got = append(got, fmt.Sprint(series, " ", m.Gauge.GetValue()))
		}
	}
	want := []string{
		"behind_seconds job=covered 0", "behind_seconds job=pay 1.5",
		"remaining_bytes job=covered 0", "remaining_bytes job=pay 4096",
		"uncovered_hosts job=covered 0", "uncovered_hosts job=pay 2",
		"host_uncovered job=pay host=a reason=building 1", "host_uncovered job=pay host=b reason=no-disk 1",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the series are %q, want %q", got, want)
	}
}
