package submission

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/coordinator"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/proto/metapb"
)

// originUnknown is shown as the origin of a setting that was persisted by an older version of Weir,
// which did not record where settings came from.
const originUnknown = "job"

// ViewOfSettings returns the settings of a persisted job with their origins, sorted by key.
func ViewOfSettings(rec *metapb.JobRecord) []api.Setting {
	all := []api.Setting{}
	for _, kv := range rec.Config {
		s := api.Setting{Key: kv.Key, Value: kv.Value, Origin: cmp.Or(kv.Origin, originUnknown)}
		if o, _, err := config.Lookup(kv.Key); err == nil { // the key may come from another version
			s.Doc = o.Doc
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b api.Setting) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// CheckpointConfig returns the job's checkpoint configuration for the REST API.
func (s Settings) CheckpointConfig() api.CheckpointConfig {
	c := s.Checkpoint
	return api.CheckpointConfig{
		Mode:     strings.ToLower(cmp.Or(s.Setting(config.CheckpointMode.Key), "EXACTLY_ONCE")),
		Interval: c.Interval.Milliseconds(), Timeout: c.Timeout.Milliseconds(), MinPause: c.MinPause.Milliseconds(),
		MaxConcurrent:   max(1, c.Concurrent),
		Externalization: api.Externalization{Enabled: true, DeleteOnCancellation: s.DeletesOnCancellation()},
		StateBackend:    s.Setting(config.Backend.Key), CheckpointStorage: s.Setting(config.CheckpointStorage.Key),
		CheckpointDir: s.CheckpointDir, SavepointDir: s.SavepointDir,
		Retained: c.Retained, Unaligned: c.Alignment == coordinator.UnalignedAfterTimeout,
		TolerableFailed: c.TolerableFailures,
		AlignedTimeout:  c.AlignmentTimeout.Milliseconds(), AfterTasksFinish: true,
	}
}
