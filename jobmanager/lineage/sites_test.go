package lineage

import (
	"testing"

	"github.com/weirstream/weir/proto/metapb"
)

// TestNewerSite has the jobs a and a2 on this cluster, and b at the other site. Checkpoint n is taken at
// the time n.
func TestNewerSite(t *testing.T) {
	type jobs = []*metapb.Publication
	at := func(job string, n int64) *metapb.SnapshotPoint {
		return &metapb.SnapshotPoint{JobId: job, CheckpointId: uint64(n), TriggeredAtMs: n}
	}
	ran := func(job string, from *metapb.SnapshotPoint, began, last int64) *metapb.Publication {
		return &metapb.Publication{JobId: job, Origin: from, BeganAtMs: began, CheckpointId: uint64(last), CommittedAtMs: last}
	}
	for _, c := range []struct {
		name     string
		here     jobs
		unended  bool // the other site has not seen the end of a
		want     site
		replaced string
	}{
		{"planned move", jobs{ran("a", nil, 1, 10)}, false, inReplica, ""},
		{"loss", jobs{ran("a", nil, 1, 15)}, true, inReplica, ""},
		{"loss after an upgrade", jobs{ran("a", nil, 1, 12), ran("a2", at("a", 12), 13, 15)}, true, inReplica, ""},
		{"unattended return", jobs{ran("a", nil, 1, 25)}, true, inBoth, "a"},
		{"start before the move", jobs{ran("a", nil, 1, 10), ran("a2", at("a", 10), 11, 15)}, false, inBoth, "a2"},
		{"start after the move", jobs{ran("a", nil, 1, 10), ran("a2", at("a", 10), 40, 50)}, false, inBoth, "a2"},
		{"back already", jobs{ran("a", nil, 1, 10), ran("a2", at("b", 30), 40, 50)}, false, inCluster, "a2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := &metapb.Lineage{Id: "a", Published: c.here, JobId: c.here[len(c.here)-1].JobId}
			r := Recovery{Lineage: "a", Point: at("b", 30), Elsewhere: jobs{ran("a", nil, 1, 10), ran("b", at("a", 10), 20, 30)}}
			r.Elsewhere[0].Held = c.unended
			for _, p := range r.Elsewhere {
				p.Elsewhere = true
			}
			if got := newerSite(l, nil, r); got != c.want {
				t.Errorf("newerSite = %d, want %d", got, c.want)
			}
			for _, cluster := range []Cluster{{Lineages: Table{"a": l}}, {Retired: Table{"a": l}}} {
				if got := cluster.replaced(r); got != c.replaced {
					t.Errorf("replaced = %q, want %q", got, c.replaced)
				}
			}
		})
	}
}
