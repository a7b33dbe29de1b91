package history

import (
	"slices"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/proto/metapb"
)

// Needs returns the folders outside a job's execution.checkpointing.dir whose files it may still
// need. It leaves out those that lie below another one.
func Needs(r *metapb.JobRecord) (needs []string) {
	if r.RestoreFrom == "" || r.SourceReleased {
		return nil
	}
	dir := ""
	for _, kv := range r.Config {
		if kv.Key == config.CheckpointDir.Key {
			dir = kv.Value
		}
	}
	for _, folder := range slices.Sorted(slices.Values(append([]string{r.RestoreFrom}, r.RestoreFolders...))) {
		if !slices.ContainsFunc(append([]string{dir}, needs...), func(above string) bool {
			_, below := ha.Below(folder, above)
			return below
		}) {
			needs = append(needs, folder)
		}
	}
	return needs
}
