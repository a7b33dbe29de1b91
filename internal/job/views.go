package job

import (
	"fmt"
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
	ViewLeftJoin     = "left join"
	ViewGroup        = "group by"
	ViewTransactions = "transactions"
)

// ViewInputs returns the paths on which the rows of views reach an operator that remembers them. Snapshots
// store the paths, so that an upgrade can tell which views have changed.
func ViewInputs(plan *metapb.Plan, operator int) (all []*metapb.ViewInput) {
	op := plan.Operators[operator]
	if !keepsRecords(op) || projects(op) && len(op.States) == 0 {
		return nil
	}
	if !slices.ContainsFunc(plan.Operators, func(op *metapb.Operator) bool { return op.View != "" }) {
		return nil
	}
	derives := op.View != "" && op.View != ViewTable
	var follow func(from, port uint32, definition string)
	follow = func(from, port uint32, definition string) {
		producer := plan.Operators[from]
		switch {
		case projects(producer) || !keepsRecords(producer) && !IsOrigin(producer):
			for _, in := range producer.Inputs {
				follow(in.From, port, fmt.Sprintf("%s %q, %s", producer.View, producer.Uid, definition))
			}
		case derives || producer.View != "":
			all = append(all, &metapb.ViewInput{FromUid: producer.Uid, Port: port, Definition: definition})
		}
	}
	for _, in := range op.Inputs {
		follow(in.From, in.Port, op.View)
	}
	return all
}

// projects reports whether op is a Filter or a Map of a table. What it emits does not depend on its
// state, which only serves queries.
func projects(op *metapb.Operator) bool {
	return op.View == ViewFilter || strings.HasPrefix(op.View, ViewMap)
}
