package statecheck

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/weirstream/weir/codec"
	"github.com/weirstream/weir/coordinator/restore"
	"github.com/weirstream/weir/internal/base/advice"
	"github.com/weirstream/weir/internal/cluster/job"
	"github.com/weirstream/weir/proto/metapb"
)

// This file advises on the operators of tables and views that can't read their part of a snapshot. A new
// uid for such an operator alone would be refused, because the operators after it have its rows.

// unreadable is such an operator.
type unreadable struct {
	at    int    // its index in the plan
	keys  bool   // the type of its keys has changed, which no function converts
	wayOn string // for a start that no reload mends
}

// noteUnreadable sets c.unreadable if the incompatible op belongs to a table, and a type has changed.
// records is set if that of its records in flight has.
func (c *checker) noteUnreadable(op Operator, records bool) {
	u := unreadable{at: slices.Index(c.plan.Operators, c.now)}
	uid := job.OwnerOf(op.UID)
	ofTable := c.now.KeepsTable || c.now.View != "" && c.now.Kind != metapb.OperatorKind_OPERATOR_KIND_SINK
	values := slices.ContainsFunc(op.States, func(s State) bool { return s.Verdict == Incompatible })
	needs := job.NeedsStoredRows(c.plan, c.now)
	switch {
	case ofTable && c.keys() != "":
		u.keys = true
		u.wayOn = fmt.Sprintf("operator %q and the views and sinks after it need new uids and empty targets", uid)
	case ofTable && values && needs != "":
		u.wayOn = fmt.Sprintf("operator %q %s, so a reload is not enough; convert them with codec.Up", uid, needs)
	case ofTable && values:
		u.wayOn = fmt.Sprintf("convert the stored rows of operator %q with codec.Up", uid)
	case records && (ofTable || followsTable(c.plan, c.now)):
		u.wayOn = fmt.Sprintf("convert the records in flight to operator %q with codec.Up, or start from a savepoint, which has none", uid)
	default:
		return
	}
	c.unreadable = append(c.unreadable, u)
}

// followsTable reports whether op gets the changes of a table, directly or through operators without state.
func followsTable(plan *metapb.Plan, op *metapb.Operator) bool {
	return slices.ContainsFunc(op.Inputs, func(in *metapb.Input) bool {
		from := plan.Operators[in.From]
		return from.View != "" || from.KeepsTable && !joinsStream(from) || !job.KeepsRecords(from) && followsTable(plan, from)
	})
}

// joinsStream reports whether op is a JoinTable, whose results are no rows of its table.
func joinsStream(op *metapb.Operator) bool {
	return op.KeepsTable && slices.ContainsFunc(op.Inputs, (*metapb.Input).GetHeld)
}

// checkDiscarded returns why the program can't continue a state whose values a reload has discarded, or "".
func (c *checker) checkDiscarded(old *storedState) string {
	discarded := func(s *metapb.Schema) bool { return s.StateId == old.id && s.Discarded() }
	if !slices.ContainsFunc(slices.Concat(old.lists...), discarded) {
		return ""
	}
	needs := job.NeedsStoredRows(c.plan, c.now)
	if needs == "" || !restore.HasDiscardedRows(c.old) {
		return ""
	}
	const wayOn = "let the program that wrote the snapshot finish the reload first"
	c.hint(advice.Remedy(wayOn))
	c.obstacle = "a reload has not replaced all rows of an earlier type yet, and the operator " + needs + "; " + wayOn
	return c.obstacle
}

// discardNote explains why the start discards the values of a state, whose program has that schema.
func discardNote(old *storedState, program codec.Schema) string {
	const note = "the keys are kept, and the reload replaces the values"
	if verdict, why := codec.Compatible(old.schema, program); verdict == codec.Incompatible {
		return note + ": " + why
	}
	return note + ", because the program can't read those of an earlier type"
}

// reloadObstacles returns the operators that can't read m although these sources and Picks are loaded again.
// wayOn says what else they need, and is "" if nothing that they have stored prevents that start.
func reloadObstacles(m *metapb.CheckpointMetadata, plan *metapb.Plan, uids []string) (all []unreadable, wayOn string) {
	if all, wayOn = obstacles(m, plan); wayOn == "" { // this spares the copy of m
		return nil, ""
	}
	reloaded, _, err := restore.Reloaded(m, plan, advice.JoinUIDs(uids...))
	if err != nil {
		return all, wayOn
	}
	return obstacles(reloaded, plan)
}

