package restore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weirstream/weir/proto/metapb"
)

// partSeparator separates an operator's uid from the name of an internal part: "lines#splits" is
// the enumerator of "lines". User uids can't contain it.
const partSeparator = "#"

// MapUIDs renames operators in m, along with their internal parts. It fails if a mapping names an
// operator that m does not have, or if two operators would get the same uid.
func MapUIDs(m *metapb.CheckpointMetadata, mappings []*metapb.UIDMapping) error {
	to := map[string]string{}
	for _, u := range mappings {
		if !slices.ContainsFunc(m.Operators, func(op *metapb.OperatorSnapshot) bool { return op.Uid == u.From }) {
			return fmt.Errorf("%w: uid %q is to become %q, but checkpoint %d has no operator %q",
				ErrIncompatible, u.From, u.To, m.CheckpointId, u.From)
		}
		to[u.From] = u.To
	}
	mapped := func(uid string) string {
		own, rest, belongs := strings.Cut(uid, partSeparator)
		if other, ok := to[own]; ok {
			own = other
		}
		if belongs {
			return own + partSeparator + rest
		}
		return own
	}
	seen := map[string]bool{}
	for _, op := range m.Operators {
		op.Uid = mapped(op.Uid)
		if seen[op.Uid] {
			return fmt.Errorf("%w: two operators of checkpoint %d would have the uid %q",
				ErrIncompatible, m.CheckpointId, op.Uid)
		}
		seen[op.Uid] = true
		op.MapViewInputs(mapped)
		for _, s := range op.Subtasks {
			for _, c := range s.ChannelStates {
				c.FromUid = mapped(c.FromUid)
			}
		}
	}
	for _, id := range m.StateIds {
		id.Uid = mapped(id.Uid)
	}
	slices.SortFunc(m.Operators, func(a, b *metapb.OperatorSnapshot) int { return cmp.Compare(a.Uid, b.Uid) })
	return nil
}
