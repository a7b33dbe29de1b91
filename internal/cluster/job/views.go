package job

import (
	"slices"
	"strings"

	"github.com/weirstream/weir/proto/metapb"
)

// The beginnings of Operator.View. NB: persisted.
const (
	ViewTable        = "table"
	ViewFilter       = "filter"
	ViewMap          = "map"
	ViewJoin         = "join"
	ViewJoinOn       = "join on"
	ViewLeftJoin     = "left join"
	ViewGroup        = "group by"
	ViewTransactions = "transactions"
)

// ViewInputs returns the paths on which the rows of views reach an operator that remembers them. Snapshots
// store the paths, so that an upgrade can tell which views have changed.
func ViewInputs(plan *metapb.Plan, operator int) (all []*metapb.ViewInput) {
	op := plan.Operators[operator]
	if !KeepsRecords(op) {
		return nil
	}
	if !slices.ContainsFunc(plan.Operators, func(op *metapb.Operator) bool { return op.View != "" }) {
		return nil
	}
	derives := op.View != "" && op.View != ViewTable
	var follow func(from, port uint32, path []*metapb.Operator)
	follow = func(from, port uint32, path []*metapb.Operator) {
		producer := plan.Operators[from]
		switch {
		case projects(producer) || !KeepsRecords(producer) && !IsOrigin(producer):
			for _, in := range producer.Inputs {
				follow(in.From, port, append(slices.Clip(path), producer))
			}
		case derives || producer.View != "":
			all = append(all, withPath(&metapb.ViewInput{FromUid: producer.Uid, Port: port, Definition: op.View}, path))
		}
	}
	for _, in := range op.Inputs {
		follow(in.From, in.Port, nil)
	}
	return all
}

// FeedsTransactions reports whether the records of a source reach a sink of whole transactions.
func FeedsTransactions(plan *metapb.Plan, source int) bool {
	for i, op := range plan.Operators {
		if op.View == ViewTransactions && slices.Contains(SourcesOf(plan, i), source) {
			return true
		}
	}
	return false
}

// withPath adds the operators between a consumer and its producer to in, the last one first.
func withPath(in *metapb.ViewInput, path []*metapb.Operator) *metapb.ViewInput {
	for _, op := range path {
		switch {
		case projects(op):
			in.Definition += ", " + op.View
			in.Projections = append(in.Projections, op.Uid)
		case op.AutoUid:
			in.Transforms = append(in.Transforms, "")
		default:
			in.Transforms = append(in.Transforms, op.Uid)
		}
	}
	return in
}

// projects reports whether op is a Filter or a Map of a table. What it emits does not depend on its
// state, which only serves queries.
func projects(op *metapb.Operator) bool {
	return op.View == ViewFilter || strings.HasPrefix(op.View, ViewMap)
}