// obstacles is reloadObstacles for what is restored of a snapshot.
func obstacles(m *metapb.CheckpointMetadata, plan *metapb.Plan) (all []unreadable, wayOn string) {
	for _, old := range m.GetOperators() {
		at := slices.IndexFunc(plan.Operators, func(op *metapb.Operator) bool { return op.Uid == old.Uid })
		if at < 0 || !hasState(old) {
			continue
		}
		c := checker{r: &Report{}, m: m, plan: plan, o: Options{AllowNonRestored: true}, now: plan.Operators[at], old: old}
		c.inProgram()
		all = append(all, c.unreadable...)
		wayOn = cmp.Or(wayOn, c.obstacle)
	}
	if i := slices.IndexFunc(all, func(u unreadable) bool { return u.keys }); i >= 0 {
		return all, all[i].wayOn
	}
	if len(all) > 0 {
		return all, all[0].wayOn
	}
	return nil, wayOn
}

// adviseUnreadable adds a way on to the refusals of some operators. It is a part of their text, because a
// failed upgrade may show nothing else. If it is a reload, that is added to c.needed.
func (c *tableCheck) adviseUnreadable(all []unreadable) {
	if len(all) == 0 {
		return
	}
	uids := slices.Clone(c.needed)
	for _, u := range all {
		uids = append(uids, originsToReload(c.plan, u.at, uids)...)
	}
	uids = job.ReloadedWith(c.plan, uids...)
	left, wayOn := reloadObstacles(c.m, c.plan, uids)
	if wayOn == "" {
		c.needed = uids
		wayOn = AdviseReload(c.m, c.plan, uids).String()
	} else {
		c.adviseRebuild(left, uids)
	}
	for _, u := range all {
		c.r.addToRefusal(c.plan.Operators[u.at].Uid, wayOn)
	}
}

// addToRefusal appends a clause to the first reason why the operator with this uid is refused.
func (r *Report) addToRefusal(uid, clause string) {
	op := &r.Operators[slices.IndexFunc(r.Operators, func(op Operator) bool { return op.UID == uid })]
	detail := &op.Detail
	if i := slices.IndexFunc(op.States, func(s State) bool { return s.Verdict == Incompatible }); i >= 0 && op.Detail == "" {
		detail = &op.States[i].Detail
	}
	*detail += "; " + clause
}

// adviseRebuild adds the hints for operators that no reload mends. uids is the reload that the others need.
func (c *tableCheck) adviseRebuild(all []unreadable, uids []string) {
	if len(all) == 0 {
		return
	}
	if slices.ContainsFunc(all, func(u unreadable) bool { return u.keys }) {
		c.r.hint(advice.Remedy("undo the change"))
	} else {
		c.r.hint(advice.Remedy("undo the change, or convert a changed type with codec.Up: " +
			"register it with env.Use(codec.Struct[T](name, 1, codec.Up(0, f))), or with its next version if it has one"))
	}
	rebuilt := rebuiltWith(c.plan, all)
	for at, op := range c.plan.Operators {
		if slices.Contains(rebuilt, job.OwnerOf(op.Uid)) {
			uids = append(uids, originsToReload(c.plan, at, uids)...)
		}
	}
	rest := &metapb.CheckpointMetadata{StateIds: c.m.StateIds, PlanSha256: c.m.PlanSha256}
	rest.Operators = slices.DeleteFunc(slices.Clone(c.m.Operators), func(op *metapb.OperatorSnapshot) bool {
		return slices.Contains(rebuilt, job.OwnerOf(op.Uid))
	})
	hint := AdviseReload(rest, c.plan, uids)
	if hint.Command != "" {
		hint = advice.RebuildViews(hint, rebuilt...)
	}
	c.r.hint(hint)
}

// rebuiltWith returns the uids of some operators, and of those that have got rows from them, in the order of the plan.
func rebuiltWith(plan *metapb.Plan, all []unreadable) (uids []string) {
	passesRows := make([]bool, len(plan.Operators))
	for at, op := range plan.Operators {
		follows := slices.ContainsFunc(op.Inputs, func(in *metapb.Input) bool { return passesRows[in.From] })
		listed := slices.ContainsFunc(all, func(u unreadable) bool { return u.at == at })
		if listed || follows && job.KeepsRecords(op) {
			uids = appendNew(uids, job.OwnerOf(op.Uid))
		}
		passesRows[at] = follows || listed && !joinsStream(op)
	}
	return uids
}
