package statecheck

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/config"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// The words of an ambiguous hint that the user must replace.
const undecidedOrphan, undecidedTarget = "OLD", "NEW"

// Orphan is a stored operator or state that nothing in the program takes.
type Orphan struct {
	Name  string
	About string   // tells it apart from other orphans
	Fits  []string // the operators or states of the program that get nothing else, and can take it
	Lost  []string // the fields that these lack
}

// Suggest returns the hints that give orphans to the program, at most one for each, and the targets
// that are certain by the names of their orphans. within is "" for operators, or the uid of the
// operator whose states the orphans are.
//
// A target is certain if every way to keep as many orphans as possible gives it that orphan. The
// other hints have a word that the user must fill in, so that copying hints can't swap state.
func Suggest(within string, orphans []Orphan) (hints []advice.Hint, certain map[string]string) {
	certain = certainTargets(orphans)
	taken := map[string]bool{}
	for _, target := range certain {
		taken[target] = true
	}
	var contested []string // the only targets of some orphans, which also fit others
	rivals := map[string][]Orphan{}
	for _, o := range orphans {
		if target, ok := certain[o.Name]; ok {
			hints = append(hints, advice.MapState(within, o.Name, target, o.Lost...))
			continue
		}
		fits := slices.DeleteFunc(slices.Clone(o.Fits), func(target string) bool { return taken[target] })
		for _, target := range fits {
			rivals[target] = append(rivals[target], o)
		}
		if len(fits) == 1 {
			contested = appendNew(contested, fits[0])
		} else if len(fits) > 1 {
			choices := fmt.Sprintf("%q (%s) fits %s", o.Name, o.About, quoted(fits, " and "))
			hints = append(hints, advice.ChooseMapping(within, o.Name, undecidedTarget, choices, o.Lost...))
		}
	}
	for _, target := range contested {
		var lost []string
		for _, o := range rivals[target] {
			hints, lost = append(hints, advice.Remedy(fmt.Sprintf("%q (%s) fits %q", o.Name, o.About, target))), appendNew(lost, o.Lost...)
		}
		choices := fmt.Sprintf("each of these %d fits %q", len(rivals[target]), target)
		hints = append(hints, advice.ChooseMapping(within, undecidedOrphan, target, choices, lost...))
	}
	return hints, certain
}

func quoted(names []string, separator string) string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = strconv.Quote(name)
	}
	return strings.Join(all, separator)
}

// certainTargets returns the edges that are in every maximum matching of orphans and targets.
func certainTargets(orphans []Orphan) map[string]string {
	m := matching{orphans: orphans, owner: map[string]int{}}
	var left []int // the orphans without a target
	for i := range orphans {
		if !m.augment(i, map[string]bool{}, "", true) {
			left = append(left, i)
		}
	}
	// An edge can be replaced if its orphan finds another target, or if an orphan that is left can
	// reach its target.
	reached := map[string]bool{}
	for _, i := range left {
		m.augment(i, reached, "", false)
	}
	certain := map[string]string{}
	for target, i := range m.owner {
		if !reached[target] && !m.augment(i, map[string]bool{}, target, false) {
			certain[orphans[i].Name] = target
		}
	}
	return certain
}

// matching assigns each target to at most one orphan.
type matching struct {
	orphans []Orphan
	owner   map[string]int // by target
}

// augment reports whether orphan i can get a target, if others move on to make room. It marks the
// targets that it visits in seen. released, unless it is "", is a target that i gives up. The
// matching changes only if move is set.
func (m matching) augment(i int, seen map[string]bool, released string, move bool) bool {
	for _, target := range m.orphans[i].Fits {
		other, owned := m.owner[target]
		if seen[target] || owned && other == i {
			continue
		}
		if seen[target] = true; !owned || target == released || m.augment(other, seen, released, move) {
			if move {
				m.owner[target] = i
			}
			return true
		}
	}
	return false
}

