package history

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// rescales holds a job's rescales under this leader, oldest first. The last one may be in progress.
type rescales struct {
	all      []api.Rescale // copy-on-write, because views share the slice
	count    int
	deployed map[int]int // parallelism by vertex; nil before the first deployment
}

func parallelisms(g *job.Graph) map[int]int {
	m := map[int]int{}
	for _, v := range g.Vertices {
		if !v.Hidden {
			m[int(v.ID)] = v.Parallelism
		}
	}
	return m
}

// change applies f to the last rescale, in a copy of the slice.
func (r *rescales) change(f func(*api.Rescale)) {
	all := append([]api.Rescale{}, r.all...)
	f(&all[len(all)-1])
	r.all = all
}

func (r *rescales) inProgress() bool { return len(r.all) > 0 && r.all[len(r.all)-1].State == "" }

// RescaleBegins records the start of a rescale. The graph wanted has the target parallelism. A
// rescale that is still in progress is ended as replaced.
func (h *History) RescaleBegins(cause string, wanted *job.Graph, at time.Time) {
	r := &h.rescales
	h.RescaleEnds(api.RescaleReplaced, at)
	r.count++
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], uint64(at.UnixNano()))
	binary.BigEndian.PutUint64(id[8:], uint64(r.count))
	x := api.Rescale{ID: hex.EncodeToString(id[:]), Number: r.count, Cause: cause, StartedAt: at.UTC()}
	for _, v := range wanted.Vertices {
		if !v.Hidden {
			x.Vertices = append(x.Vertices, api.RescaledVertex{
				Vertex: int(v.ID), Before: r.deployed[int(v.ID)], Wanted: v.Parallelism,
			})
		}
	}
	r.all = append(append([]api.Rescale{}, r.all...), x)
	if n := len(r.all) - api.RescaleHistory; n > 0 {
		r.all = r.all[n:]
	}
}

// rescaleStates maps the reason why a rescale ended to its final state. All other reasons map to
// api.RescaleIgnored.
var rescaleStates = map[string]string{api.RescaleSucceeded: api.RescaleCompleted, api.RescaleNoSlots: api.RescaleFailed}

// RescaleEnds records the end of the rescale in progress, if there is one.
func (h *History) RescaleEnds(reason string, at time.Time) {
	if !h.rescales.inProgress() {
		return
	}
	h.rescales.change(func(x *api.Rescale) {
		at := at.UTC()
		// Only a rescale that a user has requested can leave the parallelism unchanged.
		changed := x.Cause != api.RescaleAsked
		for i := range x.Vertices {
			v := &x.Vertices[i]
			v.After = h.rescales.deployed[v.Vertex]
			changed = changed || v.After != v.Before
		}
		if reason == api.RescaleSucceeded && !changed {
			reason = api.RescaleNoChange
		}
		x.State, x.Reason, x.EndedAt = cmp.Or(rescaleStates[reason], api.RescaleIgnored), reason, &at
	})
}

// Deployed records that the job was deployed with the graph g. If the parallelism differs from the
// previous deployment although no rescale is in progress, the deployment is recorded as a rescale
// of its own.
func (h *History) Deployed(g, wanted *job.Graph, at time.Time) {
	r, now := &h.rescales, parallelisms(g)
	before := r.deployed
	same := before != nil
	for v, n := range now {
		same = same && before[v] == n
	}
	if same {
		return
	}
	if !r.inProgress() {
		cause := api.RescaleFailover
		if before == nil {
			cause = api.RescaleInitial
		}
		h.RescaleBegins(cause, wanted, at)
		r.deployed = now
		h.RescaleEnds(api.RescaleSucceeded, at)
	}
	r.deployed = now
}

// loadRescales restores the last deployed parallelism from the HA metadata.
func (h *History) loadRescales(inc *metapb.Incarnation) {
	if inc == nil {
		return
	}
	h.rescales.deployed = map[int]int{}
	for _, v := range inc.Vertices {
		h.rescales.deployed[int(v.Vertex)] = int(v.Parallelism)
	}
}
