package jobmaster

import (
	"testing"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/stats"
)

// Only operators that wait for another system are in Waits, whose alert says so.
func TestMetricsOfWaits(t *testing.T) {
	for w, want := range map[api.Wait][4]int{
		{UID: "a", Kind: api.KindSink, Call: "Commit", DurationMS: 6000}:         {1, 0, 0, 0},
		{UID: "a", Kind: api.KindSink, Call: "Commit", DurationMS: 30_000}:       {1, 1, 0, 0},
		{UID: "a", Kind: api.KindTransform, Call: "Process", DurationMS: 30_000}: {0, 1, 0, 0},
		{Kind: api.KindHAStore, Server: "etcd", Error: "it is full"}:             {0, 0, 1, 0},
		{UID: "a", Kind: api.KindDeploying, DurationMS: 30_000}:                  {0, 0, 0, 1},
	} {
		var r stats.Running
		measureWaits(&r, []api.Wait{w})
		if got := [4]int{len(r.Waits), len(r.Calls), len(r.Stores), len(r.Stalls)}; got != want {
			t.Errorf("%+v: got %v, want %v", w, got, want)
		}
	}
}