// suggest adds the hints for the operators of m that the program does not have.
func (r *Report) suggest(m *metapb.CheckpointMetadata, plan *metapb.Plan, stored map[string]*metapb.OperatorSnapshot) {
	var orphans []Orphan
	sizes := map[string]uint64{}
	for _, op := range r.Operators {
		if uid := job.OwnerOf(op.UID); op.Absent && stored[uid] != nil && operatorOf(plan, uid) == nil {
			if _, seen := sizes[uid]; !seen {
				orphans = append(orphans, Orphan{Name: uid})
			}
			sizes[uid] += op.Bytes
		}
	}
	if len(orphans) == 0 {
		return
	}
	for i := range orphans {
		o := &orphans[i]
		var lossy []string
		for _, now := range plan.Operators {
			if stored[now.Uid] != nil || now.Hidden {
				continue
			}
			switch lost, ok := fitsWithParts(m, plan, o.Name, now.Uid); {
			case !ok || wouldBeLate(m, plan, stored[o.Name], now):
			case len(lost) == 0:
				o.Fits = append(o.Fits, now.Uid)
			default:
				lossy, o.Lost = append(lossy, now.Uid), appendNew(o.Lost, lost...)
			}
		}
		if o.About = config.FormatSize(sizes[o.Name]); len(o.Fits) > 0 {
			o.Lost = nil
		} else {
			o.Fits = lossy
		}
	}
	hints, certain := Suggest("", orphans)
	for i := range r.Operators {
		op := &r.Operators[i]
		if uid := job.OwnerOf(op.UID); op.Absent && certain[uid] != "" {
			op.Closest = certain[uid] + op.UID[len(uid):]
		}
		if op.Absent && op.Verdict == Unmapped {
			r.mappings = hints
		}
	}
}

func operatorOf(plan *metapb.Plan, uid string) *metapb.Operator {
	if i := slices.IndexFunc(plan.Operators, func(op *metapb.Operator) bool { return op.Uid == uid }); i >= 0 {
		return plan.Operators[i]
	}
	return nil
}

// fitsWithParts reports whether the operator target can take all state of old and of its hidden
// parts, which are mapped with it. lost are the fields that target lacks.
func fitsWithParts(m *metapb.CheckpointMetadata, plan *metapb.Plan, old, target string) (lost []string, ok bool) {
	for _, part := range m.Operators {
		if job.OwnerOf(part.Uid) != old {
			continue
		}
		c := checker{r: &Report{}, m: m, plan: plan, old: part, now: operatorOf(plan, target+part.Uid[len(old):])}
		if c.now == nil && hasState(part) || c.now != nil && !c.fits(&lost) {
			return nil, false
		}
		ok = ok || hasState(part) && len(c.stored()) > 0
	}
	return lost, ok
}

// wouldBeLate reports whether checkEnded would refuse now if it got the state of old.
func wouldBeLate(m *metapb.CheckpointMetadata, plan *metapb.Plan, old *metapb.OperatorSnapshot, now *metapb.Operator) bool {
	if !restore.AtFinalWatermark(old) || !usesEventTime(m, plan, now) {
		return false
	}
	m = proto.CloneOf(m)
	return restore.MapUIDs(m, []*metapb.UIDMapping{{From: old.Uid, To: now.Uid}}) != nil || restore.Reopened(m, plan)[now.Uid] != ""
}

// fits reports whether c.now can take all state of c.old. It adds the fields that c.now lacks to lost.
func (c *checker) fits(lost *[]string) bool {
	states := c.stored()
	if c.now.Kind == metapb.OperatorKind_OPERATOR_KIND_SOURCE {
		c.r.checkSource(c.m, c.now, c.old, false)
	}
	if len(c.r.Operators) > 0 || c.keys() != "" || c.shape(states) != "" {
		return false
	}
	for name, old := range states {
		i := slices.IndexFunc(c.now.States, func(s *metapb.State) bool { return s.Name == name })
		if i < 0 && old.empty {
			continue
		} else if i < 0 {
			return false
		}
		s := c.compare(old, c.now.States[i])
		if s.Verdict == Incompatible {
			return false
		}
		*lost = appendNew(*lost, s.DroppedFields...)
	}
	slices.Sort(*lost)
	return true
}

// DropHints returns the hint that drops what is unmapped in the rows of a report, if anything is.
func DropHints(rows []Operator) []advice.Hint {
	var lost []string
	for _, op := range rows {
		if op.Absent && op.Verdict == Unmapped {
			lost = appendNew(lost, fmt.Sprintf("the state of %q", job.OwnerOf(op.UID)))
			continue
		}
		for _, s := range op.States {
			if s.Verdict == Unmapped {
				lost = append(lost, fmt.Sprintf("the state %q of %q", s.Name, job.OwnerOf(op.UID)))
			}
		}
	}
	const most = 4 // the table has all of them
	if len(lost) == 0 {
		return nil
	} else if len(lost) > most {
		lost = append(lost[:most-1], fmt.Sprintf("and %d more that are unmapped", len(lost)-most+1))
	}
	return []advice.Hint{advice.DropState(strings.Join(lost, ", "))}
}
