package diagnosis

import (
	"strings"
	"time"

	"github.com/weirstream/weir/client/api"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/poison"
	"github.com/weirstream/weir/operator"
	"github.com/weirstream/weir/proto/metapb"
)

// View returns p as the REST API shows it, or nil if p is nil. It includes key, value and content
// only if data is set.
func View(p *metapb.Poison, data bool) *api.PoisonRecord {
	r := p.GetRecord()
	if r == nil {
		return nil
	}
	v := &api.PoisonRecord{
		Kind:     strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(r.Kind.String(), "KIND_")), "_", "-"),
		Operator: r.Uid, Subtask: int(r.Subtask), FoundAt: time.UnixMilli(p.FoundAtMs).UTC(), Restarts: int(p.Restarts),
		Untraced: r.Untraced, Stateful: p.State != 0,
	}
	if data {
		v.Key, v.Value = r.Key, r.Value
	}
	if s := r.Source; s != nil {
		v.ID, v.Source = poison.ID(s), &api.SourceRecord{
			UID: s.Source, Position: position(s), Split: s.Split, Unit: s.Unit, Offset: s.Offset, Line: s.Line,
			Size: int64(s.Size), InFlightTo: s.InFlightTo,
		}
		if data {
			v.Source.Content = s.Content
		}
	}
	return v
}

// Advised returns View(p, data) with the ways out that need none of the users' data. job is the id of
// the newest job of its lineage, which has named p, and plan is its plan.
func Advised(job string, plan *metapb.Plan, p *metapb.Poison, data bool) *api.PoisonRecord {
	v := View(p, data)
	if v == nil {
		return nil
	}
	v.NotSkipped = p.NotSkipped
	v.Warning = SkipWarning(plan, p.Record.Source)
	switch {
	case v.Warning != "":
		v.Advice = &[]api.Hint{api.Hint(advice.SkipChange(job, v.ID))}
	case v.Source != nil && poison.IsRest(v.Source.Split):
		v.Advice = &[]api.Hint{api.Hint(advice.ContinueInCorrected(job)), api.Hint(advice.SkipRest(job, v.ID))}
	case v.Source != nil:
		v.Advice = &[]api.Hint{api.Hint(advice.SkipRecord(job, v.ID))}
	default:
		v.Advice = &[]api.Hint{api.Hint(advice.ReplaceFailing(job))}
	}
	return v
}

func position(s *metapb.SourceRecord) string {
	return operator.Position{Split: s.Split, Unit: s.Unit, Offset: s.Offset, Line: s.Line}.String()
}
