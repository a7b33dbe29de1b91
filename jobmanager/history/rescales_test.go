package history

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// TestRescales checks that the history shows the parallelism before and after each rescale,
// including changes that no user requested.
func TestRescales(t *testing.T) {
	of := func(parallelism int) *job.Graph {
		g, err := job.NewGraph(&metapb.Plan{Name: "orders", Operators: []*metapb.Operator{
			{Uid: "count", Kind: metapb.OperatorKind_OPERATOR_KIND_SOURCE},
		}}, parallelism)
		if err != nil {
			t.Fatal(err)
		}
		return g
	}
	var h History
	now := at
	later := func() time.Time { now = now.Add(time.Second); return now }
	h.Deployed(of(2), of(3), later()) // the job wants 3 slots and gets 2
	h.Deployed(of(2), of(3), later()) // a restart
	h.RescaleBegins(api.RescaleAsked, of(2), later())
	h.RescaleEnds(api.RescaleSucceeded, later()) // nothing to do
	h.RescaleBegins(api.RescaleAsked, of(9), later())
	h.RescaleBegins(api.RescaleAsked, of(4), later())
	h.Deployed(of(4), of(4), later())
	h.RescaleEnds(api.RescaleSucceeded, later())
	h.RescaleEnds(api.RescaleNoSlots, later()) // ignored: no rescale is in progress
	h.Deployed(of(3), of(4), later())          // a restart with one slot less
	h.RescaleBegins(api.RescaleSlots, of(4), later())
	show := func(h *History) string {
		var j api.Job
		h.Fill(&j, nil)
		var b strings.Builder
		for _, r := range j.Rescales {
			v := r.Vertices[0]
			fmt.Fprintf(&b, "%d %s %s %s: %d to %d, wanted %d\n", r.Number, r.Cause, r.State, r.Reason, v.Before,
				v.After, v.Wanted)
		}
		return b.String()
	}
	const want = `1 INITIAL_SCHEDULE COMPLETED SUCCEEDED: 0 to 2, wanted 3
2 UPDATE_REQUIREMENT IGNORED NO_RESOURCES_OR_PARALLELISMS_CHANGE: 2 to 2, wanted 2
3 UPDATE_REQUIREMENT IGNORED RESOURCE_REQUIREMENTS_UPDATED: 2 to 2, wanted 9
4 UPDATE_REQUIREMENT COMPLETED SUCCEEDED: 2 to 4, wanted 4
5 RECOVERABLE_FAILOVER COMPLETED SUCCEEDED: 4 to 3, wanted 4
6 NEW_RESOURCE_AVAILABLE  : 3 to 0, wanted 4
`
	if got := show(&h); got != want {
		t.Errorf("\n%s\nwant\n%s", got, want)
	}
	var next History
	next.Load(&ha.JobState{Incarnation: &metapb.Incarnation{Vertices: []*metapb.VertexParallelism{{Parallelism: 3}}}})
	next.Deployed(of(3), of(4), later())
	if got := show(&next); got != "" {
		t.Errorf("the next leader takes a restart for a rescale:\n%s", got)
	}
}
