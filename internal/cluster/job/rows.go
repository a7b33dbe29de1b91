package job

import (
	"slices"

	"github.com/weirstream/weir/proto/metapb"
)

// The states of an operator that keeps a table. NB: persisted.
const (
	RowsState   = "rows"
	ReloadState = "reload"
)

// NeedsStoredRows returns why op may read its stored rows before a reload has replaced them, as a clause
// whose subject is op. It returns "" if op needs only their keys, so that a reload may discard the values.
func NeedsStoredRows(plan *metapb.Plan, op *metapb.Operator) string {
	switch {
	case !op.KeepsTable:
		return "needs its stored values"
	case slices.ContainsFunc(op.Inputs, (*metapb.Input).GetHeld): // records may be on their way to it
		return "joins records with its stored rows"
	case op.View != ViewTable:
		return "emits its stored rows as Change.Old"
	case slices.ContainsFunc(op.States, (*metapb.State).GetQueryable):
		return "answers queries with its stored rows"
	}
	return ""
}
