package jobmaster

import (
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/cluster/stats"
)

// waits returns everything that the job waits for, for its view and its metrics. The first one is
// the job's headline, so stores come first.
func (m *Master) waits() []api.Wait {
	all := append(m.storeWaits(), m.history.Waits(m.loop.Now(), m.graph, &m.recent, m.coord.Parts)...)
	for i := range all {
		if w := &all[i]; w.Host == "" { // the graph learns a host when the worker has started
			w.Host = m.o.Leader.Host(w.TaskManager)
		}
	}
	return all
}

// measureWaits adds each wait to the metrics that cover it. A long call of a sink is in two.
func measureWaits(r *stats.Running, waits []api.Wait) {
	for _, w := range waits {
		s := stats.Wait{
			UID: w.UID, Kind: w.Kind, Server: w.Server, Error: w.Error, Call: w.Call, Host: w.Host, TaskManager: w.TaskManager,
			Duration: time.Duration(w.DurationMS) * time.Millisecond,
		}
		long := w.Call != "" && s.Duration >= api.LongCall
		if long {
			r.Calls = append(r.Calls, s)
		}
		switch {
		case w.Kind == api.KindCheckpointStore || w.Kind == api.KindHAStore:
			r.Stores = append(r.Stores, s)
		case w.External():
			r.Waits = append(r.Waits, s)
		case !long:
			r.Stalls = append(r.Stalls, s)
		}
	}
}
