package jobmaster

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/ha"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/proto/metapb"
)

// Import persists those of the skips from another cluster that the lineage does not have. folder is the
// result of Folder, and replaces the other cluster's.
func (s *Skips) Import(ctx context.Context, skips []*metapb.Skip, folder string) error {
	s.adding.Lock()
	defer s.adding.Unlock()
	for _, k := range skips {
		if recordOf(k) == nil || s.Find(poison.ID(recordOf(k))) != nil {
			continue
		}
		k = proto.CloneOf(k)
		k.Number, k.Folder = max(k.Number, uint64(s.Count())+1), folder
		if err := s.activate(ctx, k); err != nil {
			return err
		}
	}
	return nil
}

// activate persists a skip that has no users' data, and makes sources obey it. The caller holds
// s.adding.
func (s *Skips) activate(ctx context.Context, k *metapb.Skip) error {
	all, forget := append(slices.Clone(s.active()), k), []string(nil)
	if len(all) > keptSkips {
		all, forget = all[1:], []string{poison.ID(recordOf(all[0]))}
	}
	id := poison.ID(recordOf(k))
	if err := ha.UntilKnown(ctx, func() error { return s.jobs.PutSkip(ctx, s.lineage, id, k, forget...) }); err != nil {
		return err
	}
	s.all.Store(&all)
	return nil
}
